//! Reads a topic's records, to find those that a mirror could not copy.

use std::sync::atomic::{AtomicU64, Ordering};

use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use tidemill_kafka_wire::{
    ApiKey, Code, RecordBatch,
    messages::{FetchPartition, FetchRequest, FetchTopic, FetchedPartition},
};
use tidemill_types::Offset;

use super::{Survey, SurveyError, accepted};
use crate::{
    client::{Bound, SourceError, listed_offsets, offsets_request},
    copy::{select, why_uncopyable},
};

/// The last version of `Fetch` that takes a topic's name.
const FETCH_BY_NAME: i16 = 12;
const READ_COMMITTED: i8 = 1;
const FETCH_BYTES: i32 = 1 << 20;
/// Records in object storage may take this long.
const MAX_WAIT_MS: i32 = 5_000;
/// The second half of a sample starts this many offsets before the end.
const SAMPLE_TAIL: i64 = 100;
const PARTITIONS_AT_ONCE: usize = 8;
/// How often one partition's read starts again, after retention or a change of leader has interrupted it.
const RESTARTS: usize = 5;

/// How much of each partition is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// About 1 MiB at each end.
    Sample,
    /// Everything that is committed when the read starts.
    All,
}

/// What was read of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordSummary {
    /// Whether the sample left out records.
    pub is_partial: bool,
    /// The size of the largest batch.
    pub largest_batch_bytes: usize,
    /// The time of the oldest batch, since the Unix epoch.
    pub oldest_ms: Option<i64>,
    /// The index of each partition with a batch that cannot be copied, with the offset of the first such batch and the reason.
    pub uncopyable: Vec<(i32, i64, String)>,
}

/// The read of one partition.
struct Scan<'a> {
    topic: &'a str,
    index: i32,
    is_compacted: bool,
    depth: Depth,
    records_read: &'a AtomicU64,
    next: i64,
    summary: RecordSummary,
}

impl Scan<'_> {
    /// Adds a response, and returns whether the read can continue after it.
    fn add(&mut self, fetched: &FetchedPartition) -> bool {
        let selected = match select(Offset(self.next), fetched) {
            Ok(Some(selected)) => selected,
            Ok(None) => {
                self.summary.is_partial |= self.next < fetched.last_stable_offset;
                return false;
            }
            Err(batch) => {
                self.summary.uncopyable.push((self.index, batch.offset, batch.why));
                return false;
            }
        };
        for batch in &selected.batches {
            let (header, summary) = (&batch.header, &mut self.summary);
            let wire = RecordBatch {
                base_offset: header.base_offset.0,
                leader_epoch: header.leader_epoch,
                rest: batch.bytes.slice(RecordBatch::PREFIX..),
            };
            if let Some(why) = why_uncopyable(&wire, self.is_compacted) {
                summary.uncopyable.push((self.index, wire.base_offset, why));
                return false;
            }
            summary.largest_batch_bytes = summary.largest_batch_bytes.max(batch.bytes.len());
            summary.oldest_ms = earlier(summary.oldest_ms, Some(header.max_timestamp).filter(|ms| *ms > 0));
            self.records_read.fetch_add(header.count.unsigned_abs().into(), Ordering::Relaxed);
        }
        self.next = selected.next.0;
        true
    }
}

fn earlier(a: Option<i64>, b: Option<i64>) -> Option<i64> {
    a.into_iter().chain(b).min()
}

impl Survey {
    /// Reads the committed records of a topic, and adds their number to `records_read` as it goes.
    ///
    /// # Errors
    /// A request failed, or is not allowed.
    pub fn records<'a>(
        &'a self,
        topic: &'a str,
        is_compacted: bool,
        depth: Depth,
        records_read: &'a AtomicU64,
    ) -> BoxFuture<'a, Result<RecordSummary, SurveyError>> {
        Box::pin(async move {
            let scans = stream::iter(self.leaders(topic).await?).map(|(index, leader)| {
                let summary = RecordSummary::default();
                self.scan(Scan { topic, index, is_compacted, depth, records_read, next: 0, summary }, leader)
            });
            let (mut scans, mut all) = (scans.buffer_unordered(PARTITIONS_AT_ONCE), RecordSummary::default());
            while let Some(one) = scans.try_next().await? {
                all.is_partial |= one.is_partial;
                all.largest_batch_bytes = all.largest_batch_bytes.max(one.largest_batch_bytes);
                all.oldest_ms = earlier(all.oldest_ms, one.oldest_ms);
                all.uncopyable.extend(one.uncopyable);
            }
            all.uncopyable.sort();
            Ok(all)
        })
    }

    /// The index and the leader of each partition.
    async fn leaders(&self, topic: &str) -> Result<Vec<(i32, i32)>, SourceError> {
        let mut leaders = Vec::new();
        for found in self.pool.metadata(Some(vec![topic.to_owned()])).await?.topics {
            accepted(ApiKey::Metadata, found.error)?;
            leaders.extend(found.partitions.iter().map(|partition| (partition.index, partition.leader)));
        }
        Ok(leaders)
    }

    async fn scan(&self, mut scan: Scan<'_>, mut leader: i32) -> Result<RecordSummary, SourceError> {
        let mut restarts = 0;
        loop {
            match self.continue_scan(&mut scan, leader).await {
                Err(
                    SourceError::Broken { .. }
                    | SourceError::Rejected {
                        code: Code::OFFSET_OUT_OF_RANGE | Code::NOT_LEADER_OR_FOLLOWER,
                        ..
                    },
                ) if restarts < RESTARTS => restarts += 1,
                result => return result.map(|()| scan.summary),
            }
            let leaders = self.leaders(scan.topic).await?;
            leader = leaders.iter().find(|(index, _)| *index == scan.index).map_or(-1, |(_, leader)| *leader);
        }
    }

    async fn continue_scan(&self, scan: &mut Scan<'_>, leader: i32) -> Result<(), SourceError> {
        if leader < 0 {
            return Err(SourceError::Rejected { api: ApiKey::Metadata, code: Code::LEADER_NOT_AVAILABLE });
        }
        scan.next = scan.next.max(self.bound(scan, leader, Bound::LogStart).await?);
        let end = self.bound(scan, leader, Bound::HighWatermark).await?;
        if scan.next >= end {
            // Only a fetch shows whether the user may read an empty partition.
            return self.fetch(scan, leader, 0).await.map(drop);
        }
        let mut skip_to = end.saturating_sub(SAMPLE_TAIL);
        while scan.next < end {
            let fetched = self.fetch(scan, leader, MAX_WAIT_MS).await?;
            if !scan.add(&fetched) {
                break;
            }
            if scan.depth == Depth::Sample {
                scan.summary.is_partial |= scan.next < skip_to;
                scan.next = scan.next.max(skip_to);
                skip_to = end;
            }
        }
        Ok(())
    }

    /// The end is the last stable offset.
    async fn bound(&self, scan: &Scan<'_>, leader: i32, bound: Bound) -> Result<i64, SourceError> {
        let mut request = offsets_request(&[(scan.topic, scan.index, -1)], bound);
        request.isolation_level = READ_COMMITTED;
        let response = self.pool.call(leader, &request).await?;
        let listed = listed_offsets(&response).get(&(scan.topic, scan.index)).copied();
        let offset = listed.unwrap_or(Err(Code::UNKNOWN_TOPIC_OR_PARTITION));
        offset.map(|offset| offset.0).map_err(|code| SourceError::Rejected { api: ApiKey::ListOffsets, code })
    }

    async fn fetch(
        &self,
        scan: &Scan<'_>,
        leader: i32,
        max_wait_ms: i32,
    ) -> Result<FetchedPartition, SourceError> {
        let partition = FetchPartition {
            index: scan.index,
            offset: scan.next,
            max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            isolation_level: READ_COMMITTED,
            topics: vec![FetchTopic {
                name: scan.topic.to_owned(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut connection = self.pool.lease(leader).await?;
        let version = connection.version(ApiKey::Fetch, FETCH_BY_NAME)?;
        let (response, _) = connection.call_in(version, &request).await?;
        self.pool.release(connection);
        accepted(ApiKey::Fetch, response.error)?;
        let missing = SourceError::Rejected { api: ApiKey::Fetch, code: Code::UNKNOWN_TOPIC_OR_PARTITION };
        let fetched = response.topics.into_iter().flat_map(|topic| topic.partitions).next().ok_or(missing)?;
        accepted(ApiKey::Fetch, fetched.error)?;
        Ok(fetched)
    }
}
