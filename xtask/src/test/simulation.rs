//! The `simulation` step.

use super::job::Job;

/// The arguments of `cargo xtask sim` without `--full`. Seeds are slow in the development build, so each scenario gets only one or two.
const SHORT: &[&[&str]] = &[
    // In `sim/cluster/src/plan.rs`, these numbers select queues, transactions, offload and a restore.
    &["--seed", "1"],
    &["--seed", "4"],
    // It has routing, the progress check and full disks.
    &["--mixed", "--seed", "2"],
    &["--deletion", "--seed", "2"],
    &["--packing", "--seed", "1"],
    &["--restore", "--seed", "1"],
    &["--erasure", "--seed", "2"],
    &["--mirror", "--seed", "1"],
    &["--overload", "--seed", "1"],
    &["--rebuild", "--seed", "1"],
    &["--zones", "--seed", "1"],
];

pub(super) fn run(job: &Job<'_>) -> anyhow::Result<()> {
    if job.args.full {
        job.xtask(&["sim", "--restore", "--seeds", "20"])?;
        return job.xtask(&["sim", "--seeds", "200"]);
    }
    SHORT.iter().try_for_each(|args| job.xtask(&[&["sim"], *args].concat()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Workspace;

    #[test]
    fn every_scenario_with_fixed_seeds_runs_without_full() {
        let files = Workspace::find().unwrap().files().unwrap();
        let lists = files.iter().filter_map(|file| file.strip_prefix("sim/cluster/"));
        let flags: Vec<String> =
            lists.filter_map(|file| Some(format!("--{}", file.strip_suffix("-seeds.txt")?))).collect();
        assert!(!flags.is_empty());
        for flag in flags {
            assert!(SHORT.iter().any(|args| args[0] == flag), "add {flag} to SHORT");
        }
    }
}
