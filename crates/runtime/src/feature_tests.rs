//! What this crate's features keep out of the client library and the released binaries.

use std::process::Command;

/// One `name features` pair per package that a build of `package` links.
fn linked(package: &str) -> Vec<(String, String)> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--edges", "normal", "--prefix", "none", "--format", "{p}|{f}"])
        .args(["--package", package])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let pair = |line: &str| Some((line.split_once(' ')?.0.to_owned(), line.rsplit_once('|')?.1.to_owned()));
    let packages: Vec<_> = String::from_utf8(output.stdout).unwrap().lines().filter_map(pair).collect();
    assert!(packages.iter().any(|(name, _)| name == "tidemill-runtime"), "{packages:?}");
    packages
}

#[test]
fn the_client_library_links_no_server_library() {
    for (name, _) in linked("tidemill-client") {
        assert!(
            !["axum", "prometheus-client", "serde-saphyr", "tracing-subscriber"].contains(&&*name),
            "{name}"
        );
    }
}

#[test]
fn released_binaries_enable_no_test_utilities() {
    for package in ["tidemill", "tidemill-operator"] {
        for (name, features) in linked(package) {
            assert!(!features.contains("test-util"), "{package} enables {name}/test-util");
        }
    }
}
