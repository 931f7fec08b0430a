//! `tidemill offload`: works on a bucket directly, without a cluster.

mod dump;
mod inspect;

use clap::Subcommand;
use tidemill_cli_common::{error::CliError, global::Global};

/// Below `tidemill offload`.
#[derive(Debug, Subcommand)]
pub enum OffloadCommand {
    /// List the ledgers in a bucket, or print their records. No cluster has to run.
    Inspect(inspect::InspectArgs),
}

/// Runs it.
pub fn run(global: &Global, command: OffloadCommand) -> Result<(), CliError> {
    let OffloadCommand::Inspect(args) = command;
    tidemill_cli_common::connect::run_without_client(global, inspect::run(global, args))
}
