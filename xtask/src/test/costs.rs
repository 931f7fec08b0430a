//! The step that counts what operations cost, with `bench/costs`.

use super::job::Job;

pub(super) fn run(job: &Job<'_>) -> anyhow::Result<()> {
    let target = job.workspace.target()?;
    let python = target.join("venv/bin/python");
    let arguments = ["-B", "-m", "unittest", "--quiet", "costs.test_costs"];
    let mut tests = job.workspace.program(&python.to_string_lossy(), &arguments, "bench");
    job.exec(tests.env("PYTHONPATH", job.workspace.root().join("examples/check")))?;
    let count = |option: &str| {
        let mut counts = job.workspace.program("bench/costs/run.sh", &["counts", option], ".");
        job.exec(counts.arg(target.join("debug/tidemill")))
    };
    count("--check")?;
    if job.args.full { count("--scale=0.2") } else { Ok(()) }
}
