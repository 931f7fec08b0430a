//! `tidemill offload`: works on a bucket directly, without a cluster.

mod dump;
mod inspect;
mod verify;

use clap::Subcommand;
use tidemill_cli_common::{connect::run_without_client, error::CliError, global::Global};

pub use self::verify::check_restore;

/// Below `tidemill offload`.
#[derive(Debug, Subcommand)]
pub enum OffloadCommand {
    /// List the ledgers in a bucket, or print their records. No cluster has to run.
    Inspect(inspect::InspectArgs),
    /// Check that a cluster can be restored from a bucket, and show its recovery point. No cluster has to run.
    Verify(verify::VerifyArgs),
}

/// Runs it.
pub fn run(global: &Global, command: OffloadCommand) -> Result<(), CliError> {
    match command {
        OffloadCommand::Inspect(args) => run_without_client(global, inspect::run(global, args)),
        OffloadCommand::Verify(args) => run_without_client(global, verify::run(args)),
    }
}
