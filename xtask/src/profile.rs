//! `cargo xtask profile`: builds the binaries with the `dist` profile and shows where the CPU time of the write path goes.

use crate::{bench, workspace::Workspace};

/// Arguments, most of them those of the comparison; `cargo xtask bench --help` shows them.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

/// Builds, runs, and says whether it came to its end.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    let args: Vec<String> =
        std::iter::once("--profile".to_owned()).chain(args.args.iter().cloned()).collect();
    bench::measure(workspace, &args)
}
