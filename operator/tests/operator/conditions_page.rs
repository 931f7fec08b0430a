//! Every reason that is not well stands in docs/ops/kubernetes/conditions.md, with its meaning and the next step.

#![allow(clippy::unwrap_used, reason = "a test")]

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// What stands before a reason in the source: an outcome that is not "done", a condition that is False, a refusal.
const BEFORE: [&str; 6] = [
    "Outcome::Working,",
    "Outcome::Retrying,",
    "Outcome::Rejected,",
    "false,",
    "rejected(",
    "apply(object, wish,",
];

fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && path.file_name().unwrap() != "tests" {
            sources(&path, found);
        } else if path.extension().is_some_and(|end| end == "rs") {
            found.push(path);
        }
    }
}

/// The string literal with which `text` begins, if it is a reason: a word in `PascalCase`.
fn reason(text: &str) -> Option<&str> {
    let (word, _) = text.trim_start().strip_prefix('"')?.split_once('"')?;
    let fits =
        word.starts_with(|c: char| c.is_ascii_uppercase()) && word.chars().all(|c| c.is_ascii_alphabetic());
    fits.then_some(word)
}

#[test]
fn every_reason_has_its_meaning_and_the_next_step() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = fs::read_to_string(top.join("docs/ops/kubernetes/conditions.md")).unwrap();
    let mut files = Vec::new();
    for folder in ["operator/src", "crates/crd/src/plan", "crates/crd/src/user"] {
        sources(&top.join(folder), &mut files);
    }
    let mut reasons = BTreeSet::new();
    for file in files {
        let text = fs::read_to_string(&file).unwrap();
        let code = text.split("#[cfg(test)]").next().unwrap();
        for before in BEFORE {
            reasons.extend(code.split(before).skip(1).filter_map(reason).map(str::to_owned));
        }
    }
    assert!(reasons.len() > 25, "the source is written in another way now: {reasons:?}");
    let missing: Vec<&String> =
        reasons.iter().filter(|reason| !page.contains(&format!("`{reason}`"))).collect();
    assert!(missing.is_empty(), "docs/ops/kubernetes/conditions.md says nothing of {missing:?}");
}
