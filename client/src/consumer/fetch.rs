//! One fetch from one broker.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tidemill_proto::v1;
use tidemill_record::Limits;
use tidemill_types::ErrorCode;
use tokio::time::{Instant, timeout};

use super::{
    Event, Gap, GapKind, TopicPartition,
    budget::Share,
    decode::{Decoded, decode},
    driver::Shared,
    records::MAX_BYTES,
    state::{LINES, Part, Staged},
    tail::Tail,
};
use crate::{ClientError, call::flatten};

/// Decoding is the only long work here: after so many bytes others run. Each such pause is a system call, too much for each partition.
const YIELD_AFTER_BYTES: usize = 64 << 10;

/// The size of a fetch over a slow link, in bytes. A response still holds at least one batch.
const SLOW_FETCH_BYTES: u32 = 64 << 10;
/// The extra time for a response over a slow link. Keepalive still detects a dead or frozen broker.
const SLOW_TRANSFER: Duration = Duration::from_secs(120);
/// A fetch that fails after this long may have been too large for the link.
const STALLED_AFTER: Duration = tidemill_runtime::defaults::KEEP_ALIVE;

/// A partition in a fetch.
#[derive(Clone, Debug)]
pub(super) struct Asked {
    pub(super) source: TopicPartition,
    pub(super) generation: u64,
    /// The topic that `from` belongs to; 0 if unknown.
    pub(super) topic_id: u64,
    pub(super) from: i64,
    pub(super) epoch: u64,
}

impl Asked {
    pub(super) fn new(source: &TopicPartition, part: &Part, from: i64, epoch: u64) -> Self {
        Self { source: source.clone(), generation: part.generation, topic_id: part.topic_id, from, epoch }
    }
}

/// What came for it.
pub(super) struct Fetched {
    pub(super) asked: Asked,
    /// The count after the latest growth that the owner knows, or 0.
    pub(super) grown_to: u32,
    pub(super) result: Result<Decoded, ClientError>,
}

/// Asks, waits and decodes, all in the fetch's own task.
pub(super) async fn fetch(
    Shared { client, config, budget, group, .. }: &Shared,
    broker: &Arc<str>,
    asked: &[Asked],
    tail: &mut Tail,
) -> Result<(Vec<Fetched>, Share), ClientError> {
    let what = format!("fetch from {broker}");
    let wait = config.max_wait.min(Duration::from_secs(300));
    let mut patience = client.inner.config.attempt_timeout + wait;
    let mut call = client.call_to(broker, patience)?;
    let mut max_bytes = config.fetch_bytes.min(64 << 20).div_ceil(LINES);
    if let Some(channel) = client.inner.pool.slow_channel(broker) {
        (patience, max_bytes) = (patience + SLOW_TRANSFER, max_bytes.min(SLOW_FETCH_BYTES));
        call = call.over(channel, patience);
    }
    let partitions = asked
        .iter()
        .map(|a| v1::FetchPartition {
            topic: a.source.topic.to_string(),
            topic_id: a.topic_id,
            partition: a.source.partition,
            epoch: a.epoch,
            offset: a.from,
            max_bytes: config.partition_bytes,
        })
        .collect();
    let request = v1::FetchRequest {
        partitions,
        min_bytes: config.min_bytes,
        max_bytes,
        max_wait_ms: u32::try_from(wait.as_millis()).unwrap_or(300_000),
        as_records: false,
        isolation: client.isolation.wire(),
        group: group.clone(),
    };
    let answer = match tail.answer(&call, &request, wait).await {
        Some(answer) => answer,
        None => {
            let started = Instant::now();
            let answer = flatten(&what, timeout(patience, call.fetch(request)).await);
            if answer.is_err() && started.elapsed() >= STALLED_AFTER {
                client.inner.pool.mark_slow(broker)?;
            }
            answer?
        }
    };
    tail.saw(&answer);
    let mut share = budget.share_for(&answer).await;
    let limits =
        Limits { batch: 64 << 20, inflated: config.max_inflated_bytes.min(MAX_BYTES), ..Limits::DEFAULT };
    let by_name: HashMap<(&str, u32), &Asked> =
        asked.iter().map(|a| ((&*a.source.topic, a.source.partition), a)).collect();
    let mut out = Vec::with_capacity(answer.partitions.len());
    let mut decoded = 0;
    for p in answer.partitions {
        let Some(asked) = by_name.get(&(p.topic.as_str(), p.partition)) else { continue };
        if decoded >= YIELD_AFTER_BYTES {
            decoded = 0;
            tokio::task::yield_now().await;
        }
        decoded += p.batches.iter().map(|b| b.batch.len()).sum::<usize>();
        out.push(Fetched {
            asked: (*asked).clone(),
            grown_to: p.grown_to,
            result: one(asked, p, &limits, &mut share),
        });
    }
    share.release_unused();
    Ok((out, share))
}

fn one(
    asked: &Asked,
    p: v1::FetchedPartition,
    limits: &Limits,
    share: &mut Share,
) -> Result<Decoded, ClientError> {
    let Some(e) = &p.error else {
        return Ok(decode(&asked.source, asked.generation, asked.from, p, limits, share));
    };
    let error = ClientError::from_item(&format!("fetch {}", asked.source), e);
    let staged = |position, event| Staged {
        source: asked.source.clone(),
        generation: asked.generation,
        position: Some(position),
        event: Some(event),
    };
    match error.code {
        Some(ErrorCode::Trimmed) if e.log_start > asked.from => {
            let (kind, source) = (GapKind::Trimmed, asked.source.clone());
            let gap = Event::Gap(Gap { source, kind, from: asked.from, to: e.log_start });
            Ok(Decoded { events: [staged(e.log_start, gap)].into(), next: e.log_start, stop: false })
        }
        Some(ErrorCode::OffsetOutOfRange) => {
            let event = Event::OutOfRange {
                source: asked.source.clone(),
                offset: asked.from,
                log_start: e.log_start,
                log_end: e.log_end,
            };
            Ok(Decoded { events: [staged(asked.from, event)].into(), next: asked.from, stop: true })
        }
        // The retry describes the topic first, which shows whether it is gone or was re-created.
        Some(ErrorCode::UnknownTopic) => Err(ClientError { retryable: true, ..error }),
        _ => Err(error),
    }
}
