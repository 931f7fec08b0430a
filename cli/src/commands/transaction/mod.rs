//! `tidemill transaction`, and what the commands that write in transactions share.

mod show;

use std::time::Duration;

use clap::Subcommand;
use tidemill_client::{ErrorCode, TransactionError};
use tidemill_types::text::escape;

use super::{
    Output,
    connect::{self, failed},
};
use crate::{args::Global, error::CliError, output};

/// Below `tidemill transaction`.
#[derive(Debug, Subcommand)]
pub(crate) enum TransactionCommand {
    /// List transactional ids and the state of their transactions.
    List {
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Show the state of a transactional id, and what its open transaction has written to.
    Describe {
        /// Transactional id.
        id: String,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Abort an open transaction now instead of waiting for its timeout.
    Abort {
        /// Transactional id.
        id: String,
    },
}

/// Runs it.
pub(crate) fn run(global: &Global, command: TransactionCommand) -> Result<(), CliError> {
    connect::run(global, |client| async move {
        match command {
            TransactionCommand::List { output } => show::list(&client, output).await,
            TransactionCommand::Describe { id, output } => show::describe(&client, &id, output).await,
            TransactionCommand::Abort { id } => {
                let aborted = client.transactions().abort(&id).await.map_err(|e| failed(&e))?;
                let result = if aborted { "aborted" } else { "has no open transaction" };
                output::print(&format!("{} {result}\n", escape(&id)))
            }
        }
    })
}

/// The value of `--transaction-timeout`.
pub(super) fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = tidemill_types::units::parse_duration(text).map_err(|e| e.to_string())?;
    let allowed = Duration::from_secs(1)..=Duration::from_mins(15);
    if allowed.contains(&timeout) { Ok(timeout) } else { Err("expected 1s to 15m".to_owned()) }
}

/// A failed transaction as the user sees it.
pub(super) fn transaction_failed(what: &str, id: &str, error: &TransactionError) -> CliError {
    let cause = error.cause();
    let code = cause.code.unwrap_or(ErrorCode::NotWritten);
    let describe = |result: &str, code| CliError::new(what, format!("{result}: {}", cause.message), code);
    match error {
        TransactionError::Aborted(_) if code == ErrorCode::TransactionAborted => {
            describe("nothing was committed", code)
                .help("it is safe to retry; if the transaction timed out, raise --transaction-timeout")
        }
        TransactionError::Aborted(_) if cause.outcome_unknown() => {
            describe("the transaction was aborted", ErrorCode::NotWritten)
        }
        TransactionError::Aborted(_) => describe("the transaction was aborted", code),
        TransactionError::InDoubt(_) => {
            describe("the outcome of the commit is unknown", ErrorCode::OutcomeUnknown)
                .help(format!("`tidemill transaction describe {id}` shows whether it was committed"))
        }
        TransactionError::Fenced(_) => describe("this producer has been replaced", code)
            .help("run only one process for each --transactional-id"),
        _ => failed(cause),
    }
}
