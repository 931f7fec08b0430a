//! The small Go programs of the tests, built from `e2e/kube/NAME` into the target folder.

use std::fs;
use std::path::PathBuf;

use anyhow::Context;

use crate::kube::{output, run_command};
use crate::workspace::Workspace;

/// Turns off optimisation, inlining and debug information. These programs compile hundreds of Kubernetes packages, and then mostly wait.
/// `examples/run.sh` uses the same flags, so that the standard library is compiled once.
const QUICK: &str = "-gcflags=all=-N -l -dwarf=false";

/// Where the program lies.
pub(crate) fn place(workspace: &Workspace, name: &str) -> anyhow::Result<PathBuf> {
    Ok(workspace.target()?.join("go").join(name))
}

/// Builds the program. Go's own cache makes this quick when nothing changed.
pub(crate) fn build(workspace: &Workspace, name: &str) -> anyhow::Result<PathBuf> {
    let place = place(workspace, name)?;
    if let Some(folder) = place.parent() {
        fs::create_dir_all(folder)?;
    }
    let dir = format!("e2e/kube/{name}");
    fetch(workspace, &dir, ".")
        .with_context(|| format!("cannot download the modules of {name} (Go 1.27)"))?;
    let mut command = workspace.program("go", &["build", "-mod=readonly", "-buildvcs=false", QUICK], &dir);
    run_command(command.arg("-o").arg(&place).arg("."))
        .with_context(|| format!("cannot build {name} (Go 1.27)"))?;
    Ok(place)
}

/// How often modules are asked for: they are large and many, and whoever serves them is busy at times.
const FETCHES: u32 = 5;

/// Has Go's cache hold what a package is built from; what arrived stays there, so that another try goes on from it.
pub(crate) fn fetch(workspace: &Workspace, dir: &str, package: &str) -> anyhow::Result<()> {
    let mut tries = 1;
    loop {
        let list = output(&mut workspace.program("go", &["list", "-mod=readonly", "-deps", package], dir));
        match list {
            Ok(_) => return Ok(()),
            Err(error) if tries < FETCHES => println!("fetching the modules of {package} again: {error:#}"),
            Err(error) => return Err(error),
        }
        tries += 1;
    }
}
