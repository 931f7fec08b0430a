//! The rule inside the broker's core: a top-level module imports only the modules before it in [`ORDER`]. The same
//! holds for the modules of `queues` and [`QUEUES_ORDER`].

use std::{collections::BTreeSet, fs};

use anyhow::Context;

use super::{imports, methods};
use crate::workspace::Workspace;

const SOURCES: &str = "broker/core/src/";
const TABLE: &str = "xtask/src/layers/core_modules.rs";

/// The top-level modules of the core, lowest first.
const ORDER: &[&str] = &[
    // Types and rules that all parts use.
    "limits",
    "deadline",
    "stop",
    "identity",
    "error",
    "names",
    "config",
    "topic_settings",
    "topic_config",
    "access",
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
    "position",
    "receipt",
    "state_topic",
    // The parts.
    "hosted",
    "catalog",
    "calls",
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
    let mut files = Vec::new();
    for file in workspace.files()? {
        if let Some(path) = file.strip_prefix(SOURCES).and_then(|path| path.strip_suffix(".rs")) {
            let source = fs::read_to_string(workspace.root().join(&file))
                .with_context(|| format!("cannot read {file}"))?;
            files.push((path.to_owned(), source));
        }
    }
    let mut found = violations(None, ORDER, &files);
    found.extend(violations(Some("queues"), QUEUES_ORDER, &files));
    found.extend(methods::violations(files.iter().map(|(_, source)| source.as_str())));
    Ok(found)
}

/// Checks the modules of `parent`, or else the top-level ones.
/// `files` has each file's path below [`SOURCES`] without its extension, and its text.
fn violations(parent: Option<&str>, order: &[&str], files: &[(String, String)]) -> Vec<String> {
    let rank = |module: &str| order.iter().position(|listed| *listed == module);
    let folder = parent.map_or_else(String::new, |parent| format!("{parent}/"));
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    for (path, source) in files {
        let Some(path) = path.strip_prefix(&folder).filter(|path| !matches!(*path, "lib" | "mod")) else {
            continue;
        };
        let module = path.split_once('/').map_or(path, |(folder, _)| folder);
        let is_new = seen.insert(module);
        let Some(own) = rank(module) else {
            if is_new {
                found.push(format!("module `{folder}{module}` of the broker's core is missing from {TABLE}"));
            }
            continue;
        };
        let depth = path.trim_end_matches("/mod").split('/').count();
        let names = match parent {
            Some(parent) => imports::from_module(source, parent, depth),
            None => imports::from_root(source, depth),
        };
        for name in names {
            let why = match rank(name) {
                Some(other) if other <= own => continue,
                Some(_) => format!("it comes after `{module}` in {TABLE}"),
                None => format!("name the module that defines it, and list that module in {TABLE}"),
            };
            let root = parent.unwrap_or("crate");
            found.push(format!("{SOURCES}{folder}{path}.rs may not use `{root}::{name}`: {why}"));
        }
    }
    let absent = order.iter().filter(|module| !seen.contains(**module));
    found.extend(absent.map(|module| format!("{TABLE} lists `{module}`, which is not in {SOURCES}{folder}")));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks `files` in a core that also has the modules `low` and `high`.
    fn check_files(files: &[(&str, &str)]) -> Vec<String> {
        let all = [("low/mod", ""), ("high", "")].into_iter().chain(files.iter().copied());
        let all: Vec<_> = all.map(|(path, source)| (path.to_owned(), source.to_owned())).collect();
        violations(None, &["low", "high"], &all)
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
            violations(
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
        let found = violations(None, &["gone"], &[]);
        assert!(found.len() == 1 && found[0].contains("lists `gone`"), "{found:?}");
    }
}
