//! The lists of packages in the profiles of the top-level `Cargo.toml` are complete.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use cargo_metadata::MetadataCommand;

/// The optimisation level of each package in a table of the top-level `Cargo.toml`.
fn levels(table: &str) -> BTreeMap<&'static str, &'static str> {
    let lines = include_str!("../../../Cargo.toml").lines().skip_while(|line| *line != table).skip(1);
    lines
        .take_while(|line| !line.starts_with('['))
        .filter_map(|line| line.split_once(".opt-level = "))
        .collect()
}

#[test]
fn dist_optimises_every_package_that_release_does_not() {
    let (mut lowered, dist) = (levels("[profile.release.package]"), levels("[profile.dist.package]"));
    lowered.retain(|_, level| *level != "3");
    assert!(!lowered.is_empty());
    assert_eq!(dist, lowered.into_keys().map(|package| (package, "3")).collect());
}

#[test]
fn release_gives_the_crates_of_the_log_their_own_generic_code() {
    let release = levels("[profile.release.package]");
    for name in ["ledger", "partition-log", "proto", "record", "storage"] {
        let level = release.get(format!("tidemill-{name}").as_str());
        assert!(matches!(level, Some(&("2" | "3"))), "tidemill-{name} has level {level:?}");
    }
}

#[test]
fn every_crate_with_debug_assertions_is_compiled_with_them() -> anyhow::Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let manifest = fs::read_to_string(root.join("Cargo.toml"))?;
    let mut users = Vec::new();
    for package in MetadataCommand::new().current_dir(&root).no_deps().exec()?.packages {
        if has_debug_assertions(package.manifest_path.with_file_name("src").as_std_path())? {
            let setting = format!("{}.debug-assertions = true", package.name);
            assert!(manifest.lines().any(|line| line == setting), "add `{setting}` to [profile.dev.package]");
            users.push(package.name.to_string());
        }
    }
    assert!(users.iter().any(|name| name == "tidemill-storage"), "{users:?}");
    Ok(())
}

fn has_debug_assertions(path: &Path) -> anyhow::Result<bool> {
    const USES: [&str; 4] = ["debug_assert!", "debug_assert_eq!", "debug_assert_ne!", "debug_assertions"];
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            if has_debug_assertions(&entry?.path())? {
                return Ok(true);
            }
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        // In quotes, it is a field of cargo's JSON messages.
        let source = fs::read_to_string(path)?.replace(r#""debug_assertions""#, "");
        return Ok(USES.iter().any(|word| source.contains(word)));
    }
    Ok(false)
}
