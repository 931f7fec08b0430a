//! `cargo xtask features`: `tidemill-features` enables every feature that the workspace's tests enable, so that selecting
//! it beside any crate compiles no library a second time.

use std::collections::BTreeSet;

use crate::tree::{self, Node};
use crate::workspace::{FEATURES, Workspace};

/// Checks the features and returns whether they match.
pub(crate) fn run(workspace: &Workspace) -> anyhow::Result<bool> {
    let members = workspace.metadata()?.packages;
    let is_member = |name: &str| members.iter().any(|member| member.name.as_str() == name);
    let mut problems = BTreeSet::new();
    // Cargo resolves features separately for the product and for build scripts and macros. The first pass sees only the
    // former, so that neither side can hide what the other lacks.
    for edges in ["normal,no-proc-macro", "normal,build"] {
        let all = tree::resolve(workspace, &["--workspace"], &format!("{edges},dev"))?;
        let shared = tree::resolve(workspace, &["--package", FEATURES], edges)?;
        problems.extend(uncovered(&all, &shared, is_member));
    }
    for problem in &problems {
        println!("features: {problem}");
    }
    if problems.is_empty() {
        println!("features: {FEATURES} covers the workspace");
    } else {
        println!("error: add these, or the dependency that brings them in, to xtask/features/Cargo.toml");
    }
    Ok(problems.is_empty())
}

/// Describes the nodes of `all` that `shared` lacks. A member without features compiles the same way in any selection.
fn uncovered(all: &BTreeSet<Node>, shared: &BTreeSet<Node>, is_member: impl Fn(&str) -> bool) -> Vec<String> {
    let describe = |node: &Node| {
        let same_package =
            shared.iter().filter(|other| (&other.name, &other.version) == (&node.name, &node.version));
        let lacking = same_package.map(|other| Vec::from_iter(node.features.difference(&other.features)));
        match lacking.filter(|features| !features.is_empty()).min_by_key(Vec::len) {
            Some(features) => format!("{} {} lacks the features {features:?}", node.name, node.version),
            None => format!("{} {} is missing", node.name, node.version),
        }
    };
    all.difference(shared)
        .filter(|node| !(node.features.is_empty() && is_member(&node.name)))
        .map(describe)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_libraries_and_features_are_reported() {
        let all =
            tree::parse("cli v1 (/cli)||\n\ntar v1||\ntokio v1|rt,test-util| (*)\nserde v1|std|\n").unwrap();
        let shared = tree::parse("tokio v1|rt|\nserde v1|std|\n").unwrap();
        assert_eq!(
            uncovered(&all, &shared, |name| name == "cli"),
            ["tar v1 is missing", r#"tokio v1 lacks the features ["test-util"]"#]
        );
    }
}
