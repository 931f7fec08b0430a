//! Connects the revert of one partition to the quorum, the local log and the source.

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_kafka_wire::RecordBatch;
use tidemill_record::{BatchError, records};
use tidemill_types::{
    Offset,
    mirror::revert::{RevertChange, RevertCursor},
};
use tokio::time::Instant;

use super::{
    append::{Goal, Sides, append},
    cursor::{self, Cuts, Tail, TailBatch},
    writer,
};
use crate::{
    client::{Bound, Isolation},
    tools::{
        reader::{Item, LIMITS, Reader, Side},
        remote::Remote,
        run::{RETRY_TIME, Result, refused, unavailable, wire_index},
    },
};

pub(super) struct Partition<'a> {
    remote: &'a Remote<'a>,
    index: u32,
    end: Offset,
    reader: Reader<'a>,
    /// The furthest offset at the source that any run has reached, and when that was first seen.
    reached: Mutex<(Offset, Instant)>,
}

/// The largest batch that the source's topic accepts.
pub(super) fn batch_limit(remote: &Remote<'_>) -> usize {
    let limit = |key| remote.setting(key).and_then(|text| text.parse().ok()).unwrap_or(usize::MAX);
    limit("max.message.bytes").min(limit("segment.bytes"))
}

impl<'a> Partition<'a> {
    pub(super) fn new(remote: &'a Remote<'a>, index: u32, end: Offset) -> Self {
        let (reader, reached) =
            (Reader::new(remote, index, Side::Here, end), Mutex::new((Offset(0), Instant::now())));
        Self { remote, index, end, reader, reached }
    }

    /// Appends the records, and retries as long as any run makes progress.
    pub(super) async fn revert(mut self, cuts: &Cuts) -> Result<RevertCursor> {
        let goal = Goal { end: self.end, cuts, limit: batch_limit(self.remote) };
        loop {
            let result = Box::pin(append(&mut self, &goal)).await;
            let stalled = self.reached.lock().1.elapsed();
            match result {
                Err(error) if error.code().retryable() && stalled < RETRY_TIME => {
                    self.remote.run.wait(&error.to_string()).await;
                }
                result => {
                    return result?
                        .map_err(|why| refused(format!("{}/{} {why}", self.remote.name(), self.index)));
                }
            }
        }
    }

    fn note_progress(&self, cursor: &RevertCursor) {
        let mut reached = self.reached.lock();
        if cursor.source > reached.0 {
            *reached = (cursor.source, Instant::now());
        }
    }
}

fn describe(wire: &RecordBatch) -> Result<TailBatch, BatchError> {
    let length = i32::try_from(wire.rest.len() + 4).unwrap_or(i32::MAX).to_be_bytes();
    let bytes =
        [&wire.base_offset.to_be_bytes()[..], &length, &wire.leader_epoch.to_be_bytes(), &wire.rest].concat();
    let all = records(&bytes.into(), &LIMITS)?;
    let (producer, next) = (all.header().producer_id, all.header().next_offset());
    Ok(TailBatch { producer, next, fingerprint: all.last().transpose()?.as_ref().map(cursor::fingerprint) })
}

impl Sides for Partition<'_> {
    async fn load(&self) -> Result<RevertCursor> {
        let Remote { run, topic, .. } = *self.remote;
        let stored = run.job.cursor(topic.partition(self.index)).await?;
        let cursor =
            stored.unwrap_or_else(|| cursor::initial(topic.promoted_end(self.index).unwrap_or_default()));
        self.note_progress(&cursor);
        Ok(cursor)
    }

    async fn store(&self, cursor: &RevertCursor) -> Result<bool> {
        self.note_progress(cursor);
        let Remote { run, topic, .. } = *self.remote;
        let (partition, version) = (topic.partition(self.index), topic.copy.version);
        run.job.store(RevertChange::Advance { partition, version, cursor: Box::new(cursor.clone()) }).await
    }

    async fn read(&mut self, from: Offset) -> Result<Option<&Item>> {
        self.reader.at(from).await
    }

    async fn tail(&self, from: Offset) -> Result<Tail> {
        let end = self.remote.offset(self.index, Bound::HighWatermark).await?;
        let from =
            if end > from { from.max(self.remote.offset(self.index, Bound::LogStart).await?) } else { end };
        if from >= end {
            return Ok(Tail { end, batch: None });
        }
        let place = format!("offset {from} of {}/{}", self.remote.name(), self.index);
        let fetched = self.remote.fetch(self.index, from, Isolation::Uncommitted).await?;
        let first = fetched.as_ref().and_then(|(found, _)| found.records.0.first());
        let first = first.ok_or_else(|| unavailable(format!("the source returns nothing at {place}")))?;
        let batch =
            describe(first).map_err(|why| refused(format!("cannot read {place} at the source: {why}")))?;
        // A Tidemill source stands for compacted offsets with an empty batch that has no producer.
        Ok(Tail {
            end,
            batch: Some(batch).filter(|b| b.fingerprint.is_some() || b.producer >= 0 || b.next != end),
        })
    }

    async fn new_producer(&self) -> Result<(i64, i16)> {
        writer::new_producer(&self.remote.run.pool).await
    }

    async fn send(&mut self, batch: Bytes) -> Result<Option<Offset>> {
        let (remote, index) = (self.remote, self.index);
        // The request holds a second copy.
        let mut memory = remote.run.job.charge();
        memory.set(2 * batch.len());
        remote
            .reader
            .at_leader(wire_index(index), |leader, _| {
                writer::produce(&remote.run.pool, leader, (remote.name(), index), batch)
            })
            .await
    }
}
