//! Runs test binaries side by side on a machine without nextest.
//!
//! `cargo test` runs one binary at a time, so the CPUs are idle while its tests wait for servers and while its last test runs.

use std::cmp::Reverse;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, thread};

use anyhow::{Context, ensure};
use cargo_metadata::camino::Utf8PathBuf;
use cargo_metadata::{Message, Package};

use super::groups::selection;
use super::job::Job;
use crate::kube::output;

/// How many binaries run at once. Each has a thread for every CPU, and the first has two, because it mostly waits for its
/// clusters and would otherwise end long after all the others.
const AT_ONCE: usize = 3;

/// A compiled test binary.
struct Binary {
    path: Utf8PathBuf,
    /// The folder of its package, in which cargo would start it.
    folder: Utf8PathBuf,
    bytes: u64,
}

/// Runs the tests of `members`, without doctests. `arguments` go to each binary's test harness.
pub(super) fn run(job: &Job<'_>, members: &[Package], arguments: &[&str]) -> anyhow::Result<()> {
    let mut binaries = build(job, members)?;
    // The largest ones start clusters and take longest.
    binaries.sort_by_key(|binary| Reverse(binary.bytes));
    let (next, cpus) = (AtomicUsize::new(0), thread::available_parallelism()?.get());
    let work = || {
        let mut failures = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(binary) = binaries.get(index) else { break };
            let mut command = job.workspace.program(binary.path.as_str(), arguments, binary.folder.as_str());
            command.args((index == 0).then(|| format!("--test-threads={}", 2 * cpus)));
            if let Err(error) = job.exec(&command) {
                failures.push(format!("{error:#}"));
                if job.args.fail_fast {
                    next.store(binaries.len(), Ordering::Relaxed);
                }
            }
        }
        failures
    };
    let failures: Vec<String> = thread::scope(|scope| {
        let workers: Vec<_> = (0..AT_ONCE).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap_or_else(|cause| resume_unwind(cause)))
            .collect()
    });
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    job.ensure_a_test_ran()
}

fn build(job: &Job<'_>, members: &[Package]) -> anyhow::Result<Vec<Binary>> {
    let mut cargo =
        job.workspace.cargo(&["test", "--no-run", "--locked", "--tests", "--message-format=json"]);
    let messages = output(cargo.args(selection(members)))?;
    let mut binaries = Vec::new();
    for message in Message::parse_stream(messages.as_bytes()) {
        if let Message::CompilerArtifact(artifact) = message?
            && artifact.profile.test
            && let Some(path) = artifact.executable
        {
            let folder = artifact.manifest_path.parent().context("a manifest has no folder")?.to_owned();
            let bytes = fs::metadata(&path).with_context(|| format!("cannot read {path}"))?.len();
            binaries.push(Binary { path, folder, bytes });
        }
    }
    Ok(binaries)
}
