//! `tidemill admin rebuild`: the part of a restore that takes the ledgers back from the bookies.

use clap::Subcommand;
use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    global::Global,
    output, progress,
    table::{self, OutputArgs},
};
use tidemill_meta_client::MetaClient;
use tidemill_types::{
    ErrorCode,
    rebuild::{
        Finding, MissingBookie, NO_BOOKIE_DATA, RebuildCommand, RebuildReport, RebuildStatus, Returned,
        ReturnedKind, describe_bookies,
    },
    text::escape,
};

use crate::{
    confirm::Sure,
    quorum::{FindQuorum, applied, failed},
};

/// What only a backup can bring back.
pub(crate) const LOST_WITHOUT_BACKUP: &str = "without a backup, these are gone: users and their credentials, schemas, exchanges \
    and bindings, policies, virtual hosts, tenants, mirrors, the definitions of queues, the settings of topics, \
    and topics that were never written";
/// What the bookies cannot bring back if the backup lacks it.
const LOST_AFTER_BACKUP: &str = "of what was created after it, these are gone: users, schemas, exchanges and other settings, the \
    definitions of queues, and topics that were never written";
const CONTINUING_LOSES: &str = "records that only they hold are lost. The last records of the topics at risk are held back too, \
    even if running bookies have them, because only the missing ones could show that they were acknowledged";
const ERASURES_UNDONE: &str = "deletions, truncations and purges after the backup may have been undone, because only the lost \
    quorum recorded them; repeat those that you made";
const STATUS: &str = "read the state of the rebuild";
const CONTINUE: &str = "continue the rebuild";

/// Below `tidemill admin rebuild`.
#[derive(Debug, Subcommand)]
pub enum RebuildSubcommand {
    /// Show which bookies the rebuild is waiting for, or what it has found, what is missing, and what may have returned from a deletion.
    Status {
        /// The quorum.
        #[command(flatten)]
        quorum: FindQuorum,
        /// The format.
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Continue without the bookies that the rebuild is waiting for. It first shows what this may lose.
    Continue {
        /// The quorum.
        #[command(flatten)]
        quorum: FindQuorum,
        /// Confirmation.
        #[command(flatten)]
        sure: Sure,
    },
}

pub(crate) fn run(global: &Global, command: RebuildSubcommand) -> Result<(), CliError> {
    match command {
        RebuildSubcommand::Status { quorum, output } => quorum.run(global, STATUS, async |quorum| {
            let status = quorum.rebuild_status().await.map_err(failed(STATUS))?;
            let is_complete = status.record.is_some() && !status.is_rebuilding();
            let returned =
                if is_complete { quorum.returned().await.map_err(failed(STATUS))? } else { Vec::new() };
            let lines = describe(&status, &returned, usize::MAX);
            let text: String = lines.iter().map(|line| format!("{}\n", escape(line))).collect();
            table::object(output.output, state(&status), &text, &json_of(&status, &returned))
        }),
        RebuildSubcommand::Continue { quorum, sure } => {
            quorum.run(global, CONTINUE, async |quorum| continue_without(quorum, sure).await)
        }
    }
}

async fn continue_without(quorum: &MetaClient, sure: Sure) -> Result<(), CliError> {
    let status = quorum.rebuild_status().await.map_err(failed(CONTINUE))?;
    if status.finds_no_data() {
        return Err(CliError::new(CONTINUE, NO_BOOKIE_DATA, ErrorCode::WrongState));
    }
    let Some((missing, record)) = status.describe_missing().zip(status.record.as_ref()) else {
        return Err(CliError::new(CONTINUE, "no rebuild is waiting for a bookie", ErrorCode::WrongState)
            .help("`tidemill admin rebuild status` shows its state"));
    };
    output::warn(record.progress.at_risk.iter().cloned());
    sure.ask(&format!("this continues without {missing}: {CONTINUING_LOSES}"))?;
    // Only the bookies that were shown, even if more are missing by now.
    applied(CONTINUE, quorum.rebuild(RebuildCommand::ContinueWithout(record.progress.waiver())).await)?;
    output::print(&format!("the rebuild continues without {}\n", escape(&missing)))
}

fn state(status: &RebuildStatus) -> &'static str {
    match &status.record {
        None => "none",
        Some(record) if record.report.is_some() => "complete",
        Some(record) if record.progress.is_waiting() => "waiting",
        Some(_) => "running",
    }
}

/// The lines of `tidemill admin rebuild status`. They name at most `max_named` of `returned`.
#[must_use]
pub fn describe(status: &RebuildStatus, returned: &[Returned], max_named: usize) -> Vec<String> {
    let mut lines = Vec::new();
    match &status.record {
        None => lines.push("the metadata has never been rebuilt".to_owned()),
        Some(record) => {
            let progress = &record.progress;
            if let Some(report) = &record.report {
                lines.extend(describe_report(report));
                lines.push(tidemill_types::restore::PROTECTION_IS_OLD.to_owned());
                lines.push(ERASURES_UNDONE.to_owned());
                lines.extend(returned.iter().take(max_named).map(describe_returned));
                if returned.len() > max_named {
                    let more = returned.len() - max_named;
                    lines.push(format!("  and {more} more, which `tidemill admin rebuild status` lists"));
                }
            } else if status.finds_no_data() {
                lines.push(NO_BOOKIE_DATA.to_owned());
                lines
                    .extend(status.describe_missing().map(|all| format!("the rebuild is waiting for {all}")));
            } else if let Some(missing) = status.describe_missing() {
                lines.push(format!(
                    "the rebuild is waiting for {missing}; bookies that have joined: {}",
                    progress.joined
                ));
                lines.push(
                    "start them with their old disks, or run `tidemill admin rebuild continue`, which risks this:"
                        .to_owned(),
                );
                lines.extend(progress.at_risk.iter().map(|risk| format!("  {risk}")));
            } else if progress.broker.is_empty() {
                lines.push("the rebuild is waiting for a broker to start".to_owned());
            } else {
                lines.push(format!("the rebuild is running on {}: {}", progress.broker, progress.activity));
            }
            lines.push(match record.backup_ms {
                Some(ms) => format!("the backup is of {}; {LOST_AFTER_BACKUP}", progress::time(ms)),
                None => LOST_WITHOUT_BACKUP.to_owned(),
            });
        }
    }
    let orphans = status.describe_orphans();
    lines.extend(orphans.map(|all| format!("the bookies hold {all}; see `tidemill admin orphan list`")));
    lines
}

fn describe_report(report: &RebuildReport) -> Vec<String> {
    let mut lines = vec![format!(
        "the rebuild is complete since {}; ledgers taken back from the bookies: {} ({})",
        progress::time(report.finished_ms),
        report.ledgers,
        progress::bytes(report.bytes)
    )];
    if !report.without.is_empty() || report.without_unnamed > 0 {
        lines.push(format!(
            "it continued without {}",
            describe_bookies(&report.without, report.without_unnamed)
        ));
    }
    for Finding { kind, topic, partition, text } in &report.findings {
        let partition = partition.map(|index| format!("/{index}")).unwrap_or_default();
        lines.push(format!("  {}: {topic}{partition}: {text}", kind.as_str()));
    }
    if report.omitted > 0 {
        lines.push(format!("  and {} more", report.omitted));
    }
    lines.push("take a new backup, because only the quorum stores this result".to_owned());
    lines
}

fn describe_returned(returned: &Returned) -> String {
    let (name, deleted) = (&returned.name, progress::time(returned.deleted_after_ms));
    let (noun, first, second) = match returned.kind {
        ReturnedKind::Topic => ("topic", "deleted", "truncated"),
        ReturnedKind::DeletedTopic => ("deleted topic", "purged", "truncated"),
        ReturnedKind::Queue => ("queue", "deleted", "purged"),
    };
    let records = returned.truncated_after_ms.map(|ms| format!(", or {second} after {}", progress::time(ms)));
    format!(
        "  {noun} {name} may have returned, if it was {first} after {deleted}{}",
        records.unwrap_or_default()
    )
}

fn json_of(status: &RebuildStatus, returned: &[Returned]) -> Value {
    let entry = |r: &Returned| {
        json!({
            "kind": r.kind.as_str(),
            "name": r.name,
            "deletedAfterMs": r.deleted_after_ms,
            "truncatedAfterMs": r.truncated_after_ms,
        })
    };
    let bookies = |all: &[MissingBookie]| -> Vec<Value> {
        all.iter().map(|bookie| json!({ "id": bookie.id.to_string(), "name": bookie.name })).collect()
    };
    let finding = |f: &Finding| json!({ "kind": f.kind.as_str(), "topic": f.topic.as_str(), "partition": f.partition, "message": f.text });
    let report = |report: &RebuildReport| {
        json!({
            "finishedMs": report.finished_ms,
            "ledgers": report.ledgers,
            "bytes": report.bytes,
            "withoutBookies": bookies(&report.without),
            "withoutUnnamedBookies": report.without_unnamed,
            "findings": report.findings.iter().map(finding).collect::<Vec<_>>(),
            "omittedFindings": report.omitted,
            "mayHaveReturned": returned.iter().map(entry).collect::<Vec<_>>(),
        })
    };
    let record = status.record.as_ref();
    let running = record.filter(|_| status.is_rebuilding());
    let progress = running.map(|record| record.progress.clone()).unwrap_or_default();
    json!({
        "state": state(status),
        "backupMs": record.and_then(|record| record.backup_ms),
        "broker": progress.broker,
        "activity": progress.activity,
        "missingBookies": bookies(&progress.missing),
        "unnamedBookies": progress.unnamed,
        "atRisk": progress.at_risk,
        "noBookieHasData": status.finds_no_data(),
        "report": record.and_then(|record| record.report.as_ref()).map(report),
        "orphans": status.orphans,
        "orphanBytes": status.orphan_bytes,
    })
}
