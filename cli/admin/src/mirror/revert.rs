//! `tidemill mirror revert`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tidemill_cli_common::{
    error::CliError,
    output,
    table::{self, Output},
};
use tidemill_client::{Client, ErrorCode, v1};
use tidemill_types::units::parse_duration;

use super::job::Report;
use crate::confirm;

const READY: &str = "Ready";
const ACCESS_STAYS: &str = "warning: a revert copies no users, passwords or ACLs, so any that were changed or revoked here \
                            are still as before at the source; repeat those changes there (`tidemill user list` shows \
                            the users here)";
const UNFINISHED: &str = "repeat the command once nothing is in its way: it continues without duplicates. Until then, do not \
                          use the source. To abandon the revert, run `tidemill topic alter TOPIC --config read.only=false` \
                          for each topic";

/// The arguments of `tidemill mirror revert`.
#[derive(Debug, Args)]
pub struct RevertArgs {
    /// Mirror name.
    name: String,
    /// Topic names, or prefixes that end in *. Without any, all promoted topics of the mirror.
    #[arg(value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Another entry of the brokers' mirror-sources for the same cluster, whose user may write. [default: the mirror's source]
    #[arg(long, value_name = "NAME")]
    source: Option<String>,
    /// Only check, and show what would be done.
    #[arg(long)]
    dry_run: bool,
    /// How long to wait for this cluster's consumers to leave, and for its open transactions to end.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    wait: Duration,
    /// Do not ask for confirmation. It is required without a terminal.
    #[arg(long, short)]
    yes: bool,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
}

impl RevertArgs {
    /// What the user must know after interrupting the command.
    pub(super) fn help_if_interrupted(&self) -> Option<String> {
        (!self.dry_run).then(|| UNFINISHED.to_owned())
    }
}

async fn follow(
    client: &Client,
    request: v1::RevertMirrorRequest,
    shown: &[v1::MirrorToolFinding],
    quiet: bool,
) -> Result<Report, CliError> {
    let help = if request.dry_run { "this run has changed nothing; repeat the command" } else { UNFINISHED };
    let events = client.revert_mirror(request).await?;
    Report::follow(events, shown, quiet).await.map_err(|error| error.help(help))
}

pub(super) async fn run(client: &Client, args: RevertArgs, quiet: bool) -> Result<(), CliError> {
    let RevertArgs { name, topics, source, dry_run, wait, yes, output: form } = args;
    let (what, asks) = (format!("revert mirror {name}"), !yes && !dry_run);
    if asks && !confirm::is_interactive() {
        return Err(CliError::usage(
            what,
            "it writes to the source, and there is no terminal to confirm that",
        )
        .help("check with --dry-run, then pass --yes"));
    }
    let (source, wait_ms) = (source.unwrap_or_default(), u32::try_from(wait.as_millis()).unwrap_or(u32::MAX));
    let request =
        v1::RevertMirrorRequest { name: name.clone(), topics, source, dry_run: dry_run || asks, wait_ms };
    let mut report = follow(client, request.clone(), &[], quiet).await?;
    if report.outcome == "Reverted" || (report.outcome == READY && (asks || !quiet)) {
        output::note(ACCESS_STAYS);
    }
    if asks && report.outcome == READY {
        topics_table(&report).lines().for_each(output::note);
        let consequence = "this makes these topics read-only, and writes their records and the groups' positions to the source";
        confirm::ask_async(format!("{consequence} ({})", report.totals())).await?;
        report =
            follow(client, v1::RevertMirrorRequest { dry_run: false, ..request }, &report.findings, quiet)
                .await?;
    }
    let text = if report.topics.is_empty() {
        String::new()
    } else {
        topics_table(&report) + &report.offsets_table()
    };
    table::object(
        form,
        &name,
        &text,
        &report.json(|topic| json!({"name": topic.name, "records": topic.records})),
    )?;
    output::note(match report.outcome.as_str() {
        READY | "AlreadyReverted" if quiet => return Ok(()),
        READY => "the revert can start; nothing was changed",
        "Reverted" => {
            "reverted; offsets since the promotion can differ at the source, so delete Kafka Streams' state \
             directories and any offsets stored elsewhere before you start the applications there"
        }
        "AlreadyReverted" => "nothing is left to revert",
        _ => {
            let error =
                CliError::new(what, "it is refused, and this run has changed nothing", ErrorCode::WrongState);
            return Err(error
                .list(&report.errors())
                .help("fix these causes and repeat the command, or name other topics; read.only=false on a topic abandons its earlier revert"));
        }
    });
    Ok(())
}

fn topics_table(report: &Report) -> String {
    let rows = report.topics.iter().map(|topic| vec![topic.name.clone(), topic.records.to_string()]);
    table::columns(&["TOPIC", "RECORDS"], rows.collect())
}
