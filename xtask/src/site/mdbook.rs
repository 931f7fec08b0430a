//! Installs a pinned mdBook from conda-forge, and runs it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::conda;
use crate::workspace::Workspace;

/// After a change, compare `THIRD-PARTY-NOTICES.txt` with the files of the site.
const VERSION: &str = "0.5.2";

/// Installs the program if it is missing, and returns its path.
pub(super) fn install(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    Ok(conda::install(workspace, "mdbook", VERSION)?.join("bin/mdbook"))
}

/// Builds `book` into `output`. A warning is an error, because it usually means that text was taken for HTML and is missing.
pub(super) fn build(program: &Path, book: &Path, output: &Path) -> anyhow::Result<()> {
    let mut command = Command::new(program);
    command.arg("build").arg(book).arg("--dest-dir").arg(output).env("MDBOOK_LOG", "warn");
    let result = command.output().context("cannot start mdBook")?;
    let log = String::from_utf8_lossy(&result.stderr);
    let complete = result.status.success() && log.trim().is_empty();
    ensure!(complete, "mdBook reported problems ({}):\n{}", result.status, log.trim());
    Ok(())
}
