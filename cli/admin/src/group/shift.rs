//! `group reset --shift-by`.
//!
//! A shift is turned into exact offsets before it is applied, so that a retried request cannot move the group twice.

use std::slice;

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_cli_common::{error::CliError, output};
use tidemill_client::{Client, ErrorCode, ResetTo, TopicPartition, v1};

use super::reset;

/// Partitions that are planned at the same time.
const CONCURRENCY: usize = 16;

/// The committed offsets of the selected partitions, moved by `count` and clamped to each partition's range.
pub(super) async fn plan(
    client: &Client,
    name: &str,
    topics: &[String],
    partitions: &[u32],
    count: i64,
) -> Result<ResetTo, CliError> {
    // Every dry run reports the selected partitions and their committed offsets.
    let current = match client.groups().reset(name, topics, partitions, &ResetTo::Earliest, false).await {
        Ok(plan) => plan.changes,
        Err(e) => return Err(reset::explain(client, name, e.into()).await),
    };
    if let Some(missing) = current.iter().find(|change| change.from < 0) {
        let why = format!("{}/{} has no committed offset", missing.topic, missing.partition);
        return Err(CliError::new(format!("shift group {name}"), why, ErrorCode::WrongState)
            .help("select other partitions with --topic and --partition, or set an offset with --to"));
    }
    let planned = stream::iter(current).map(|change| Box::pin(shifted(client, name, change, count)));
    let planned: Vec<v1::OffsetChange> = planned.buffered(CONCURRENCY).try_concat().await?;
    let (total, clamped) = (planned.len(), planned.iter().filter(|c| c.to - c.from != count).count());
    output::warn((clamped > 0).then(|| {
        format!("the shift stops at the start or end of the partition for {clamped} of {total} offsets")
    }));
    let exact = |c: v1::OffsetChange| {
        (TopicPartition { topic: c.topic.into(), partition: c.partition }, c.to, String::new())
    };
    Ok(ResetTo::Exact(planned.into_iter().map(exact).collect()))
}

/// Plans one partition. The broker clamps the offset, and refuses one that an open transaction hides.
async fn shifted(
    client: &Client,
    name: &str,
    current: v1::OffsetChange,
    count: i64,
) -> Result<Vec<v1::OffsetChange>, CliError> {
    let to = ResetTo::Offset(current.from.saturating_add(count).max(0));
    let (topics, partitions) = (slice::from_ref(&current.topic), [current.partition]);
    Ok(client.groups().reset(name, topics, &partitions, &to, false).await?.changes)
}
