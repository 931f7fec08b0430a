//! `group reset`, and the second half of `group import`.

use serde_json::json;
use tidemill_cli_common::{
    connect::failed,
    error::CliError,
    from, output,
    table::{self, Output, Row},
};
use tidemill_client::{Client, ClientError, ErrorCode, ResetTo, Start, v1};

use super::retention;
use crate::confirm::Confirm;

/// Partitions listed before the question.
const LISTED: usize = 20;

/// The flags of a reset.
#[derive(Clone, Copy)]
pub(super) struct Options {
    pub(super) rewind_only: bool,
    pub(super) execute: bool,
    pub(super) confirm: Confirm,
    pub(super) output: Output,
}

/// What the changes skip, in words, unless that is nothing.
fn skips(changes: &[v1::OffsetChange]) -> Option<String> {
    let records: u64 = changes.iter().map(v1::OffsetChange::skipped).sum();
    let partitions = changes.iter().filter(|change| change.skipped() > 0).count();
    let plural = |is_one: bool| if is_one { "" } else { "s" };
    (records > 0).then(|| {
        let (r, p) = (plural(records == 1), plural(partitions == 1));
        format!("skips {records} record{r} that the group has not processed, in {partitions} partition{p}")
    })
}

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
    options: Options,
) -> Result<(), CliError> {
    match Box::pin(change(client, name, topics, partitions, to, options)).await {
        Ok(()) => Ok(()),
        Err(error) => Err(explain(client, name, error).await),
    }
}

/// Whether the group is known not to exist, so that it has no position to lose. The reset itself reports any other failure.
pub(super) async fn is_new(client: &Client, name: &str) -> bool {
    client.groups().describe(name).await.is_err_and(|error| error.code == Some(ErrorCode::UnknownGroup))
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
    Options { rewind_only, execute, confirm, output: form }: Options,
) -> Result<(), CliError> {
    let groups = client.groups();
    let failure = |e: ClientError| match (e.code, topics, to) {
        (_, _, ResetTo::Exact(_)) => failed(&e),
        (Some(ErrorCode::InvalidArgument), [], _) => failed(&e).help("name the topics to reset with --topic"),
        _ => failed(&e),
    };
    let reset = async |execute: bool| {
        let response = if rewind_only {
            groups.rewind(name, topics, partitions, to, execute)
        } else {
            groups.reset(name, topics, partitions, to, execute)
        };
        response.await.map_err(failure)
    };
    let known = |n: i64| if n < 0 { "-".to_owned() } else { n.to_string() };
    if execute && confirm.is_needed() {
        let mut lost = reset(false).await?.changes;
        lost.retain(|change| (change.from >= 0 && change.from != change.to) || change.skipped() > 0);
        // The list may be cut, so the partitions that skip most come first.
        lost.sort_by_key(|change| std::cmp::Reverse(change.skipped()));
        for c in lost.iter().take(LISTED) {
            output::note(&format!("{}/{}: {} -> {}", c.topic, c.partition, known(c.from), known(c.to)));
        }
        if !lost.is_empty() {
            let verb = if matches!(to, ResetTo::Remove) { "deletes" } else { "replaces" };
            let replaced = lost.iter().filter(|change| change.from >= 0).count();
            let replaces =
                (replaced > 0).then(|| format!("{verb} {replaced} committed offsets of group {name}"));
            let effects: Vec<String> = replaces.into_iter().chain(skips(&lost)).collect();
            confirm.ask(format!("this {}", effects.join(", and "))).await?;
        }
    }
    // The plan of a rewind does not tell a partition that stays behind from one that is at the time already.
    let avoided = match to {
        ResetTo::Timestamp(_) if rewind_only => {
            skips(&groups.reset(name, topics, partitions, to, false).await.map_err(failure)?.changes)
        }
        _ => None,
    };
    let done = reset(execute).await?;
    let or_null = |n: i64| (n >= 0).then_some(n);
    let rows = done
        .changes
        .iter()
        .map(|c| Row {
            name: format!("{}/{}", c.topic, c.partition),
            columns: vec![
                c.topic.clone(),
                c.partition.to_string(),
                known(c.from),
                known(c.to),
                c.skipped().to_string(),
            ],
            wide: Vec::new(),
            json: json!({
                "topic": c.topic, "partition": c.partition, "from": or_null(c.from), "to": or_null(c.to),
                "executed": done.executed, "skipped": c.skipped(),
            }),
        })
        .collect();
    table::print(form, &["TOPIC", "PARTITION", "FROM", "TO", "SKIPPED"], &[], rows)?;
    output::warn(skips(&done.changes).map(|skips| format!("this {skips}")));
    output::warn(avoided.map(|skips| {
        format!("partitions that have not reached that time stay where they are; --allow-skip moves them, which {skips}")
    }));
    if let ResetTo::Offset(offset) = to
        && !rewind_only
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
