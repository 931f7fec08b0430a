//! `cargo xtask bench`: builds the release binaries and compares.

use crate::workspace::Workspace;

/// Arguments of the comparison; `cargo xtask bench --help` shows them.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

/// Builds, runs, and says whether it came to its end.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    measure(workspace, &args.args)
}

/// The same with these arguments.
pub(crate) fn measure(workspace: &Workspace, args: &[String]) -> anyhow::Result<bool> {
    let build = ["build", "--release", "-p", "tidemill", "-p", "tidemill-bench"];
    if !workspace.cargo(&build).status()?.success() {
        return Ok(false);
    }
    // Not by `cargo run`, which would build the dependencies again with the features of one package alone.
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    let release = workspace.root().join(target).join("release");
    let mut bench = std::process::Command::new(release.join("tidemill-bench"));
    bench.current_dir(workspace.root()).env("BENCH_BINARY", release.join("tidemill"));
    Ok(bench.args(args).status()?.success())
}
