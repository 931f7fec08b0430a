//! Redrives, deletes or gives up the messages at given positions.

use clap::Args;
use tidemill_cli_common::{
    error::CliError,
    output,
    progress::{plural, was_or_were},
};
use tidemill_client::{ErrorCode, Queues, v1};

use crate::confirm::Confirm;

/// `tidemill queue delete-messages`.
#[derive(Debug, Args)]
pub struct DeleteMessagesArgs {
    /// Queue name.
    pub(super) name: String,
    /// Up to 1000 positions, as `queue peek` prints them.
    #[arg(required = true, value_name = "POSITION", value_delimiter = ',')]
    position: Vec<String>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    pub(super) part: super::Part,
}

pub(super) async fn delete(queues: &Queues, args: DeleteMessagesArgs) -> Result<(), CliError> {
    let DeleteMessagesArgs { name, position: positions, confirm, .. } = args;
    confirm
        .ask(format!("this deletes {} of queue {name}", plural(positions.len() as u64, "message")))
        .await?;
    let response = queues.delete_messages(&name, positions).await?;
    report(&name, ("delete messages of", "deleted"), &response)
}

pub(super) async fn redrive(
    queues: &Queues,
    name: &str,
    positions: Vec<String>,
    to: Option<&str>,
) -> Result<(), CliError> {
    let response = queues.redrive_messages(name, positions, to).await?;
    report(name, ("redrive", "moved"), &response)
}

pub(super) async fn give_up(queues: &Queues, name: &str, positions: Vec<String>) -> Result<(), CliError> {
    let response = queues.dead_letter_messages(name, positions).await?;
    report(name, ("make dead letters in", "given up"), &response)
}

/// Fails if any message was skipped.
fn report(
    name: &str,
    (action, past): (&str, &str),
    response: &v1::ChosenMessagesResponse,
) -> Result<(), CliError> {
    output::print(&format!("queue {name}: {} {past}\n", plural(u64::from(response.done), "message")))?;
    if response.skipped.is_empty() {
        return Ok(());
    }
    let problems: Vec<_> = response.skipped.iter().map(|m| format!("{}: {}", m.position, m.detail)).collect();
    let skipped = problems.len() as u64;
    let why = format!("{} {} not {past}", plural(skipped, "message"), was_or_were(skipped));
    Err(CliError::new(format!("{action} queue {name}"), why, ErrorCode::WrongState).list(&problems).help(
        "`tidemill queue peek NAME` shows the state of each message, `tidemill queue pause NAME` stops new leases",
    ))
}
