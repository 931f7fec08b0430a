//! `topic truncate` and `topic delete`. On a terminal, both show what will be deleted and ask first.

use std::time::{Duration, Instant};

use serde_json::json;
use tidemill_cli_common::{
    error::CliError,
    from::now_ms,
    output,
    partitions::{offsets, partition, partitions},
    progress::{count, time},
    table::{self, Output, Row},
};
use tidemill_client::{At, Client, ErrorCode, Isolation, Start, TopicPartition, v1};

use super::{deletion, state};
use crate::confirm::{Confirm, ask_async};

/// A time this far in the future is more likely a typo than a request to delete everything.
const FAR_FUTURE_MS: i64 = 366 * 86_400_000;
/// How long `delete` waits for the record count. An unavailable topic must still be deletable.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long `truncate` waits for open transactions, and how often it checks them.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(5);
const TRANSACTION_POLL: Duration = Duration::from_millis(100);
/// Partitions listed before the question.
const LISTED: usize = 20;

pub(super) async fn delete(
    client: &Client,
    name: &str,
    purge_after: Option<Duration>,
    confirm: Confirm,
) -> Result<(), CliError> {
    if let Some(purge_after) = purge_after {
        return delete_restorably(client, name, purge_after, confirm).await;
    }
    if confirm.is_needed() {
        let contents = match tokio::time::timeout(COUNT_TIMEOUT, contents(client, name)).await {
            Ok(Ok(contents)) => contents,
            Ok(Err(e)) => {
                // A deleted topic that still has its records cannot be counted either.
                if e.code == ErrorCode::UnknownTopic.wire()
                    && matches!(state::find(client, name).await, Ok(None))
                {
                    return Err(CliError { what: format!("delete topic {name}"), ..e });
                }
                format!("all its records (they cannot be counted: {})", e.why)
            }
            Err(_) => "all its records (counting them timed out)".to_owned(),
        };
        let queues = state::affected_queues(client, name).await;
        confirm.ask(format!("this permanently deletes topic {name} with {contents}{queues}")).await?;
    }
    Ok(client.admin().delete_topic(name).await?)
}

async fn delete_restorably(
    client: &Client,
    name: &str,
    purge_after: Duration,
    confirm: Confirm,
) -> Result<(), CliError> {
    let error = |why: String, code: ErrorCode| {
        let error = CliError::new(format!("delete topic {name}"), why, code);
        match tidemill_cli_common::connect::help(code) {
            Some(help) => error.help(help),
            None => error,
        }
    };
    let topic = state::find(client, name).await?.filter(|topic| topic.tombstone.is_none());
    let topic = topic.ok_or_else(|| error("the topic does not exist".to_owned(), ErrorCode::UnknownTopic))?;
    if let Some(claim) = &topic.claim {
        return Err(error(format!("it is claimed by {}", claim.owner), ErrorCode::TopicClaimed));
    }
    let purge_after_ms = i64::try_from(purge_after.as_millis()).unwrap_or(i64::MAX);
    let deletion = v1::TopicDeletion {
        name: name.to_owned(),
        claim_uid: String::new(),
        purge_after_ms,
        policy: v1::DeletePolicy::Tombstone.into(),
        protect_queue: Some(true),
    };
    if confirm.is_needed() {
        deletion::confirm(client, &deletion).await?;
    }
    let result = deletion::request(client, &deletion, false).await?;
    if result.done() == v1::DeletionDone::NotHolder {
        return Err(error("an object has just claimed it".to_owned(), ErrorCode::TopicClaimed));
    }
    if let Some(tombstone) = result.topic.and_then(|topic| topic.tombstone) {
        output::note(&format!(
            "note: its records are kept until {}; to restore them, apply the output of `tidemill get topic {name} -o yaml` without its status",
            time(tombstone.purge_at_ms)
        ));
    }
    Ok(())
}

async fn contents(client: &Client, name: &str) -> Result<String, CliError> {
    let (all, client) = (partitions(client, name).await?, &client.with_isolation(Isolation::ReadUncommitted));
    let (starts, ends) =
        (known_offsets(client, &all, At::Earliest).await?, known_offsets(client, &all, At::Latest).await?);
    Ok(format!("{} partitions and up to {} records", all.len(), count(records(&starts, &ends))))
}

pub(super) async fn truncate(
    client: &Client,
    name: &str,
    before: Start,
    chosen: Vec<u32>,
    confirm: Confirm,
    form: Output,
) -> Result<(), CliError> {
    match before {
        Start::Offset(_) if chosen.is_empty() => {
            return Err(CliError::usage("--before OFFSET", "an offset applies to a single partition")
                .help("choose one with --partition, or give a time or latest"));
        }
        Start::Timestamp(ms) if !confirm.is_given() && ms > now_ms().saturating_add(FAR_FUTURE_MS) => {
            return Err(CliError::usage("--before", "the time is more than a year in the future")
                .help("use --before latest to delete all records, or add --yes if the time is right"));
        }
        _ => {}
    }
    let selected = select(name, partitions(client, name).await?, &chosen)?;
    let cuts = cuts(&client.with_isolation(Isolation::ReadUncommitted), &selected, before).await?;
    wait_for_transactions(client, name, &selected, &cuts).await?;
    if confirm.is_needed() {
        preview(client, name, &selected, &cuts).await?;
    }
    let mut rows = Vec::new();
    for (&TopicPartition { partition, .. }, cut) in selected.iter().zip(cuts) {
        let done = client.admin().delete_records(name, partition, Some(cut)).await?;
        rows.push(Row {
            name: format!("{name}/{partition}"),
            columns: vec![partition.to_string(), done.log_start.to_string(), done.high_watermark.to_string()],
            wide: Vec::new(),
            json: json!({
                "topic": name, "partition": partition, "logStart": done.log_start, "highWatermark": done.high_watermark,
            }),
        });
    }
    table::print(form, &["PARTITION", "LOG START", "HIGH WATERMARK"], &[], rows)
}

/// The chosen partitions, or all. One that does not exist fails the command before anything is deleted.
fn select(name: &str, all: Vec<TopicPartition>, chosen: &[u32]) -> Result<Vec<TopicPartition>, CliError> {
    if chosen.is_empty() {
        return Ok(all);
    }
    chosen.iter().map(|index| partition(name, &all, *index)).collect()
}

/// The first offset that each partition keeps. The ends are read first, so records that arrive later always survive.
async fn cuts(client: &Client, selected: &[TopicPartition], before: Start) -> Result<Vec<i64>, CliError> {
    let ends = known_offsets(client, selected, At::Latest).await?;
    match before {
        Start::Earliest => Ok(vec![0; ends.len()]),
        Start::Latest => Ok(ends),
        Start::Offset(offset) => match selected.iter().zip(&ends).find(|(_, end)| offset > **end) {
            None => Ok(vec![offset; ends.len()]),
            Some((partition, end)) => {
                let why = format!("partition {partition} ends at offset {end}");
                Err(CliError::new(format!("invalid offset {offset}"), why, ErrorCode::OffsetOutOfRange)
                    .help("use --before latest to delete all records; a Unix time needs a leading @"))
            }
        },
        Start::Timestamp(ms) => {
            let found = offsets(client, selected, At::Timestamp(ms)).await?;
            Ok(found.into_iter().zip(ends).map(|(first, end)| first.unwrap_or(end)).collect())
        }
    }
}

/// A partition cannot be truncated beyond the first record of an open transaction. This fails before any partition has changed.
async fn wait_for_transactions(
    client: &Client,
    name: &str,
    selected: &[TopicPartition],
    cuts: &[i64],
) -> Result<(), CliError> {
    let (client, start) = (client.with_isolation(Isolation::ReadCommitted), Instant::now());
    loop {
        let stable = known_offsets(&client, selected, At::Latest).await?;
        let held = selected.iter().zip(stable).zip(cuts).find(|((_, stable), cut)| stable < *cut);
        let Some(((partition, stable), _)) = held else { return Ok(()) };
        if start.elapsed() >= TRANSACTION_TIMEOUT {
            let why = format!(
                "a transaction is open in {partition} from offset {stable} on, so nothing was deleted"
            );
            return Err(CliError::new(format!("truncate topic {name}"), why, ErrorCode::WrongState)
                .help("retry when it has ended, or find it with `tidemill transaction list` and abort it"));
        }
        tokio::time::sleep(TRANSACTION_POLL).await;
    }
}

async fn preview(
    client: &Client,
    name: &str,
    selected: &[TopicPartition],
    cuts: &[i64],
) -> Result<(), CliError> {
    let starts = known_offsets(client, selected, At::Earliest).await?;
    let affected: Vec<_> =
        selected.iter().zip(starts.iter().zip(cuts)).filter(|(_, (start, cut))| start < cut).collect();
    if affected.is_empty() {
        return Ok(());
    }
    for (partition, (start, cut)) in affected.iter().take(LISTED) {
        output::note(&format!("{partition}: offsets {start} to {}", *cut - 1));
    }
    if affected.len() > LISTED {
        output::note(&format!("and {} more partitions", affected.len() - LISTED));
    }
    let queues = state::affected_queues(client, name).await;
    ask_async(format!(
        "this permanently deletes up to {} records of topic {name}{queues}",
        count(records(&starts, cuts))
    ))
    .await
}

async fn known_offsets(client: &Client, selected: &[TopicPartition], at: At) -> Result<Vec<i64>, CliError> {
    Ok(offsets(client, selected, at).await?.into_iter().map(Option::unwrap_or_default).collect())
}

/// An upper bound, because compaction leaves gaps between offsets.
fn records(starts: &[i64], ends: &[i64]) -> u64 {
    starts.iter().zip(ends).map(|(start, end)| u64::try_from(end - start).unwrap_or(0)).sum()
}
