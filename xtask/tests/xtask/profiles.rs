//! The shipped binaries are fully optimised, although their profile inherits from the lighter `release`.

use std::collections::BTreeMap;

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
