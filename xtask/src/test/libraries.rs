//! The steps for the client libraries in `sdk`. They work in the same folder for each language, so that they share its downloads.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use super::job::Job;
use super::long;
use super::suites::{CONFORMANCE, built_binary};

const LANGUAGES: [&str; 4] = ["go", "python", "java", "typescript"];
/// The folder of the conformance suite's driver.
pub(super) const SCENARIOS: &str = "e2e/tests/conformance";
/// The scenarios that run in every language without `--full`.
const MAIN: [&str; 7] = [
    "access::the_variables_of_a_secret_are_enough_and_a_ca_file_wins_over_its_text",
    "consuming::scaling_out_and_in_repeats_nothing",
    "dead_letters::only_the_bad_record_of_a_list_becomes_a_dead_letter",
    "faults::killed_brokers_lose_nothing_and_a_transformation_runs_exactly_once",
    "growing::each_key_stays_in_order_when_its_topic_grows_twice",
    "reading::compressed_and_transactional_batches_are_read_as_they_were_written",
    "working::a_worker_keeps_to_its_concurrency_and_a_rejected_message_becomes_a_dead_letter",
];

/// Runs each library's linters, type checker and own tests.
pub(super) fn check(job: &Job<'_>) -> anyhow::Result<()> {
    run_script(job, "check.sh")
}

/// Builds each library's package and its conformance program, unless they are up to date.
pub(super) fn build(job: &Job<'_>) -> anyhow::Result<()> {
    run_script(job, "conformance/build.sh")
}

pub(super) fn conformance(job: &Job<'_>) -> anyhow::Result<()> {
    build(job)?;
    let programs = programs(job)?;
    if job.args.full {
        return job.exec_tests(&driver(job, &programs)?);
    }
    let main = job.exec_tests(driver(job, &programs)?.arg("--exact").args(MAIN));
    // Starting programs takes most of the CPU time, and Go's start fastest.
    let mut others = driver(job, &programs)?;
    others.env("TIDEMILL_LANGUAGES", "go").args(long::skip_args(job, SCENARIOS)?);
    job.exec(others.args(MAIN.into_iter().flat_map(|name| ["--skip", name]))).and(main)
}

pub(super) fn load_balancers(job: &Job<'_>) -> anyhow::Result<()> {
    build(job)?;
    job.exec_tests(driver(job, &programs(job)?)?.args(["--ignored", "load_balancers::"]))
}

/// The conformance suite for the programs in a folder. Arguments that select scenarios can follow.
pub(super) fn driver(job: &Job<'_>, programs: &Path) -> anyhow::Result<Command> {
    let binary = built_binary(job.workspace, CONFORMANCE)?;
    // The scenarios mostly wait, but more of them at once would starve the clusters of the other lane.
    let mut driver = job.workspace.program(&binary, &["--test-threads=2"], "e2e");
    driver.env("TIDEMILL_PROGRAMS", programs).env_remove("TIDEMILL_LANGUAGES");
    Ok(driver)
}

/// Tests each library inside real frameworks.
pub(super) fn hosts(job: &Job<'_>) -> anyhow::Result<()> {
    run_script(job, "hosts/check.sh")
}

fn programs(job: &Job<'_>) -> anyhow::Result<PathBuf> {
    Ok(job.workspace.target()?.join("sdk"))
}

/// Runs `sdk/LANGUAGE/SCRIPT DIR` for every language, also after one has failed.
fn run_script(job: &Job<'_>, script: &str) -> anyhow::Result<()> {
    let (programs, binary) = (programs(job)?, job.workspace.target()?.join("debug/tidemill"));
    let mut failures = Vec::new();
    for language in LANGUAGES {
        let folder = programs.join(language);
        fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let mut command = job.workspace.program(&format!("sdk/{language}/{script}"), &[], ".");
        // The scripts have no long form, and `tidemill` would read the variable as a setting.
        command.arg(folder).env("TIDEMILL_BIN", &binary).env_remove("TIDEMILL_FULL");
        failures.extend(job.exec(&command).err().map(|error| format!("{error:#}")));
    }
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Workspace;

    #[test]
    fn every_main_scenario_exists() {
        let folder = Workspace::find().unwrap().root().join(SCENARIOS);
        for (module, name) in MAIN.map(|scenario| scenario.split_once("::").unwrap()) {
            let source = fs::read_to_string(folder.join(format!("{module}.rs"))).unwrap();
            assert!(source.contains(&format!("fn {name}(")), "{module}::{name}");
        }
    }
}
