//! The rule inside the benchmarks: a top-level module imports only the modules before it in [`ORDER`].

use super::modules::Tree;
use crate::workspace::Workspace;

const BENCH: Tree =
    Tree { name: "the benchmarks", sources: "bench/src/", table: "xtask/src/layers/bench_modules.rs" };

/// The top-level modules, lowest first.
const ORDER: &[&str] = &[
    // The command line, and what load clients report.
    "args", "outcome", // Processes, files and networks.
    "machine", // The description of a load, the systems that take it, and what runs it.
    "work", "system", "load", // The benchmarks.
    "page", "large", "profile",
];

/// Describes each violation.
pub(super) fn check(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    Ok(BENCH.violations(ORDER, &BENCH.read(workspace)?))
}
