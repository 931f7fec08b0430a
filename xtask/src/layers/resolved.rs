//! The rules over resolved dependencies: what a crate reaches indirectly, and what ends up in the shipped binaries.

use std::collections::BTreeSet;

use super::table::{SHIPPED, UNREACHABLE};
use crate::tree::{self, Node};
use crate::workspace::Workspace;

/// Describes each violation.
pub(super) fn check(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    let resolve = |package| tree::resolve(workspace, &["--package", package], "normal");
    let mut violations = Vec::new();
    for (package, forbidden) in UNREACHABLE {
        violations.extend(reached(package, forbidden, &resolve(package)?));
    }
    for binary in SHIPPED {
        violations.extend(test_features(binary, &resolve(binary)?));
    }
    Ok(violations)
}

fn reached(package: &str, forbidden: &[&str], graph: &BTreeSet<Node>) -> Vec<String> {
    let found = graph.iter().map(|node| node.name.as_str()).filter(|name| forbidden.contains(name));
    found
        .map(|name| {
            format!(
                "`{package}` may not depend on `{name}`: see `cargo tree -p {package} -e normal -i {name}`"
            )
        })
        .collect()
}

fn test_features(binary: &str, graph: &BTreeSet<Node>) -> Vec<String> {
    graph
        .iter()
        .filter(|node| node.features.contains("test-util"))
        .map(|node| node.name.as_str())
        .filter(|name| *name == "tokio" || name.starts_with("tidemill"))
        .map(|name| format!("`{binary}` enables `{name}/test-util`: see `cargo tree -p {binary} -e features,no-dev -i {name}`"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_library_in_the_client_and_the_core_in_the_admin_commands_are_violations() {
        let graph = tree::parse("tonic v1|codegen|\naxum v1||\ntidemill-broker-base v1 (/a)||").unwrap();
        for ((package, forbidden), expected) in
            UNREACHABLE.into_iter().zip(["`axum`", "`tidemill-broker-base`"])
        {
            let found = reached(package, forbidden, &graph);
            assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
        }
    }

    #[test]
    fn a_test_feature_in_a_shipped_binary_is_a_violation() {
        let graph = "tokio v1|rt,test-util|\ntidemill-runtime v1 (/a)|test-util|\ntidemill-types v1 (/b)||";
        let found = test_features("tidemill", &tree::parse(graph).unwrap());
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].contains("tidemill-runtime/test-util") && found[1].contains("tokio/test-util"));
    }
}
