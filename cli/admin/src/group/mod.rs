//! `tidemill group`.

mod offsets;
mod reset;
mod retention;
mod show;

use std::path::PathBuf;

use clap::Subcommand;
use tidemill_cli_common::{
    connect::{self, failed},
    error::CliError,
    global::Global,
    table::Output,
};

/// Below `tidemill group`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List consumer groups.
    List {
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Show a group's members, assignments, committed offsets and lag.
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
        /// unlimited for a group that a manifest declared, and otherwise the broker's offsets-retention-ms.
        #[arg(long, value_name = "DURATION", allow_negative_numbers = true, value_parser = retention::parse)]
        offsets_retention: u64,
    },
    /// Reset the committed offsets of a group that has no members. Without --execute, this only shows the plan.
    Reset {
        /// Group name.
        name: String,
        /// Reset this topic. Repeatable. [default: every topic with committed offsets]
        #[arg(long = "topic", value_name = "TOPIC")]
        topics: Vec<String>,
        /// Reset only this partition of the topics. Repeatable. [default: all partitions]
        #[arg(long = "partition", value_name = "N", requires = "topics")]
        partitions: Vec<u32>,
        /// New position: earliest, latest, an offset, or a time such as -1h, 2026-01-31, 2026-01-31T12:00:00Z or
        /// @UNIX_MS.
        #[arg(long, value_name = "POSITION", value_parser = tidemill_cli_common::from::parse_start, allow_hyphen_values = true)]
        to: tidemill_client::Start,
        /// Apply the change instead of showing the plan.
        #[arg(long)]
        execute: bool,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
    /// Delete a group that has no members, including its committed offsets.
    Delete {
        /// Group name.
        name: String,
    },
    /// Delete the committed offsets of some topics from a group that has no members.
    DeleteOffsets {
        /// Group name.
        name: String,
        /// Topic whose offsets are deleted. Repeatable.
        #[arg(long = "topic", value_name = "TOPIC", required = true)]
        topics: Vec<String>,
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
        /// Apply the change instead of showing the plan.
        #[arg(long)]
        execute: bool,
        /// Output format.
        #[arg(long, short, value_enum, default_value = "table")]
        output: Output,
    },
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
            GroupCommand::List { output } => show::list(&client, output).await,
            GroupCommand::Describe { name, output } => show::describe(&client, &name, output).await,
            GroupCommand::Alter { name, offsets_retention } => {
                retention::alter(&groups, &name, offsets_retention).await
            }
            GroupCommand::Reset { name, topics, partitions, to, execute, output } => {
                let to = reset::target(to);
                reset::run(&client, &name, &topics, &partitions, &to, (execute, output)).await
            }
            GroupCommand::Delete { name } => groups.delete(&name).await.map_err(|e| failed(&e)),
            GroupCommand::DeleteOffsets { name, topics, output } => {
                reset::run(&client, &name, &topics, &[], &tidemill_client::ResetTo::Remove, (true, output))
                    .await
            }
            GroupCommand::Export { name } => offsets::export(&client, &name).await,
            GroupCommand::Import { name, execute, output, .. } => {
                let to = offsets::parse(&input.unwrap_or_default())?;
                reset::run(&client, &name, &[], &[], &to, (execute, output)).await
            }
        }
    })
}
