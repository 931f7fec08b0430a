//! Writes the copies of dead letters for all destinations of an exchange but the first, at least once.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{api::Record, error::RequestError, full::Full};
use tidemill_queue::CopyTarget;
use tidemill_record::HEADER_BYTES;
use tidemill_types::{ErrorCode, PartitionId};

use super::partition::PartitionMover;
use crate::{
    records::{encode, encoded_size},
    sends::copies::Sink,
    step::step_context,
};

/// Destinations that are written to at once.
const CONCURRENCY: usize = 16;

/// The record of the message at `offset` for one destination.
pub(super) struct OtherCopy {
    pub(super) offset: u64,
    pub(super) target: CopyTarget,
    pub(super) record: Record,
}

/// The copies for each partition, in the order of their messages.
pub(super) type Others = BTreeMap<PartitionId, (Arc<Sink>, Vec<OtherCopy>)>;

pub(super) fn copy_target(sink: &Sink) -> CopyTarget {
    (sink.topic.id, sink.queue.as_ref().map_or(0, |queue| queue.options.id))
}

/// What became of the copies for one partition. Those that are in neither list were dropped.
#[derive(Default)]
struct Written {
    stored: Vec<(u64, CopyTarget)>,
    failed: Vec<u64>,
    /// The cause of the first failure.
    error: Option<RequestError>,
}

impl PartitionMover<'_> {
    /// Makes one attempt for each copy, and returns the messages that must stay because one has failed. A copy is dropped if its
    /// destination is gone or at its length limit, and with `holds_up_others` also if that is a temporary queue that nobody reads.
    /// A queue with the strategy `at-least-once` drops none.
    pub(super) async fn write_others(
        &self,
        others: Others,
        holds_up_others: bool,
    ) -> Result<BTreeSet<u64>, RequestError> {
        let (mut waiting, mut all_failed) = (others.into_iter(), BTreeSet::new());
        while waiting.len() > 0 {
            let (mut partitions, mut writes) = (Vec::new(), Vec::new());
            for (partition, (sink, copies)) in waiting.by_ref().take(CONCURRENCY) {
                partitions.push(partition);
                writes.push(self.write_copies(partition, sink, copies, holds_up_others));
            }
            let mut all_stored = Vec::new();
            for (partition, Written { stored, failed, error }) in
                partitions.into_iter().zip(join_all(writes).await)
            {
                all_stored.extend(stored);
                if let Some(error) = error {
                    self.batch_failed(partition, &failed, error).await?;
                }
                all_failed.extend(failed);
            }
            let noted =
                self.activity.update_partition(step_context().deadline, self.id, move |partition, _| {
                    for (offset, target) in all_stored {
                        partition.note_copy(offset, target);
                    }
                });
            noted.await?;
        }
        Ok(all_failed)
    }

    fn write_copies(
        &self,
        partition: PartitionId,
        sink: Arc<Sink>,
        copies: Vec<OtherCopy>,
        holds_up_others: bool,
    ) -> BoxFuture<'_, Written> {
        Box::pin(async move {
            let fits = |copy: &&OtherCopy| HEADER_BYTES + encoded_size(&copy.record) <= sink.topic.max_batch;
            let records: Vec<Record> =
                copies.iter().take_while(fits).map(|copy| copy.record.clone()).collect();
            let mut results = Vec::new();
            if !records.is_empty() {
                results = self.mover.sends.store_copies(&step_context(), &sink, records, false).await;
            }
            let is_disk_full = |result: &Result<(), RequestError>| {
                result.as_ref().is_err_and(|error| error.code() == ErrorCode::DiskFull)
            };
            if let Some(first) = results.iter().position(is_disk_full) {
                results.truncate(first);
            }
            results.extend(self.write_as_moves(partition, &sink, &copies[results.len()..]).await);
            let (mut written, mut dropped) = (Written::default(), Vec::new());
            let may_drop =
                results.iter().any(Result::is_err) && !self.mover.catalog.keeps_dead_letters(self.queue);
            for (copy, result) in copies.iter().zip(results) {
                match result {
                    Ok(()) => written.stored.push((copy.offset, copy.target)),
                    Err(e) if may_drop && e.code() == ErrorCode::UnknownQueue => {}
                    Err(e)
                        if may_drop
                            && (e.is_length_limit()
                                || (holds_up_others && Full::of(&e) == Some(Full::Unread))) =>
                    {
                        dropped.push(e);
                    }
                    Err(e) => {
                        written.failed.push(copy.offset);
                        written.error.get_or_insert(e);
                    }
                }
            }
            if let Some((error, queue)) = dropped.first().zip(sink.queue.as_ref()) {
                self.mover.sends.report_dropped(Some(queue.name()), dropped.len() as u64, error).await;
            }
            written
        })
    }

    /// Writes copies as a move does, so that they may use the headroom of full disks and exceed the topic's size limit. Returns a
    /// result for each.
    async fn write_as_moves(
        &self,
        partition: PartitionId,
        sink: &Sink,
        copies: &[OtherCopy],
    ) -> Vec<Result<(), RequestError>> {
        let mut results = Vec::with_capacity(copies.len());
        while results.len() < copies.len() {
            let (rest, mut bytes) = (&copies[results.len()..], HEADER_BYTES);
            let fitting = rest.iter().take_while(|copy| {
                // The offset and time within the batch take up to 16 more bytes.
                bytes += encoded_size(&copy.record) + 16;
                bytes <= sink.topic.max_batch
            });
            let count = fitting.count().max(1);
            let sent = match encode(None, rest[..count].iter().map(|copy| &copy.record)) {
                Ok(batch) => {
                    self.mover
                        .sends
                        .write_move(&step_context(), partition, self.terms(partition), batch)
                        .await
                }
                Err(error) => Err(error),
            };
            let end = if sent.is_ok() { results.len() + count } else { copies.len() };
            results.resize(end, sent);
        }
        results
    }
}
