//! The partitions of one fetch: what was requested, and what has been found so far.

use std::{ops::Range, sync::Arc};

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{FetchPartition, FetchedPartition, Isolation},
    error::RequestError,
    limits,
    metadata::{LastTopic, Topic},
};
use tidemill_partition_log::{FetchError, Lag, PartitionLog, ReadResult};
use tidemill_types::{Offset, PartitionId};

use super::{Reads, slow_reads::SlowRead};

/// How the partitions of a fetch are read.
#[derive(Clone, Copy)]
pub(super) struct ReadOptions {
    pub(super) isolation: Isolation,
    /// Otherwise the batches include redriven messages.
    pub(super) for_client: bool,
    pub(super) merge_batches: bool,
    /// The number of the client's consumer group in redriven records.
    pub(super) recipient: Option<u64>,
}

/// One partition of a fetch.
pub(super) struct Item {
    pub(super) request: FetchPartition,
    pub(super) isolation: Isolation,
    /// Whether batches of redriven messages are skipped.
    pub(super) hides_redriven: bool,
    /// Those with this recipient are not skipped.
    pub(super) recipient: Option<u64>,
    /// The offsets of the redriven messages that its latest read has skipped.
    pub(super) redriven: Vec<Range<Offset>>,
    /// Whether small batches are merged.
    pub(super) merges_batches: bool,
    /// How far it was behind before its latest read.
    pub(super) lag: Lag,
    pub(super) state: Result<Reading, RequestError>,
    /// Its read, while that waits for the bucket in the background.
    pub(super) slow: Option<SlowRead>,
}

/// A partition that this broker serves.
pub(super) struct Reading {
    topic: Topic,
    id: PartitionId,
    pub(super) log: Arc<PartitionLog>,
    found: Option<ReadResult>,
}

impl Item {
    pub(super) fn new(
        reads: &Reads,
        ctx: &RequestContext,
        request: FetchPartition,
        ReadOptions { isolation, for_client, merge_batches, recipient }: ReadOptions,
        last_topic: &mut LastTopic,
    ) -> Self {
        let state = open(reads, ctx, &request, last_topic);
        let topic = state.as_ref().ok().filter(|_| for_client).map(|reading| &reading.topic);
        let hides_redriven = topic.is_some_and(|topic| !topic.compacted);
        let merges_batches = merge_batches && topic.is_some_and(|topic| topic.merges_batches);
        let (redriven, lag) = (Vec::new(), Lag::Tail);
        Self {
            request,
            isolation,
            hides_redriven,
            recipient,
            redriven,
            merges_batches,
            lag,
            state,
            slow: None,
        }
    }

    /// Starts loading what the consumer's next fetch will read here.
    pub(super) fn prepare_next_read(&self) {
        let (Ok(Reading { log, found, .. }), None) = (&self.state, &self.slow) else { return };
        let asked = self.request.offset;
        log.prepare_read(
            found.as_ref().map_or(asked, |found| found.next_offset.max(asked)),
            self.limit(),
            self.merges_batches,
        );
    }

    /// The most bytes that this partition may return.
    pub(super) fn limit(&self) -> usize {
        let bytes = match self.request.max_bytes {
            0 => limits::DEFAULT_PARTITION_FETCH_BYTES,
            n => n.min(limits::MAX_FETCH_BYTES),
        };
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// Whether nothing was found yet and data may still arrive.
    pub(super) fn is_waiting(&self) -> bool {
        let empty = |f: &ReadResult| f.batches.is_empty() && f.gap.is_none() && !self.only_skips(f);
        self.state.as_ref().is_ok_and(|r| r.found.as_ref().is_none_or(empty))
    }

    /// Whether it has an error, a gap or only skipped offsets, which the client should learn of immediately.
    pub(super) fn is_urgent(&self) -> bool {
        self.state
            .as_ref()
            .map_or(true, |r| r.found.as_ref().is_some_and(|f| f.gap.is_some() || self.only_skips(f)))
    }

    /// Whether a read passed only markers, aborted batches and redriven messages.
    fn only_skips(&self, found: &ReadResult) -> bool {
        found.batches.is_empty() && found.next_offset > self.request.offset
    }

    /// Its log, if the latest read found the requested offset to be the end.
    pub(super) fn log_at_its_end(&self) -> Option<&Arc<PartitionLog>> {
        let Reading { log, found, .. } = self.state.as_ref().ok()?;
        (self.is_waiting() && found.as_ref()?.high_watermark == self.request.offset).then_some(log)
    }

    /// Stores the result of a read.
    pub(super) fn store(&mut self, reads: &Reads, read: Result<ReadResult, FetchError>) {
        let Ok(r) = &mut self.state else { return };
        match read {
            Ok(found) => r.found = Some(found),
            Err(e) => self.state = Err(reads.ownership.read_error(&r.topic, r.id, &e)),
        }
    }

    /// Its part of the response, with encoded batches.
    pub(super) fn into_response(self) -> FetchedPartition {
        let mut out = FetchedPartition {
            next_offset: self.request.offset,
            topic: self.request.topic,
            partition: self.request.partition,
            ..FetchedPartition::default()
        };
        let stable = self.state.as_ref().map_or(Offset(0), |r| r.log.last_stable_offset());
        match self.state {
            Err(error) => {
                out.epoch = error.details().epoch.unwrap_or_default();
                (out.log_start, out.high_watermark) = error.details().log.unwrap_or_default();
                out.error = Some(error);
            }
            // Other partitions used up the limit before this one was read, or its read is waiting for the bucket.
            Ok(Reading { log, found: None, .. }) => {
                (out.epoch, out.log_start, out.high_watermark) =
                    (log.epoch(), log.log_start(), log.high_watermark());
            }
            Ok(Reading { log, found: Some(found), .. }) => {
                (out.epoch, out.log_start, out.high_watermark) =
                    (log.epoch(), found.log_start, found.high_watermark);
                // A batch that was cut off may begin before the requested offset.
                out.next_offset = found.next_offset.max(out.next_offset);
                (out.gap, out.batches) = (found.gap, found.batches);
                // Only a part of the read may have fitted.
                out.redriven = self.redriven;
                out.redriven.retain(|offsets| offsets.start < found.next_offset);
            }
        }
        out.last_stable_offset = stable.min(out.high_watermark);
        out
    }
}

fn open(
    reads: &Reads,
    ctx: &RequestContext,
    request: &FetchPartition,
    last_topic: &mut LastTopic,
) -> Result<Reading, RequestError> {
    let resolve = || {
        authorize(ctx, Permission::Read, Resource::Topic(&request.topic))?;
        reads.metadata.topic(&request.topic)
    };
    let topic = last_topic.get(&request.topic, resolve)?.with_id(request.topic_id)?;
    let id = topic.partition(request.partition)?;
    if request.offset < Offset(0) {
        return Err(RequestError::invalid("offset", request.offset, "0 or above"));
    }
    if request.max_bytes > limits::MAX_FETCH_BYTES {
        let allowed = format!("0 to {}", limits::MAX_FETCH_BYTES);
        return Err(RequestError::invalid("max_bytes", request.max_bytes, &allowed));
    }
    let log = reads.ownership.log(&topic, id, request.epoch)?;
    Ok(Reading { topic, id, log, found: None })
}
