//! `tidemill admin`: recovery, backups and upgrades.

use clap::Subcommand;
use tidemill_cli_common::{connect, error::CliError, global::Global, output, progress::time};
use tidemill_client::v1;
use tidemill_types::ErrorCode;

use crate::{
    bookie_drain,
    confirm::{Confirm, Sure},
    feature_level::{self, FeatureLevelCommand},
};

/// Below `tidemill admin`.
#[derive(Debug, Subcommand)]
pub enum AdminCommand {
    /// Declare a bookie lost, or retire it.
    #[command(subcommand)]
    Bookie(BookieCommand),
    /// Inspect the ledgers that store a partition's records, or force-close one that cannot be recovered.
    #[command(subcommand)]
    Ledger(LedgerCommand),
    /// Enable the features of a new version, the last step of an upgrade.
    #[command(subcommand)]
    FeatureLevel(FeatureLevelCommand),
    /// Back up or restore the metadata quorum, or change its members.
    #[command(subcommand)]
    Metadata(crate::metadata::MetadataCommand),
    /// Follow the rebuild of a restored quorum from the bookies, or let it continue without some of them.
    #[command(subcommand)]
    Rebuild(crate::rebuild::RebuildSubcommand),
    /// List, adopt or discard the ledgers that a restore could not assign to a partition.
    #[command(subcommand)]
    Orphan(crate::orphan::OrphanCommand),
    /// List or release the holds that keep restored settings from deleting anything.
    #[command(subcommand)]
    Hold(crate::hold::HoldCommand),
    /// Make the cluster forget a bucket that its brokers no longer use. Fails while records are stored in it.
    ForgetBucket {
        /// Confirmation.
        #[command(flatten)]
        confirm: Confirm,
    },
    /// Lower the cluster's stored time to what its clocks show, so that retention continues after they were wrongly ahead.
    LowerTime {
        /// Confirmation.
        #[command(flatten)]
        sure: Sure,
    },
}

/// Below `tidemill admin bookie`.
#[derive(Debug, Subcommand)]
pub enum BookieCommand {
    /// Declare a stopped bookie permanently lost, so that its data is re-replicated from the others.
    Lost {
        /// UUID of the bookie, as shown by `tidemill cluster members -o wide`.
        uuid: String,
        /// Confirmation.
        #[command(flatten)]
        sure: Sure,
    },
    /// Permanently retire a drained or lost bookie, after which its volume can be deleted. Fails while any ledger
    /// depends on it.
    Retire {
        /// UUID of the bookie, as shown by `tidemill cluster members -o wide`.
        uuid: String,
        /// Confirmation.
        #[command(flatten)]
        sure: Sure,
    },
}

/// Below `tidemill admin ledger`.
#[derive(Debug, Subcommand)]
pub enum LedgerCommand {
    /// The commands that change nothing.
    #[command(flatten)]
    Read(crate::ledger::LedgerCommand),
    /// Close a ledger with lost replicas at its last recoverable entry. Records stored only on the lost bookies are
    /// lost. Without --execute, this only shows what would be lost.
    ForceClose {
        /// Ledger ID.
        id: u64,
        /// Accept that acknowledged records are lost.
        #[arg(long)]
        accept_loss: bool,
        /// Close the ledger instead of showing the plan.
        #[arg(long, requires = "accept_loss")]
        execute: bool,
        /// Confirmation.
        #[command(flatten)]
        sure: Sure,
    },
}

/// Runs it.
pub fn run(global: &Global, command: AdminCommand) -> Result<(), CliError> {
    match command {
        AdminCommand::Bookie(BookieCommand::Lost { uuid, sure }) => {
            sure.ask(&format!("this declares bookie {uuid} lost, and it will serve no more requests"))?;
            connect::run(global, |client| async move {
                let b = client.admin().mark_bookie_lost(&uuid).await?;
                output::print(&format!("bookie {uuid} is lost; {} ledgers need repair\n", b.ledgers))
            })
        }
        AdminCommand::Bookie(BookieCommand::Retire { uuid, sure }) => {
            sure.ask(&format!("this retires bookie {uuid}, and it can never rejoin with this UUID"))?;
            connect::run(global, |client| async move {
                let (retired, b) = client.admin().retire_bookie(&uuid).await?;
                if retired {
                    return output::print(&format!("bookie {uuid} is retired; its volume can be deleted\n"));
                }
                output::print(&bookie_drain::text(&b))?;
                let why = format!("{} ledgers still need it", b.ledgers);
                Err(CliError::new(format!("retire bookie {uuid}"), why, ErrorCode::WrongState)
                    .help("`tidemill cluster status` shows the progress of repairs"))
            })
        }
        AdminCommand::Ledger(LedgerCommand::Read(command)) => crate::ledger::run(global, command),
        AdminCommand::ForgetBucket { confirm } => connect::run(global, |client| async move {
            confirm.ask("this makes the cluster forget its bucket".to_owned()).await?;
            client.admin().forget_bucket().await?;
            output::print("the cluster no longer expects a bucket\n")
        }),
        AdminCommand::LowerTime { sure } => connect::run(global, |client| async move {
            let mut times = client.admin().lower_time(true).await?;
            if times.current_ms < times.previous_ms {
                let (from, to) = (time(times.previous_ms), time(times.current_ms));
                let what = format!(
                    "this lowers the stored time from {from} to {to}; if the real time is later than that, new records will expire early"
                );
                sure.ask_async(&what).await?;
                times = client.admin().lower_time(false).await?;
            }
            output::print(&if times.current_ms < times.previous_ms {
                format!(
                    "lowered the stored time from {} to {}\n",
                    time(times.previous_ms),
                    time(times.current_ms)
                )
            } else {
                "the stored time is not ahead of the clocks\n".to_owned()
            })
        }),
        AdminCommand::Metadata(command) => crate::metadata::run(global, command),
        AdminCommand::Rebuild(command) => crate::rebuild::run(global, command),
        AdminCommand::Hold(command) => crate::hold::run(global, command),
        AdminCommand::Orphan(command) => crate::orphan::run(global, command),
        AdminCommand::FeatureLevel(command) => feature_level::run(global, command),
        AdminCommand::Ledger(LedgerCommand::ForceClose { id, execute, sure, .. }) => {
            if execute {
                sure.ask(&format!(
                    "this closes ledger {id} at its last recoverable entry, and later records are lost permanently"
                ))?;
            }
            connect::run(global, |client| async move {
                let (ledger, lost) = client.admin().force_close_ledger(id, execute).await?;
                output::print(&losses(&ledger, &lost, execute))?;
                if !execute {
                    output::note("this is a plan; add --accept-loss --execute to apply it");
                }
                Ok(())
            })
        }
    }
}

/// What a forced close lost, or would lose.
fn losses(l: &v1::Ledger, lost: &[v1::LostRecords], done: bool) -> String {
    let what = if done { "is closed and has lost" } else { "would lose" };
    let mut out = format!("ledger {} of {}/{} {what}:\n", l.id, l.topic, l.partition);
    for r in lost {
        out += &match r.to {
            Some(to) if to == r.from => format!("  no records, at offset {}\n", r.from),
            Some(to) => format!("  offsets {} to {}\n", r.from, to - 1),
            None => format!("  all records from offset {} on\n", r.from),
        };
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losses_are_told_by_offset() {
        let ledger = v1::Ledger { id: 12, topic: "orders".into(), partition: 3, ..v1::Ledger::default() };
        let lost = [
            v1::LostRecords { from: 5, to: Some(8) },
            v1::LostRecords { from: 9, to: Some(9) },
            v1::LostRecords { from: 20, to: None },
        ];
        assert_eq!(
            losses(&ledger, &lost, false),
            "ledger 12 of orders/3 would lose:\n  offsets 5 to 7\n  no records, at offset 9\n  all records from offset 20 on\n"
        );
    }
}
