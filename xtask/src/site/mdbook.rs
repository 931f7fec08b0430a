//! Installs a pinned mdBook from conda-forge, and runs it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::kube;
use crate::workspace::Workspace;

const VERSION: &str = "0.5.2";

/// Installs the program if it is missing, and returns its path.
pub(super) fn install(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let dir = workspace.cache()?.join(format!("mdbook-{VERSION}"));
    fs::create_dir_all(&dir).with_context(|| dir.display().to_string())?;
    // Several checkouts may share the folder: one installs, the others wait.
    let lock = fs::File::create(dir.join(".lock"))?;
    lock.lock().context("cannot lock mdBook's folder")?;
    let (prefix, installed) = (dir.join("conda"), dir.join("installed"));
    if !installed.exists() {
        if prefix.exists() {
            fs::remove_dir_all(&prefix).with_context(|| prefix.display().to_string())?;
        }
        let mut create = Command::new("micromamba");
        create.args(["create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge"]);
        create.arg("--prefix").arg(&prefix).arg(format!("mdbook=={VERSION}"));
        kube::output(&mut create).context("cannot install mdBook from conda-forge (requires micromamba)")?;
        fs::write(&installed, "").with_context(|| installed.display().to_string())?;
    }
    Ok(prefix.join("bin/mdbook"))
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
