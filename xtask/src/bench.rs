//! `cargo xtask bench`: builds the binaries with the `dist` profile and compares.

use crate::workspace::Workspace;

/// Arguments of the comparison; `cargo xtask bench --help` shows them.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

/// Builds, runs, and says whether it came to its end.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    // These measure the binaries that they are given, so nothing is built for them.
    if args.args.first().is_some_and(|mode| ["counts", "compare"].contains(&mode.as_str())) {
        let mut costs = std::process::Command::new(workspace.root().join("bench/costs/run.sh"));
        return Ok(costs.args(&args.args).status()?.success());
    }
    measure(workspace, &args.args)
}

/// The same with these arguments.
pub(crate) fn measure(workspace: &Workspace, args: &[String]) -> anyhow::Result<bool> {
    let build = ["build", "--profile", "dist", "-p", "tidemill", "-p", "tidemill-bench"];
    if !workspace.cargo(&build).status()?.success() {
        return Ok(false);
    }
    // Not by `cargo run`, which would build the dependencies again with the features of one package alone.
    let dist = workspace.target()?.join("dist");
    let mut bench = std::process::Command::new(dist.join("tidemill-bench"));
    bench.current_dir(workspace.root()).env("BENCH_BINARY", dist.join("tidemill"));
    Ok(bench.args(args).status()?.success())
}
