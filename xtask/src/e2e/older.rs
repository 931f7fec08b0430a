//! The image of an earlier state of the project, to upgrade from and to go back to.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

use crate::image::Written;
use crate::kube;
use crate::workspace::Workspace;

/// Builds the image of `revision`, unless an earlier run has built it.
///
/// The build has its own target folder. In a shared one, cargo would take a crate with the same version and profile for the same crate
/// in both trees, and the binaries would overwrite those of the checkout.
pub(super) fn image(workspace: &Workspace, revision: &str) -> anyhow::Result<Written> {
    let resolve = ["rev-parse", "--verify", "--short=12", &format!("{revision}^{{commit}}")];
    let commit = kube::output(&mut workspace.program("git", &resolve, "."))
        .with_context(|| format!("the history has no {revision:?}"))?;
    let commit = commit.trim();
    let folder = workspace.target()?.join("older");
    let written =
        Written { name: "tidemill:older".to_owned(), archive: folder.join(format!("{commit}.tar")) };
    if written.archive.exists() {
        return Ok(written);
    }
    let place = folder.join(commit);
    let (source, target) = (place.join("source"), place.join("target"));
    unpack(workspace, commit, &source)?;

    let mut build =
        workspace.cargo(&["build", "--locked", "--package", "tidemill", "--package", "tidemill-operator"]);
    build.args(["--config", "profile.dev.debug=false", "--config", "profile.dev.opt-level=0"]);
    build.current_dir(&source).env("CARGO_TARGET_DIR", &target).env("TIDEMILL_COMMIT", commit);
    ensure!(build.status()?.success(), "{revision} does not build");

    let unfinished = place.join("image.tar");
    let packed = Command::new(kube::this_program()?)
        .args(["image", "--debug-binaries", "--prebuilt", "--name", &written.name, "--output"])
        .arg(&unfinished)
        .env("CARGO_MANIFEST_DIR", source.join("xtask"))
        .env("CARGO_TARGET_DIR", &target)
        .status()?;
    ensure!(packed.success(), "no image of {revision}");
    fs::rename(&unfinished, &written.archive).with_context(|| written.archive.display().to_string())?;
    fs::remove_dir_all(&place).with_context(|| place.display().to_string())?;
    Ok(written)
}

/// Writes the files of `commit` with the commit's time, so that an interrupted build continues where it stopped.
fn unpack(workspace: &Workspace, commit: &str, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to).with_context(|| to.display().to_string())?;
    let mut tree = workspace
        .program("git", &["archive", "--format=tar", commit], ".")
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot start git")?;
    let files = tree.stdout.take().context("the output of git")?;
    let unpacked = Command::new("tar").arg("-x").current_dir(to).stdin(files).status()?;
    ensure!(tree.wait()?.success() && unpacked.success(), "cannot unpack {commit}");
    Ok(())
}
