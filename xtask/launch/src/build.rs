//! Builds one binary of the workspace.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, io};

use crate::cargo::{self, FEATURES};

/// Builds the package `name`, and returns the path of its binary. `None` if the build has failed.
pub(crate) fn binary(name: &str, is_quiet: bool) -> io::Result<Option<PathBuf>> {
    // The path is not taken at compile time: two checkouts may share one target folder.
    let own = env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let root = own.as_deref().and_then(|own| own.ancestors().nth(2));
    let root = root.ok_or_else(|| io::Error::other("run it as `cargo xtask`"))?;
    let this = env::current_exe()?;
    let mut build = cargo::command(root);
    build.args(["build", "--package", FEATURES, "--package", name, "--bin", name]);
    // A relative `CARGO_TARGET_DIR` must not lead elsewhere in the top folder.
    if let Some(target) = env::var_os("CARGO_TARGET_DIR").filter(|target| Path::new(target).is_relative()) {
        build.env("CARGO_TARGET_DIR", std::path::absolute(target)?);
    }
    let mut build = build.args(is_quiet.then_some("--quiet")).stdin(Stdio::null()).spawn()?;
    // A signal that reaches only this process must end the build too. The shell's input closes when this process ends.
    let mut watcher = Command::new("sh")
        .args(["-c", r#"read -r _; kill "$0" 2>/dev/null"#, &build.id().to_string()])
        .stdin(Stdio::piped())
        .spawn()?;
    let status = build.wait();
    watcher.kill()?;
    watcher.wait()?;
    Ok(status?.success().then(|| this.with_file_name(name)))
}
