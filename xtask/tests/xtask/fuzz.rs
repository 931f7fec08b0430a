//! Every fuzz target has seeds, and a plain test of some crate replays them.
#![allow(clippy::unwrap_used, reason = "a test")]

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

fn names(folder: &Path) -> BTreeSet<String> {
    let stem = |p: PathBuf| p.file_stem().unwrap().to_str().unwrap().to_owned();
    fs::read_dir(folder).unwrap().map(|f| stem(f.unwrap().path())).collect()
}

/// All files named `corpus.rs` below the top folder.
fn replays(folder: &Path, out: &mut String) {
    for item in fs::read_dir(folder).unwrap() {
        let path = item.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() && !["target", ".git", "fuzz"].contains(&name) {
            replays(&path, out);
        } else if name == "corpus.rs" {
            out.push_str(&fs::read_to_string(&path).unwrap());
        }
    }
}

#[test]
fn every_fuzz_target_is_replayed() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let fuzz = top.join("fuzz");
    let targets = names(&fuzz.join("fuzz_targets"));
    assert!(targets.len() >= 10, "{targets:?}");
    assert_eq!(targets, names(&fuzz.join("exercises")));
    assert_eq!(targets, names(&fuzz.join("corpus")));
    let manifest = fs::read_to_string(fuzz.join("Cargo.toml")).unwrap();
    let mut tests = String::new();
    replays(&top, &mut tests);
    for target in &targets {
        assert!(
            fs::read_dir(fuzz.join("corpus").join(target)).unwrap().count() >= 5,
            "few seeds for {target}"
        );
        assert!(manifest.contains(&format!("name = \"{target}\"")), "{target} is not built");
        assert!(tests.contains(&format!("mod {target};")), "no test replays {target}");
        assert!(tests.contains(&format!("{target}::exercise")), "no test replays {target}");
    }
}
