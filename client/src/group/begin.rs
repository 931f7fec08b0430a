//! Where a group begins in partitions that it has not committed anything of. That is found once, and committed before a record is
//! given: whoever takes over begins there too, or what was written in between would be read by nobody.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use tidemill_types::ErrorCode;
use tokio::time::Instant;

use super::offsets::{self, By, Done};
use crate::{At, Client, ClientError, OffsetQuery, OffsetResult, Start, TopicPartition};

/// A partition whose owner does not answer for so long is asked again later, and holds up no other.
const PATIENCE: Duration = Duration::from_secs(2);

type Part = (TopicPartition, u64);

/// Committed offsets, or where the group begins. A partition that is missing has to be asked for again; `None`: nothing is committed,
/// and `start` says it all.
pub(super) async fn find(
    client: &Client,
    group: &str,
    by: By<'_>,
    parts: &[Part],
    start: Start,
) -> Result<BTreeMap<TopicPartition, Option<i64>>, ClientError> {
    let found = offsets::fetch(client, group, Some((by.member, by.epoch)), parts).await?;
    let mut all: BTreeMap<TopicPartition, Option<i64>> =
        found.into_iter().map(|c| (c.source, c.offset)).collect();
    // The earliest record stays the earliest one that is there, whoever asks.
    if start == Start::Earliest {
        return Ok(all);
    }
    let new: Vec<Part> = parts.iter().filter(|(p, _)| all.get(p) == Some(&None)).cloned().collect();
    for (p, _) in &new {
        all.remove(p);
    }
    let begin: Vec<(TopicPartition, i64, u64)> = places(client, &new, start)
        .await
        .into_iter()
        .zip(new)
        .filter_map(|(at, (p, topic_id))| Some((p, at?, topic_id)))
        .collect();
    let done = offsets::commit(client, group, by, &begin).await?;
    for ((p, at, _), verdict) in begin.into_iter().zip(done) {
        match verdict {
            Ok(Done::Written) => drop(all.insert(p, Some(at))),
            // The caller has committed another place meanwhile: that is where it begins, and it is asked for again.
            Ok(Done::Superseded) => {}
            // An offset that was named and is not there: the reader is told so.
            Err(e) if e.code == Some(ErrorCode::OffsetOutOfRange) => drop(all.insert(p, None)),
            Err(error) => {
                tracing::debug!(group, partition = %p, %error, "cannot commit the start offset; retrying");
            }
        }
    }
    Ok(all)
}

/// The offset where each partition begins, as far as its owner answers.
async fn places(client: &Client, parts: &[Part], start: Start) -> Vec<Option<i64>> {
    let at = match start {
        Start::Offset(offset) => return vec![Some(offset); parts.len()],
        Start::Timestamp(ms) => At::Timestamp(ms),
        Start::Latest => At::Latest,
        Start::Earliest => At::Earliest,
    };
    let mut found = list(client, parts, at).await;
    // A time that no record reaches is the end.
    let is_beyond = |i: &usize| found[*i].as_ref().is_some_and(|f| f.offset.is_none());
    let beyond: Vec<usize> = (0..parts.len()).filter(is_beyond).collect();
    if !beyond.is_empty() {
        let again: Vec<Part> = beyond.iter().map(|i| parts[*i].clone()).collect();
        for (i, end) in beyond.into_iter().zip(list(client, &again, At::Latest).await) {
            found[i] = end;
        }
    }
    found.into_iter().map(|f| f?.offset).collect()
}

/// What the owners say, in order; `None`: no answer. One topic at a time: what is wrong with one is no matter of the others.
async fn list(client: &Client, parts: &[Part], at: At) -> Vec<Option<OffsetResult>> {
    let mut topics: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (i, (p, _)) in parts.iter().enumerate() {
        topics.entry(&p.topic).or_default().push(i);
    }
    let until = Instant::now() + PATIENCE;
    let asked = topics.into_values().map(|of| async move {
        let query = |i: &usize| {
            let p = &parts[*i].0;
            OffsetQuery { topic: p.topic.clone(), partition: p.partition, at }
        };
        let queries: Vec<OffsetQuery> = of.iter().map(query).collect();
        let mut done = vec![None; of.len()];
        if let Err(error) = crate::offsets::fill(client, &queries, until, &mut done).await {
            tracing::debug!(%error, "cannot find the start offset of every partition");
        }
        of.into_iter().zip(done)
    });
    let mut out = vec![None; parts.len()];
    for (i, found) in join_all(asked).await.into_iter().flatten() {
        out[i] = found;
    }
    out
}
