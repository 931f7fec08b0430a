//! The packages and features that cargo resolves for a selection of packages.
//!
//! `cargo metadata` cannot tell: it unifies the features of the whole workspace and of all kinds of dependencies.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};

use crate::workspace::Workspace;

/// A package with one set of enabled features.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) features: BTreeSet<String>,
}

/// Resolves `selection`, following the `edges` of `cargo tree`.
pub(crate) fn resolve(
    workspace: &Workspace,
    selection: &[&str],
    edges: &str,
) -> anyhow::Result<BTreeSet<Node>> {
    // Without an explicit target, cargo prints a package only once if the build scripts and the product use it with equal
    // features, and omits one of its two subtrees.
    let args =
        ["tree", "--locked", "--target=host-tuple", "--prefix=none", "--format={p}|{f}|", "--edges", edges];
    let output = workspace.cargo(&args).args(selection).output().context("cannot start cargo")?;
    ensure!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr).trim());
    parse(&String::from_utf8_lossy(&output.stdout))
}

/// Parses lines of the form `NAME vVERSION ...|FEATURE,FEATURE|...`.
pub(crate) fn parse(text: &str) -> anyhow::Result<BTreeSet<Node>> {
    let node = |line: &str| {
        let mut columns = line.split('|');
        let mut package = columns.next()?.split(' ').map(str::to_owned);
        let features = columns.next()?.split_terminator(',').map(str::to_owned).collect();
        Some(Node { name: package.next()?, version: package.next()?, features })
    };
    let lines = text.lines().filter(|line| !line.is_empty());
    lines.map(|line| node(line).with_context(|| format!("unexpected output of cargo tree: {line}"))).collect()
}
