//! The crates that are linked into each binary, from cargo's own resolution.
//!
//! Build scripts, procedural macros and tests run only on the machine that builds, so their crates are left out.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, ensure};

use super::Build;
use crate::kube::output;
use crate::workspace::Workspace;

/// A crate's name and version.
pub(super) type Id = (String, String);

/// What is known about one crate.
#[derive(Debug, Default)]
pub(super) struct Crate {
    /// An SPDX expression.
    pub(super) license: String,
    /// The SHA-256 of its archive in the registry. The workspace's own crates have none.
    pub(super) checksum: Option<String>,
    pub(super) dependencies: BTreeSet<Id>,
}

/// The crates of all binaries of one build.
#[derive(Debug)]
pub(super) struct Graph(BTreeMap<Id, Crate>);

impl Graph {
    /// Selects the same packages as the build, because the features that one binary enables also apply to the other.
    pub(super) fn resolve(workspace: &Workspace, build: Build) -> anyhow::Result<Self> {
        let mut tree =
            workspace.cargo(&["tree", "--locked", "--color=never", "--edges=normal,no-proc-macro"]);
        tree.args(["--prefix=depth", "--format=|{p}|{l}|", "--target", &build.architecture.rust_target()]);
        let lock = fs::read_to_string(workspace.root().join("Cargo.lock")).context("Cargo.lock")?;
        Self::parse(&output(tree.args(build.selection()))?, &lock)
    }

    /// `tree` has lines of the form `DEPTH|NAME vVERSION [(PATH)]|LICENCE|`. Cargo lists a crate's dependencies only once.
    pub(super) fn parse(tree: &str, lock: &str) -> anyhow::Result<Self> {
        let checksums = checksums(lock);
        let (mut crates, mut parents) = (BTreeMap::<Id, Crate>::new(), Vec::new());
        for line in tree.lines().filter(|line| !line.is_empty()) {
            let (depth, id, is_local, license) =
                columns(line).with_context(|| format!("unexpected output of cargo tree: {line}"))?;
            let checksum = checksums.get(&id).cloned();
            ensure!(is_local || checksum.is_some(), "Cargo.lock has no checksum of {} {}", id.0, id.1);
            ensure!(!license.is_empty(), "the manifest of {} {} names no licence", id.0, id.1);
            // Old manifests separate alternatives with a slash.
            let license = license.split('/').map(str::trim).collect::<Vec<_>>().join(" OR ");
            crates.entry(id.clone()).or_insert(Crate { license, checksum, ..Crate::default() });
            parents.truncate(depth);
            if let Some(parent) = parents.last().and_then(|parent| crates.get_mut(parent)) {
                parent.dependencies.insert(id.clone());
            }
            parents.push(id);
        }
        Ok(Self(crates))
    }

    /// The workspace's crate with this name.
    pub(super) fn member(&self, name: &str) -> anyhow::Result<(&Id, &Crate)> {
        let found = self.0.iter().find(|(id, part)| id.0 == name && part.checksum.is_none());
        found.with_context(|| format!("the build has no package `{name}`"))
    }

    /// Everything that `root` depends on, directly or not.
    pub(super) fn below<'a>(&'a self, root: &'a Crate) -> BTreeMap<&'a Id, &'a Crate> {
        let (mut found, mut unread) = (BTreeMap::new(), vec![root]);
        while let Some(part) = unread.pop() {
            for (id, dependency) in part.dependencies.iter().filter_map(|id| self.0.get_key_value(id)) {
                if found.insert(id, dependency).is_none() {
                    unread.push(dependency);
                }
            }
        }
        found
    }
}

/// The depth, the crate, whether it has a path, and its licence.
fn columns(line: &str) -> Option<(usize, Id, bool, &str)> {
    let (depth, rest) = line.split_once('|')?;
    let (package, license) = rest.rsplit_once('|')?.0.rsplit_once('|')?;
    let mut words = package.split(' ');
    let id = (words.next()?.to_owned(), words.next()?.strip_prefix('v')?.to_owned());
    Some((depth.parse().ok()?, id, words.next().is_some_and(|source| source.starts_with("(/")), license))
}

fn checksums(lock: &str) -> BTreeMap<Id, String> {
    let entry = |package: &str| {
        let field = |key: &str| {
            let value = package.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "))?;
            Some(value.trim_matches('"').to_owned())
        };
        Some(((field("name")?, field("version")?), field("checksum")?))
    };
    lock.split("[[package]]").filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::super::Profile;
    use super::*;

    #[test]
    fn a_crate_without_a_checksum_or_a_licence_is_an_error() {
        let error = |tree| Graph::parse(tree, "").unwrap_err().to_string();
        assert_eq!(error("0|a v1.0.0|MIT|"), "Cargo.lock has no checksum of a 1.0.0");
        assert_eq!(error("0|a v1.0.0 (/a)||"), "the manifest of a 1.0.0 names no licence");
        assert!(error("a v1.0.0").contains("unexpected output"));
    }

    #[test]
    fn the_shipped_binaries_link_no_macros_build_tools_or_test_support() {
        let graph = Graph::resolve(&Workspace::find().unwrap(), Profile::Dist.on_host()).unwrap();
        let links = |binary, name: &str| {
            graph.below(graph.member(binary).unwrap().1).into_keys().any(|id| id.0 == name)
        };
        assert!(links("tidemill", "openraft") && links("tidemill", "aws-lc-sys"));
        assert!(links("tidemill-operator", "kube") && !links("tidemill-operator", "tidemill-bookie"));
        for name in ["serde_derive", "syn", "cc", "proptest", "turmoil"] {
            assert!(!links("tidemill", name) && !links("tidemill-operator", name), "{name}");
        }
    }
}
