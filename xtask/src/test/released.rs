//! The steps that run the programs, the guides and the libraries of earlier releases against this build.

use std::ffi::OsStr;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, ensure};

use super::job::Job;
use super::libraries::{SCENARIOS, driver};
use crate::kube::output;

/// The commits of the releases that have libraries, oldest first.
const RELEASES: [&str; 2] = ["23204870", "c398ddd7"];
/// The scenarios that run without `--full`. Together they publish, send, consume and work, in little CPU time.
const MAIN: [&str; 3] = [
    "consuming::scaling_out_and_in_repeats_nothing",
    "faults::a_connection_that_falls_silent_is_replaced",
    "working::a_fifo_queue_keeps_each_keys_order_when_a_handler_throws",
];

/// Runs the frozen programs, and those that use a library with both the old and the new one.
pub(super) fn programs(job: &Job<'_>) -> anyhow::Result<()> {
    job.exec(&job.workspace.program("e2e/released-programs/run.sh", &[], "."))
}

/// Runs each release's guides and examples with today's libraries.
pub(super) fn examples(job: &Job<'_>) -> anyhow::Result<()> {
    releases(job).iter().try_for_each(|commit| {
        let mut script =
            job.workspace.program("e2e/released-programs/examples.sh", &[commit, "guides", "python"], ".");
        if job.args.full {
            script.args(["go", "java", "node"]);
        }
        // `tidemill` would read the variable as a setting.
        job.exec(script.env_remove("TIDEMILL_FULL"))
    })
}

/// Builds the conformance programs of each release, unless an earlier run has built them.
pub(super) fn build(job: &Job<'_>) -> anyhow::Result<()> {
    releases(job).iter().try_for_each(|commit| {
        let mut script = job.workspace.program("sdk/conformance/build-released.sh", &[commit], ".");
        job.exec(script.arg(folder(job, commit)?).env_remove("TIDEMILL_FULL"))
    })
}

/// Runs today's driver, but only the scenarios that each release had.
pub(super) fn libraries(job: &Job<'_>) -> anyhow::Result<()> {
    for commit in releases(job) {
        let folder = folder(job, commit)?;
        let mut scenarios = Vec::new();
        for entry in fs::read_dir(folder.join("source").join(SCENARIOS))? {
            let path = entry?.path();
            let module = path.file_stem().and_then(OsStr::to_str).context("a file name is not UTF-8")?;
            scenarios.extend(tests(&fs::read_to_string(&path)?).map(|name| format!("{module}::{name}")));
        }
        // A name that matches nothing would be left out in silence.
        let listed = output(driver(job, &folder)?.arg("--list"))?;
        for name in scenarios.iter().map(String::as_str).chain(MAIN) {
            let exists = listed.lines().any(|line| line.strip_suffix(": test") == Some(name));
            ensure!(exists, "the suite no longer has {name}, which the libraries of {commit} must pass");
        }
        scenarios.retain(|name| job.args.full || MAIN.contains(&name.as_str()));
        ensure!(!scenarios.is_empty(), "{commit} has no scenario to run");
        job.exec_tests(driver(job, &folder)?.arg("--exact").args(scenarios))?;
    }
    Ok(())
}

/// The newest release, or all of them with `--full`, so that a release adds nothing to the time of CI.
fn releases(job: &Job<'_>) -> &'static [&'static str] {
    if job.args.full { &RELEASES } else { &RELEASES[RELEASES.len() - 1..] }
}

fn folder(job: &Job<'_>, commit: &str) -> anyhow::Result<PathBuf> {
    Ok(job.workspace.target()?.join("sdk-released").join(commit))
}

/// The names of the tests in a Rust file, without the ignored ones.
fn tests(source: &str) -> impl Iterator<Item = &str> {
    let tests = source.split("#[test]").skip(1).filter(|rest| !rest.trim_start().starts_with("#[ignore"));
    tests.filter_map(|rest| Some(rest.split_once("fn ")?.1.split_once('(')?.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tests_are_scenarios() {
        let source = "fn a() {}\n#[test]\nfn b() {}\nfn c() {}\n/// Why.\n#[test]\n#[cfg(unix)]\nfn d() {}\n";
        assert_eq!(Vec::from_iter(tests(source)), ["b", "d"]);
        assert_eq!(tests("#[test]\n#[ignore = \"why\"]\nfn e() {}\n").count(), 0);
    }
}
