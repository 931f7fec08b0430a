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
    job.exec_tests(driver(job, &programs(job)?)?.args(long::skip_args(job, SCENARIOS)?))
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
