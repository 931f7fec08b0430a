//! The paths of `-f`: comma-separated lists, subfolders with `-R`, and folders that are meant for kustomize.

use std::{
    fs,
    path::{Path, PathBuf},
};

use tidemill_cli_common::error::{CliError, unreadable};

/// The names that a kustomization file can have.
pub const KUSTOMIZATIONS: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
/// Folders of one run.
const MAX_FOLDERS: usize = 10_000;

/// The paths of a comma-separated list, unless a file has that name.
pub fn split(file: &Path) -> Vec<PathBuf> {
    match file.to_str().filter(|_| !file.exists()) {
        Some(list) => list.split(',').map(PathBuf::from).collect(),
        None => vec![file.to_owned()],
    }
}

/// Refuses a kustomize folder: its files are incomplete until kustomize has built them.
pub(super) fn refuse_kustomize(folder: &Path) -> Result<(), CliError> {
    if !KUSTOMIZATIONS.iter().any(|name| folder.join(name).is_file()) {
        return Ok(());
    }
    Err(CliError::usage(folder.display().to_string(), "this is a kustomize folder")
        .help(format!("build it first: kubectl kustomize {} | tidemill apply -f -", folder.display())))
}

/// `paths`, each folder followed by its subfolders in order of name. Hidden folders and links to folders are left out.
pub(super) fn with_subfolders(paths: &[PathBuf]) -> Result<Vec<PathBuf>, CliError> {
    let (mut all, mut pending) = (Vec::new(), paths.iter().rev().cloned().collect::<Vec<_>>());
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            let mut inner = Vec::new();
            for entry in fs::read_dir(&path).map_err(|e| unreadable(&path, &e))? {
                let entry = entry.map_err(|e| unreadable(&path, &e))?;
                let is_folder = entry.file_type().map_err(|e| unreadable(&entry.path(), &e))?.is_dir();
                if is_folder && !entry.file_name().as_encoded_bytes().starts_with(b".") {
                    inner.push(entry.path());
                }
            }
            inner.sort_by(|a, b| b.cmp(a));
            pending.extend(inner);
        }
        all.push(path);
        if all.len() + pending.len() > MAX_FOLDERS {
            return Err(CliError::usage("manifests", format!("there are more than {MAX_FOLDERS} folders")));
        }
    }
    Ok(all)
}
