//! `tidemill group`.

mod dead_letters;
mod failing;
mod marks;
mod offsets;
mod pause;
mod reset;
pub mod retention;
mod shift;
mod show;

use std::path::PathBuf;

use clap::Subcommand;
use tidemill_cli_common::{connect, error::CliError, global::Global, table::Output};
use tidemill_client::{Client, ResetTo};

use self::reset::Options;
use crate::{
    confirm::Confirm,
    stats::{GroupListArgs, View},
};

/// Below `tidemill group`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List consumer groups with their lag.
    List(GroupListArgs),
    /// Show a group's members, assignments, committed offsets, lag and dead letters.
    Describe {
        /// Group name.
        name: String,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Change how long a group keeps its committed offsets.
    Alter {
        /// Group name.
        name: String,
        /// How long the group keeps its offsets while it has no members: a duration, unlimited, or default. The default is
        /// unlimited, or the broker's offsets-retention-ms for an undeclared group that only Kafka's clients use.
        #[arg(long, value_name = "DURATION", allow_negative_numbers = true, value_parser = retention::parse)]
        offsets_retention: u64,
    },
    /// Stop giving records to a group or a queue. Its members stay, finish what they hold and release their partitions.
    Pause {
        /// Group name.
        name: String,
    },
    /// Let a paused group or queue continue.
    Resume {
        /// Group name.
        name: String,
    },
    /// Let a group continue that waits for older records after partitions were added. It may then handle a key's records out of order.
    LiftMarks {
        /// Group name.
        name: String,
    },
    /// Reset the committed offsets of a group that is paused or has no members. Without --execute, this only shows the plan.
    Reset {
        /// Group name.
        name: String,
        /// Topics to reset, comma-separated or repeated. [default: every topic with committed offsets]
        #[arg(long = "topic", value_name = "TOPIC", value_delimiter = ',')]
        topics: Vec<String>,
        /// Reset only these partitions of the topics, comma-separated or repeated. [default: all partitions]
        #[arg(long = "partition", value_name = "N", value_delimiter = ',', requires = "topics")]
        partitions: Vec<u32>,
        /// New position: earliest, latest, an offset, or a time such as -1h, 2026-01-31, 2026-01-31T12:00:00Z or
        /// @UNIX_MS. [default: required without --shift-by]
        #[arg(long, value_name = "POSITION", value_parser = reset::parse_target, allow_hyphen_values = true, required_unless_present = "shift_by")]
        to: Option<ResetTo>,
        /// Move each committed offset forward by N, or back if N is negative. An offset stops at the start or end of its
        /// partition. [default: required without --to]
        #[arg(long, value_name = "N", allow_negative_numbers = true, conflicts_with = "to")]
        shift_by: Option<i64>,
        /// Leave a partition as it is if the reset would move it forward, so that no unprocessed record is skipped. A reset
        /// of an existing group to a time does that without this flag.
        #[arg(long)]
        rewind_only: bool,
        /// Let a reset to a time also move partitions forward, past records that the group has not processed.
        #[arg(long, conflicts_with = "rewind_only")]
        allow_skip: bool,
        /// Apply the change instead of showing the plan. On a terminal, this asks for confirmation.
        #[arg(long)]
        execute: bool,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Make a dead letter of the record on which a group keeps failing, so that its partition continues.
    DeadLetter(failing::DeadLetterArgs),
    /// Delete a group that has no members, including its committed offsets. On a terminal, this asks for confirmation.
    Delete {
        /// Group name.
        name: String,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
    /// Delete the committed offsets of some topics from a group that has no members. On a terminal, this asks for confirmation.
    DeleteOffsets {
        /// Group name.
        name: String,
        /// Topics whose offsets are deleted, comma-separated or repeated.
        #[arg(long = "topic", value_name = "TOPIC", value_delimiter = ',', required = true)]
        topics: Vec<String>,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Print a group's committed offsets as JSON, for `group import`.
    Export {
        /// Group name.
        name: String,
    },
    /// Set the committed offsets of a group that has no members from the output of `group export`.
    Import {
        /// Group name.
        name: String,
        /// File to read, or - for standard input.
        #[arg(long, short, default_value = "-")]
        file: PathBuf,
        /// Apply the change instead of showing the plan. On a terminal, this asks for confirmation.
        #[arg(long)]
        execute: bool,
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
}

async fn delete(client: &Client, name: &str, confirm: Confirm) -> Result<(), CliError> {
    let groups = client.groups();
    if confirm.is_needed() {
        let lookup_failed = |e| connect::lookup_failed(&e, "manage:group");
        let question = match groups.config(name).await.map_err(lookup_failed)? {
            Some((config, _)) if retention::is_queue(&config) => {
                format!(
                    "group {name} is a queue; this deletes it, and the record of which messages were acknowledged"
                )
            }
            Some(_) => format!("this deletes group {name} with its settings and committed offsets"),
            None => {
                let offsets =
                    groups.describe(name).await.map_err(lookup_failed)?.summary.unwrap_or_default().offsets;
                format!("this deletes group {name} and its {offsets} committed offsets")
            }
        };
        confirm.ask(question).await?;
    }
    Ok(groups.delete(name).await?)
}

/// Runs it.
pub fn run(global: &Global, command: GroupCommand) -> Result<(), CliError> {
    // Before anything is connected: a file that cannot be read is wrong usage.
    let input = match &command {
        GroupCommand::Import { file, .. } => Some(offsets::read(file)?),
        _ => None,
    };
    connect::run(global, |client| async move {
        let groups = client.groups();
        match command {
            GroupCommand::List(args) => match args.view() {
                View::Plain(form) => show::list(&client, form).await,
                View::Statistics(statistics) => Box::pin(statistics.print(&client)).await,
            },
            GroupCommand::Describe { name, output } => show::describe(&client, &name, output).await,
            GroupCommand::Alter { name, offsets_retention } => {
                retention::alter(&groups, &name, offsets_retention).await
            }
            GroupCommand::Reset {
                name,
                topics,
                partitions,
                to,
                shift_by,
                rewind_only,
                allow_skip,
                execute,
                confirm,
                output,
            } => {
                let to = match to {
                    Some(to) => to,
                    None => shift::plan(&client, &name, &topics, &partitions, shift_by.unwrap_or(0)).await?,
                };
                let is_time = matches!(to, ResetTo::Timestamp(_));
                let rewind_only =
                    rewind_only || (is_time && !allow_skip && !reset::is_new(&client, &name).await);
                reset::run(
                    &client,
                    &name,
                    &topics,
                    &partitions,
                    &to,
                    Options { rewind_only, execute, confirm, output },
                )
                .await
            }
            GroupCommand::Pause { name } => pause::set(&groups, &name, true).await,
            GroupCommand::Resume { name } => pause::set(&groups, &name, false).await,
            GroupCommand::LiftMarks { name } => marks::lift(&groups, &name).await,
            GroupCommand::DeadLetter(args) => Box::pin(failing::give_up(&client, args)).await,
            GroupCommand::Delete { name, confirm } => delete(&client, &name, confirm).await,
            GroupCommand::DeleteOffsets { name, topics, confirm, output } => {
                reset::run(
                    &client,
                    &name,
                    &topics,
                    &[],
                    &ResetTo::Remove,
                    Options { rewind_only: false, execute: true, confirm, output },
                )
                .await
            }
            GroupCommand::Export { name } => offsets::export(&client, &name).await,
            GroupCommand::Import { name, execute, confirm, output, .. } => {
                let to = offsets::parse(&input.unwrap_or_default())?;
                reset::run(
                    &client,
                    &name,
                    &[],
                    &[],
                    &to,
                    Options { rewind_only: false, execute, confirm, output },
                )
                .await
            }
        }
    })
}
