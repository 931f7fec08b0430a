//! `tidemill transaction`.

mod show;

use clap::Subcommand;
use tidemill_cli_common::{
    connect,
    error::CliError,
    global::Global,
    output,
    table::{Output, OutputArgs},
};
use tidemill_client::Client;
use tidemill_types::text::escape;

use crate::confirm::Confirm;

/// Below `tidemill transaction`.
#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List transactional ids and the state of their transactions.
    List(OutputArgs),
    /// Show the state of a transactional id, and what its open transaction has written to.
    Describe {
        /// Transactional id.
        id: String,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Abort an open transaction now instead of waiting for its timeout. On a terminal, this asks for confirmation.
    Abort {
        /// Transactional id.
        id: String,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
}

/// Runs it.
pub fn run(global: &Global, command: TransactionCommand) -> Result<(), CliError> {
    connect::run(global, |client| async move {
        match command {
            TransactionCommand::List(OutputArgs { output }) => show::list(&client, output).await,
            TransactionCommand::Describe { id, output } => show::describe(&client, &id, output).await,
            TransactionCommand::Abort { id, confirm } => {
                confirm
                    .ask(format!("this aborts the open transaction of {id}, and discards its records"))
                    .await?;
                let aborted = client.transactions().abort(&id).await?;
                if aborted {
                    output::warn(unfinished(&client, &id).await);
                }
                let result = if aborted { "aborted" } else { "has no open transaction" };
                output::print(&format!("{} {result}\n", escape(&id)))
            }
        }
    })
}

/// An abort is final once it is stored, but consumers wait until each partition has its marker.
async fn unfinished(client: &Client, id: &str) -> Option<String> {
    match client.transactions().describe(id).await {
        Ok(t) if t.state != "prepare-abort" => None,
        Ok(_) => Some(
            "not every partition has stored the abort yet, and their read_committed consumers wait until they have; see `tidemill cluster health`"
                .to_owned(),
        ),
        Err(error) => Some(format!("cannot check whether every partition has stored the abort: {error}")),
    }
}
