//! The documentation stays within its word budgets, and keeps the layout that CONTRIBUTING.md describes.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};

use crate::generated::root;
use crate::links;

const PAGE_WORDS: usize = 1_200;
/// A warning against duplicates, and not a target.
const MANUAL_WORDS: usize = 65_000;
const INTERNALS_WORDS: usize = 25_000;
const README_WORDS: usize = 1_100;
const RELEASE_WORDS: usize = 1_100;

const SUMMARY: &str = "docs/SUMMARY.md";
/// The pages of the manual that tests generate from the code.
const GENERATED: [&str; 4] = [
    "docs/reference/cli.md",
    "docs/reference/configuration.md",
    "docs/reference/crds.md",
    "docs/reference/grpc.md",
];
/// The files and folders of the manual that readers search instead of reading them through, so they may be of any length.
const REFERENCES: [&str; 8] = [
    "docs/errors/",
    "docs/glossary.md",
    "docs/ops/alerts.md",
    "docs/ops/health.md",
    "docs/ops/kubernetes/conditions.md",
    "docs/performance.md",
    "docs/reference/",
    "docs/safety.md",
];
/// The files and folders of the internals.
const INTERNALS: [&str; 6] = [
    "ARCHITECTURE.md",
    "docs/adr/",
    "docs/build-time.md",
    "docs/data-path.md",
    "docs/formats/",
    "docs/protocol/",
];
/// Only these may mention feature levels, because a new cluster has all of them.
const ABOUT_LEVELS: [&str; 2] = ["docs/formats/", "docs/ops/upgrade.md"];

fn read(page: &str) -> Result<String> {
    fs::read_to_string(root().join(page)).with_context(|| page.to_owned())
}

/// Counts as `wc -w` does.
fn words(text: &str) -> usize {
    text.split_whitespace().count()
}

fn is_in(page: &str, places: &[&str]) -> bool {
    places.iter().any(|place| page.starts_with(place))
}

/// The Markdown files of the checkout that are in one of `places`.
fn pages_in(places: &[&str]) -> Result<BTreeSet<String>> {
    let (root, mut found) = (root(), Vec::new());
    links::pages(&root, &mut found)?;
    let mut pages = BTreeSet::new();
    for path in found {
        pages.insert(path.strip_prefix(&root)?.to_string_lossy().into_owned());
    }
    pages.retain(|page| is_in(page, places));
    ensure!(!pages.is_empty(), "{places:?} has no pages");
    Ok(pages)
}

/// The pages that the table of contents lists.
fn manual() -> Result<BTreeSet<String>> {
    let summary = read(SUMMARY)?;
    let files = links::targets(&summary).into_iter().map(|(file, _)| file).filter(|file| !file.is_empty());
    Ok(files.map(|file| format!("docs/{file}")).collect())
}

fn written_manual() -> Result<BTreeSet<String>> {
    Ok(manual()?.into_iter().filter(|page| !is_in(page, &GENERATED)).collect())
}

fn check_budget(pages: impl IntoIterator<Item = String>, budget: usize) -> Result<()> {
    let mut counts = Vec::new();
    for page in pages {
        counts.push((words(&read(&page)?), page));
    }
    let total: usize = counts.iter().map(|(count, _)| count).sum();
    counts.sort_by(|a, b| b.cmp(a));
    counts.truncate(5);
    ensure!(total <= budget, "{total} words exceed the budget of {budget}; the longest pages are {counts:?}");
    Ok(())
}

fn check_each_page(pages: impl IntoIterator<Item = String>, limit: usize) -> Result<()> {
    let mut long = Vec::new();
    for page in pages.into_iter().filter(|page| !is_in(page, &REFERENCES)) {
        let count = words(&read(&page)?);
        if count > limit {
            long.push((page, count));
        }
    }
    ensure!(long.is_empty(), "{long:?} exceed {limit} words; split them, or move details to a reference");
    Ok(())
}

fn check_changelog(text: &str) -> Result<()> {
    let releases: Vec<&str> = text.split("\n## ").skip(1).collect();
    ensure!(!releases.is_empty(), "the changelog has no release");
    for release in releases {
        let name = release.lines().next().unwrap_or_default();
        // `Upgrading` must list every changed meaning, so it has no limit.
        let count: usize = release.split("\n### ").skip(2).map(words).sum();
        ensure!(count <= RELEASE_WORDS, "{name} has {count} words, more than {RELEASE_WORDS}");
        let first = release.lines().find(|line| line.starts_with("### "));
        ensure!(first == Some("### Upgrading"), "{name} must begin with the section `Upgrading`");
    }
    Ok(())
}

/// The command `feature-level` and the error code `FEATURE_LEVEL_TOO_LOW` are names, and do not count.
fn mentions_feature_levels(text: &str) -> bool {
    text.to_lowercase().split_whitespace().collect::<Vec<_>>().join(" ").contains("feature level")
}

#[test]
fn the_manual_is_within_its_budget() -> Result<()> {
    check_budget(written_manual()?, MANUAL_WORDS)
}

#[test]
fn each_page_of_the_manual_that_is_not_a_reference_is_within_its_limit() -> Result<()> {
    check_each_page(manual()?, PAGE_WORDS)
}

#[test]
fn the_internals_are_within_their_budget() -> Result<()> {
    check_budget(pages_in(&INTERNALS)?, INTERNALS_WORDS)
}

#[test]
fn the_readme_is_within_its_budget() -> Result<()> {
    check_budget(["README.md".to_owned()], README_WORDS)
}

#[test]
fn each_release_is_within_its_budget_and_begins_with_its_upgrade_steps() -> Result<()> {
    check_changelog(&read("CHANGELOG.md")?)
}

#[test]
fn every_page_in_docs_is_in_either_the_manual_or_the_internals() -> Result<()> {
    let manual = manual()?;
    let mut pages = pages_in(&["docs/"])?;
    pages.retain(|page| page != SUMMARY && manual.contains(page) == is_in(page, &INTERNALS));
    ensure!(pages.is_empty(), "{pages:?} must be either listed in {SUMMARY} or part of {INTERNALS:?}");
    Ok(())
}

#[test]
fn only_the_upgrade_page_and_the_formats_mention_feature_levels() -> Result<()> {
    let mut found = Vec::new();
    for page in written_manual()?.into_iter().chain(pages_in(&INTERNALS)?).chain(["README.md".to_owned()]) {
        if !is_in(&page, &ABOUT_LEVELS) && mentions_feature_levels(&read(&page)?) {
            found.push(page);
        }
    }
    ensure!(found.is_empty(), "{found:?} mention feature levels, which belong in {ABOUT_LEVELS:?}");
    Ok(())
}

#[test]
fn violations_are_detected() {
    assert!(check_budget(["README.md".to_owned()], 10).is_err());
    assert!(check_each_page(["docs/guides/concepts.md".to_owned()], 10).is_err());
    assert!(check_each_page(["docs/glossary.md".to_owned()], 10).is_ok());
    let release =
        |sections: &str, length: usize| format!("# Log\n## 1.0.0\n{sections}\n{}", "a ".repeat(length));
    assert!(check_changelog(&release("### Upgrading", 2 * RELEASE_WORDS)).is_ok());
    assert!(check_changelog(&release("### Upgrading\n### Added", RELEASE_WORDS - 1)).is_ok());
    assert!(check_changelog(&release("### Upgrading\n### Added", RELEASE_WORDS)).is_err());
    assert!(check_changelog(&release("### Added\n### Upgrading", 1)).is_err());
    assert!(mentions_feature_levels("From [Feature\nlevel](a.md) 9"));
    assert!(!mentions_feature_levels("`admin feature-level raise` and `FEATURE_LEVEL_TOO_LOW`"));
}
