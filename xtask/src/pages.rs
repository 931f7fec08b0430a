//! `cargo xtask fields` and `grpc` rewrite generated pages. The generators are in `xtask/tests/xtask`, where they also check
//! that the pages are up to date.

use anyhow::Context;

use crate::workspace::Workspace;

/// Runs the generator in the test module `module` and returns whether it succeeded.
pub(crate) fn write(workspace: &Workspace, module: &str) -> anyhow::Result<bool> {
    let mut command = workspace.cargo_dev("test", &["xtask"]);
    command.args(["--quiet", "--test", "xtask", &format!("{module}::")]).env("UPDATE_DOCS", "1");
    Ok(command.status().context("cannot start cargo")?.success())
}
