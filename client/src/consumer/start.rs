//! Turning starts into offsets.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use super::{Start, TopicPartition, fetch::Asked};
use crate::{At, Client, ClientError, OffsetQuery, offsets};

/// Of one partition, following its owner until the client's deadline.
pub(super) async fn resolve(
    client: &Client,
    source: &TopicPartition,
    start: Start,
) -> Result<i64, ClientError> {
    let at = match start {
        Start::Offset(offset) => return Ok(offset),
        Start::Earliest => At::Earliest,
        Start::Latest => At::Latest,
        Start::Timestamp(ms) => At::Timestamp(ms),
    };
    match one(client, source, at).await? {
        Some(offset) => Ok(offset),
        // No record is that young: the end.
        None => one(client, source, At::Latest).await.map(Option::unwrap_or_default),
    }
}

/// What to ask for where an owner answers from memory, so that many partitions can share a call without waiting for each other.
pub(super) fn at_hand(start: Start) -> Option<At> {
    match start {
        Start::Earliest => Some(At::Earliest),
        Start::Latest => Some(At::Latest),
        Start::Offset(_) | Start::Timestamp(_) => None,
    }
}

/// One call to one owner. What it leaves without an offset is for [`resolve`], which knows what to do about each error.
pub(super) async fn together(
    client: &Client,
    owner: Arc<str>,
    asked: Vec<(Asked, At)>,
) -> Vec<(Asked, Option<i64>)> {
    let queries: Vec<_> = asked.iter().map(|(a, at)| query(&a.source, *at)).collect();
    let answers =
        offsets::ask(client, owner, &queries, (0..queries.len()).collect(), client.deadline()).await;
    if answers.iter().all(|(_, answer)| answer.is_err()) {
        // The owner may be silent, and nobody should wait for it a second time.
        let topics: BTreeSet<_> = queries.into_iter().map(|q| q.topic).collect();
        client.inner.topology.check(client, topics.into_iter().collect(), Duration::ZERO).await;
    }
    let found = answers.into_iter().map(|(_, answer)| answer.ok().and_then(|a| a.offset));
    asked.into_iter().map(|(a, _)| a).zip(found).collect()
}

async fn one(client: &Client, source: &TopicPartition, at: At) -> Result<Option<i64>, ClientError> {
    let found = offsets::list(client, &[query(source, at)], client.deadline()).await?;
    Ok(found.first().and_then(|f| f.offset))
}

fn query(source: &TopicPartition, at: At) -> OffsetQuery {
    OffsetQuery { topic: source.topic.clone(), partition: source.partition, at }
}
