//! Reads a topic's records, to find those that a mirror could not copy.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use tidemill_kafka_wire::{RecordBatch, messages::FetchedPartition};
use tidemill_types::Offset;

use super::Survey;
use crate::{
    batches::{select, why_uncopyable},
    client::{Bound, Isolation::Committed, SourceFailure, TopicReader},
};

/// Records in object storage may take this long.
const MAX_WAIT: Duration = Duration::from_secs(5);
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
    reader: &'a TopicReader<'a>,
    index: i32,
    is_compacted: bool,
    depth: Depth,
    records_read: &'a AtomicU64,
    next: i64,
    summary: RecordSummary,
}

impl Scan<'_> {
    async fn run(mut self) -> Result<RecordSummary, SourceFailure> {
        let mut restarts = 0;
        loop {
            match self.resume().await {
                Err(SourceFailure::Unavailable(_)) if restarts < RESTARTS => restarts += 1,
                result => return result.map(|()| self.summary),
            }
        }
    }

    async fn resume(&mut self) -> Result<(), SourceFailure> {
        self.next = self.next.max(self.reader.offset(self.index, Bound::LogStart, Committed).await?.0);
        let end = self.reader.offset(self.index, Bound::HighWatermark, Committed).await?.0;
        if self.next >= end {
            // Only a fetch shows whether the user may read an empty partition.
            return self.fetch(Duration::ZERO).await.map(drop);
        }
        let mut skip_to = end.saturating_sub(SAMPLE_TAIL);
        while self.next < end {
            let fetched = self.fetch(MAX_WAIT).await?;
            if !self.add(&fetched) {
                break;
            }
            if self.depth == Depth::Sample {
                self.summary.is_partial |= self.next < skip_to;
                self.next = self.next.max(skip_to);
                skip_to = end;
            }
        }
        Ok(())
    }

    async fn fetch(&self, max_wait: Duration) -> Result<FetchedPartition, SourceFailure> {
        let found = self.reader.fetch(self.index, Offset(self.next), Committed, max_wait).await?;
        let deleted = || format!("partition {} no longer has offset {}", self.index, self.next);
        found.map(|(fetched, _)| fetched).ok_or_else(|| SourceFailure::Unavailable(deleted()))
    }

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
    ) -> BoxFuture<'a, Result<RecordSummary, SourceFailure>> {
        Box::pin(async move {
            let reader = &TopicReader::new(&self.pool, topic, None);
            let scans = stream::iter(0..reader.partitions().await?.cast_signed()).map(|index| {
                let summary = RecordSummary::default();
                Scan { reader, index, is_compacted, depth, records_read, next: 0, summary }.run()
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
}
