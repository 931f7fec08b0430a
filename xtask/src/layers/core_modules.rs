//! The rule inside the broker's core: a top-level module imports only the modules before it in [`ORDER`]. The same
//! holds for the modules of `queues` and [`QUEUES_ORDER`].

use super::{methods, modules::Tree};
use crate::workspace::Workspace;

const CORE: Tree = Tree {
    name: "the broker's core",
    sources: "broker/core/src/",
    table: "xtask/src/layers/core_modules.rs",
};

/// The top-level modules of the core, lowest first.
const ORDER: &[&str] = &[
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
    "fetch",
    "groups",
    "transactions",
    "produce",
    "messages",
    "admin",
    "control",
    "queues",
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

/// The modules of `queues`, lowest first.
const QUEUES_ORDER: &[&str] = &[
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

/// Describes each violation.
pub(super) fn check(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    let files = CORE.read(workspace)?;
    let mut found = CORE.violations(None, ORDER, &files);
    found.extend(CORE.violations(Some("queues"), QUEUES_ORDER, &files));
    found.extend(methods::violations(files.iter().map(|(_, source)| source.as_str())));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks `files` in a core that also has the modules `low` and `high`.
    fn check_files(files: &[(&str, &str)]) -> Vec<String> {
        let all = [("low/mod", ""), ("high", "")].into_iter().chain(files.iter().copied());
        let all: Vec<_> = all.map(|(path, source)| (path.to_owned(), source.to_owned())).collect();
        CORE.violations(None, &["low", "high"], &all)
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
    fn the_modules_of_a_parent_have_their_own_order() {
        let check = |path: &str, source: &str| {
            let files = [("q/mod", "use self::high::H;"), ("q/high", ""), ("other", ""), (path, source)];
            CORE.violations(
                Some("q"),
                &["low", "high"],
                &files.map(|(path, source)| (path.to_owned(), source.to_owned())),
            )
        };
        let allowed = "use super::high; use crate::{high::X, q::low::A}; pub(in crate::q) fn f() {}";
        assert_eq!(check("q/low/a", allowed), Vec::<String>::new());
        for (path, source, name) in [
            ("q/low/a", "use crate::{other, q::{low::A, high::H}};", "`q::high`"),
            ("q/low/a", "use super::super::high::H;", "`q::high`"),
            ("q/low/mod", "use super::high::H;", "`q::high`"),
            ("q/low/a", "use crate::q::H;", "`q::H`"),
        ] {
            let found = check(path, source);
            assert!(found.len() == 1 && found[0].contains(name), "{found:?}");
        }
    }

    #[test]
    fn the_table_lists_exactly_the_modules_that_exist() {
        let found = check_files(&[("new/mod", ""), ("new/a", "")]);
        assert!(found.len() == 1 && found[0].contains("`new` of the broker's core is missing"), "{found:?}");
        let found = CORE.violations(None, &["gone"], &[]);
        assert!(found.len() == 1 && found[0].contains("lists `gone`"), "{found:?}");
    }
}
