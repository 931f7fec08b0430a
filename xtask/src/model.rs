//! `cargo xtask model`: explores the models of the protocol and prints scopes, states and time.

use std::process::Command;

use anyhow::Context;

use crate::workspace::Workspace;

/// Flags of `cargo xtask model`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// States of one scope after which it is cut, in millions
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=2_000))]
    millions: u32,
    /// Only scopes whose name contains this
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
}

/// Runs the explorer, optimised, and says whether nothing broke.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    let millions = args.millions.to_string();
    let mut build = workspace.cargo_dev("build", &["tidemill-sim"]);
    if !build
        .args(["--profile=dist", "--quiet", "--example", "model"])
        .status()
        .context("cannot start cargo")?
        .success()
    {
        return Ok(false);
    }
    let mut command = Command::new(workspace.target()?.join("dist/examples/model"));
    Ok(command.arg(millions).args(&args.only).status().context("cannot start the explorer")?.success())
}
