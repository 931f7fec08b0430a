//! The rule inside each of the four crates of the broker's core: a top-level module imports only the modules before it.

use super::{methods, modules::Tree};
use crate::workspace::Workspace;

/// The sources of each crate, and its top-level modules, lowest first.
const CRATES: [(&str, &[&str]); 4] = [
    ("broker/base/src/", BASE),
    ("broker/topics/src/", TOPICS),
    ("broker/queues/src/", QUEUES),
    ("broker/core/src/", CORE),
];

const BASE: &[&str] = &[
    // Types and rules that all parts use.
    "limits",
    "deadline",
    "stop",
    "identity",
    "error",
    "full",
    "follower",
    "names",
    "config",
    "topic_settings",
    "topic_config",
    "access",
    "audit",
    "listener_config",
    "memory",
    "api",
    "metrics",
    "peers",
    "quorum",
    // The parts, and what runs their coordinators.
    "node",
    "metadata",
    "users",
    "schemas",
    "listeners",
    "producer_ids",
    "ownership",
    "tenants",
    "routing",
    "common",
    "availability",
    "coordinator",
];

const TOPICS: &[&str] = &["fetch", "groups", "transactions", "produce", "messages", "admin", "control"];

const QUEUES: &[&str] = &[
    // Types and rules that all parts use.
    "bounds",
    "step",
    "records",
    "original",
    "headers",
    "receipt",
    "state_topic",
    // The parts.
    "hosted",
    "catalog",
    "calls",
    "base",
    "machines",
    "bodies",
    "sends",
    "mover",
    "coordinator",
    "temporary",
    "consume",
    "configs",
    "admin",
    "streams",
    "share",
    // What assembles the parts and runs them.
    "parts",
    "abandoned",
    "serve",
    "host",
];

const CORE: &[&str] = &[
    // The parts that build on topics and queues.
    "exchanges",
    "policies",
    "mirrors",
    "rebuild",
    "bucket",
    "health",
    "statistics",
    // What assembles the parts and serves them.
    "broker",
    "cleanup",
    "lifecycle",
    "fronts",
    "listener",
];

fn tree(sources: &'static str) -> Tree {
    Tree { name: "the broker's core", sources, table: "xtask/src/layers/core_modules.rs" }
}

/// Describes each violation.
pub(super) fn check(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    let (mut found, mut all) = (Vec::new(), Vec::new());
    for (sources, order) in CRATES {
        let files = tree(sources).read(workspace)?;
        found.extend(tree(sources).violations(order, &files));
        all.extend(files);
    }
    found.extend(methods::violations(all.iter().map(|(_, source)| source.as_str())));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks `files` in a core that also has the modules `low` and `high`.
    fn check_files(files: &[(&str, &str)]) -> Vec<String> {
        let all = [("low/mod", ""), ("high", "")].into_iter().chain(files.iter().copied());
        let all: Vec<_> = all.map(|(path, source)| (path.to_owned(), source.to_owned())).collect();
        tree("broker/core/src/").violations(&["low", "high"], &all)
    }

    #[test]
    fn a_module_may_use_itself_and_lower_modules() {
        let files = [
            ("high/a", "use crate::{high::B, low::C};"),
            ("low/b", "use super::c;"),
            ("lib", "use crate::high;"),
        ];
        assert_eq!(check_files(&files), Vec::<String>::new());
    }

    #[test]
    fn an_upward_import_is_a_violation() {
        for file in [("low/a", "use crate::{low::A, high::B};"), ("low/mod", "use super::high::B;")] {
            let found = check_files(&[file]);
            assert!(found.len() == 1 && found[0].contains("may not use `crate::high`"), "{found:?}");
        }
    }

    #[test]
    fn a_re_export_of_the_root_cannot_hide_an_import() {
        let found = check_files(&[("low/a", "use crate::Broker;")]);
        assert!(found.len() == 1 && found[0].contains("may not use `crate::Broker`"), "{found:?}");
    }

    #[test]
    fn the_table_lists_exactly_the_modules_that_exist() {
        let found = check_files(&[("new/mod", ""), ("new/a", "")]);
        assert!(found.len() == 1 && found[0].contains("`new` of the broker's core is missing"), "{found:?}");
        let found = tree("broker/core/src/").violations(&["gone"], &[]);
        assert!(found.len() == 1 && found[0].contains("lists `gone`"), "{found:?}");
    }
}
