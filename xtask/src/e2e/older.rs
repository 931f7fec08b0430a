//! The image of an earlier state of the project, to upgrade from and to go back to.

use std::fs;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

use crate::image::Written;
use crate::kube;
use crate::workspace::Workspace;

/// Builds what `revision` of the checkout's history was, in the same target folder: what both need of others is built once.
/// The binaries of today have to be built after this.
pub(super) fn image(workspace: &Workspace, revision: &str) -> anyhow::Result<Written> {
    let target = workspace.target()?;
    let place = target.join("older");
    if place.exists() {
        fs::remove_dir_all(&place).with_context(|| place.display().to_string())?;
    }
    fs::create_dir_all(&place).with_context(|| place.display().to_string())?;
    let mut tree = workspace
        .program("git", &["archive", "--format=tar", revision], ".")
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot start git")?;
    let files = tree.stdout.take().context("the output of git")?;
    // With the time of now, or what was built of another revision counts as fresh.
    let unpacked = Command::new("tar").arg("-xm").current_dir(&place).stdin(files).status()?;
    ensure!(tree.wait()?.success() && unpacked.success(), "the history has no {revision:?}");

    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let built = Command::new(cargo)
        // With examples the libraries of others get the features that the tests give them.
        .args(["build", "--workspace", "--bin", "tidemill", "--bin", "tidemill-operator", "--examples"])
        // Under equal settings cargo takes a crate of the project for the same one in both trees.
        .args(["--config", "profile.dev.debug=false", "--config", "profile.dev.opt-level=0"])
        .current_dir(&place)
        .env("CARGO_TARGET_DIR", &target)
        .status()?;
    ensure!(built.success(), "{revision} does not build");

    let written = Written { name: "tidemill:older".to_owned(), archive: target.join("image/older.tar") };
    let packed = Command::new(kube::this_program()?)
        .args(["image", "--debug-binaries", "--prebuilt", "--name", &written.name, "--output"])
        .arg(&written.archive)
        .env("CARGO_MANIFEST_DIR", place.join("xtask"))
        .env("CARGO_TARGET_DIR", &target)
        .status()?;
    ensure!(packed.success(), "no image of {revision}");
    Ok(written)
}
