//! `group reset`, and the second half of `group import`.

use serde_json::json;
use tidemill_cli_common::{
    connect::failed,
    error::CliError,
    from, output,
    table::{self, Output, Row},
};
use tidemill_client::{Client, ErrorCode, ResetTo, Start};

use super::retention;
use crate::confirm::Confirm;

/// Partitions listed before the question.
const LISTED: usize = 20;

/// Parses `--to`. A number with a sign looks like a distance, and as an offset it would rewind the group.
pub(super) fn parse_target(text: &str) -> Result<ResetTo, String> {
    let text = text.trim();
    if text.starts_with(['+', '-']) && text.parse::<i64>().is_ok() {
        return Err(format!(
            "an offset has no sign; use --shift-by {text} to move by a count, or a unit for a time, such as -1h"
        ));
    }
    Ok(match from::parse(text)? {
        Start::Earliest => ResetTo::Earliest,
        Start::Latest => ResetTo::Latest,
        Start::Offset(n) => ResetTo::Offset(n),
        Start::Timestamp(ms) => ResetTo::Timestamp(ms),
    })
}

pub(super) async fn run(
    client: &Client,
    name: &str,
    topics: &[String],
    partitions: &[u32],
    to: &ResetTo,
    options: (bool, Confirm, Output),
) -> Result<(), CliError> {
    match Box::pin(change(client, name, topics, partitions, to, options)).await {
        Ok(()) => Ok(()),
        Err(error) => Err(explain(client, name, error).await),
    }
}

/// Rewords the error of a reset if the group is a queue.
pub(super) async fn explain(client: &Client, name: &str, mut error: CliError) -> CliError {
    if error.code == ErrorCode::UnknownGroup.wire() || error.code == ErrorCode::Unsupported.wire() {
        // If this lookup fails too, the first error is reported as it is.
        let stored = client.groups().config(name).await.ok().flatten();
        if stored.is_some_and(|(config, _)| retention::is_queue(&config)) {
            error.why = "it is a queue, which has no committed offsets".to_owned();
            error = error.help(format!(
                "`tidemill queue purge {name}` removes its messages, `tidemill queue create NAME --topic TOPIC --from POSITION` reads a topic again"
            ));
        }
    }
    error
}

async fn change(
    client: &Client,
    name: &str,
    topics: &[String],
    partitions: &[u32],
    to: &ResetTo,
    (execute, confirm, form): (bool, Confirm, Output),
) -> Result<(), CliError> {
    let groups = client.groups();
    let reset = async |execute: bool| {
        groups.reset(name, topics, partitions, to, execute).await.map_err(|e| match (e.code, topics, to) {
            (_, _, ResetTo::Exact(_)) => failed(&e),
            (Some(ErrorCode::InvalidArgument), [], _) => {
                failed(&e).help("name the topics to reset with --topic")
            }
            _ => failed(&e),
        })
    };
    let known = |n: i64| if n < 0 { "-".to_owned() } else { n.to_string() };
    if execute && confirm.is_needed() {
        let mut lost = reset(false).await?.changes;
        lost.retain(|change| change.from >= 0 && change.from != change.to);
        for c in lost.iter().take(LISTED) {
            output::note(&format!("{}/{}: {} -> {}", c.topic, c.partition, c.from, known(c.to)));
        }
        if !lost.is_empty() {
            let verb = if matches!(to, ResetTo::Remove) { "deletes" } else { "replaces" };
            confirm.ask(format!("this {verb} {} committed offsets of group {name}", lost.len())).await?;
        }
    }
    let done = reset(execute).await?;
    let or_null = |n: i64| (n >= 0).then_some(n);
    let rows = done
        .changes
        .iter()
        .map(|c| Row {
            name: format!("{}/{}", c.topic, c.partition),
            columns: vec![c.topic.clone(), c.partition.to_string(), known(c.from), known(c.to)],
            wide: Vec::new(),
            json: json!({
                "topic": c.topic, "partition": c.partition, "from": or_null(c.from), "to": or_null(c.to),
                "executed": done.executed,
            }),
        })
        .collect();
    table::print(form, &["TOPIC", "PARTITION", "FROM", "TO"], &[], rows)?;
    if let ResetTo::Offset(offset) = to
        && !done.changes.is_empty()
        && done.changes.iter().all(|change| change.to < *offset)
    {
        output::note(&from::past_the_end(*offset));
    }
    if !done.executed {
        output::note("this is a plan; add --execute to apply it");
    }
    Ok(())
}
