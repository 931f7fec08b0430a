//! Computes with paths, without asking the file system.

use std::path::{Component, Path, PathBuf};

/// Removes each `.`, and each `..` with the name before it.
pub(super) fn normalise(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for part in path.components() {
        match (part, result.components().next_back()) {
            (Component::CurDir, _) | (Component::ParentDir, Some(Component::RootDir)) => {}
            (Component::ParentDir, Some(Component::Normal(_))) => drop(result.pop()),
            _ => result.push(part),
        }
    }
    result
}

/// The way from a folder to a path. Both are absolute and normalised.
pub(super) fn relative(folder: &Path, path: &Path) -> PathBuf {
    let shared = folder.components().zip(path.components()).take_while(|(a, b)| a == b).count();
    let up = folder.components().skip(shared).map(|_| Component::ParentDir);
    up.chain(path.components().skip(shared)).collect()
}

/// As [`relative`], in a form that no program takes for a URL or a flag.
pub(super) fn reference(folder: &Path, path: &Path) -> String {
    format!("./{}", relative(folder, path).display())
}
