//! Compares records with those that a partition has stored, so that other records are never reported as written.

use std::ops::Range;

use tidemill_broker_base::{
    access::RequestContext,
    api::{FetchPartition, FetchRequest, Isolation, Record},
    error::RequestError,
    metadata::Topic,
};
use tidemill_partition_log::StoredBatch;
use tidemill_record::{BatchError, BatchHeader, Limits, ProducerFields};
use tidemill_types::{ErrorCode, Offset, PartitionId};

use super::fingerprint::is_same;
use crate::{fetch::Fetch, messages::Messages};

/// The size of one read while batches are searched for.
const PAGE_BYTES: u32 = 1 << 20;
/// A search gives up after reading this much, which is 16 times the largest request.
const MAX_SEARCH_BYTES: usize = 256 << 20;

/// The partition that a request writes to.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) messages: &'a Messages,
    /// The broker's own, because the request's sender may not be allowed to read.
    pub(super) ctx: &'a RequestContext,
    pub(super) topic: &'a Topic,
    pub(super) id: PartitionId,
}

struct Page {
    batches: Vec<StoredBatch>,
    next: Offset,
    log_start: Offset,
}

impl Destination<'_> {
    /// The batch that holds `offset`, or the next one that still exists, and further ones up to `max_bytes`.
    async fn read(self, offset: Offset, max_bytes: u32) -> Result<Page, RequestError> {
        let Self { messages, ctx, topic, id } = self;
        let no_owner = || RequestError::no_owner(&format!("{}/{}", topic.name, id.index));
        let route = (messages.router.owner_of(id).ok_or_else(no_owner)?, id);
        let partition = FetchPartition {
            topic: topic.name.to_string(),
            topic_id: Some(id.topic),
            partition: id.index,
            offset,
            ..FetchPartition::default()
        };
        let request = FetchRequest {
            partitions: vec![partition],
            max_bytes,
            isolation: Isolation::ReadUncommitted,
            ..FetchRequest::default()
        };
        let found = messages.router.call_owner(ctx, &route, Fetch(request), &messages.reads).await?.pop();
        let found = found.ok_or_else(|| RequestError::unexpected_response("read a batch"))?;
        let next = match found.error {
            Some(error) if error.code() == ErrorCode::Trimmed => found.log_start,
            Some(error) => return Err(error),
            None => found.gap.map_or(found.next_offset, |gap| gap.to.max(found.next_offset)),
        };
        if next <= offset {
            return Err(RequestError::not_ready("the read timed out"));
        }
        Ok(Page { batches: found.batches, next, log_start: found.log_start })
    }
}

/// The result of a [`Comparison`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Same,
    Different,
    /// Some records no longer exist, and the others are the same.
    Deleted,
    /// Some records are too far back to be found, and the others are the same.
    NotFound,
}

/// Compares consecutive records of a producer with the stored ones that have their sequence numbers.
pub(super) struct Comparison<'a> {
    to: Destination<'a>,
    sent: &'a [Record],
    /// Where the partition has put each record's sequence number, if that is known.
    pub(super) offsets: Vec<Option<Offset>>,
    is_compared: Vec<bool>,
    differs: bool,
    searched_bytes: usize,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(to: Destination<'a>, sent: &'a [Record]) -> Self {
        let (offsets, is_compared) = (vec![None; sent.len()], vec![false; sent.len()]);
        Self { to, sent, offsets, is_compared, differs: false, searched_bytes: 0 }
    }

    pub(super) fn verdict(&self) -> Verdict {
        if self.differs {
            Verdict::Different
        } else if !self.is_compared.contains(&false) {
            Verdict::Same
        } else if self.searched_bytes < MAX_SEARCH_BYTES {
            Verdict::Deleted
        } else {
            Verdict::NotFound
        }
    }

    /// Compares the records with these indexes, which one batch has stored from `base` on.
    pub(super) async fn compare_at(
        &mut self,
        indexes: Range<usize>,
        base: Offset,
    ) -> Result<(), RequestError> {
        for (slot, offset) in self.offsets[indexes.clone()].iter_mut().zip(base.0..) {
            *slot = Some(Offset(offset));
        }
        let (origin, mut at) = (base.0 - indexes.start as i64, base);
        while at.0 < origin + indexes.end as i64 {
            // The first batch is always returned whole.
            let page = self.to.read(at, 1).await?;
            page.batches.iter().try_for_each(|batch| self.compare(batch, origin, &indexes))?;
            at = page.next;
        }
        Ok(())
    }

    /// Compares the first `count` records, whose batches the partition no longer remembers. It searches backwards from `before`,
    /// in growing steps, because other producers' batches can be in between. `first` describes the first record.
    pub(super) async fn compare_before(
        &mut self,
        first: ProducerFields,
        count: usize,
        before: Offset,
    ) -> Result<(), RequestError> {
        let (mut end, mut step, mut log_start) = (before.0, count as i64, 0);
        while end > log_start && !self.differs && self.is_compared.first() == Some(&false) {
            let start = end.saturating_sub(step).max(log_start);
            let mut at = Offset(start);
            while at.0 < end {
                if self.searched_bytes >= MAX_SEARCH_BYTES {
                    return Ok(());
                }
                let page = self.to.read(at, PAGE_BYTES).await?;
                for batch in &page.batches {
                    self.searched_bytes += batch.bytes.len();
                    let producer = BatchHeader::parse(&batch.bytes).map_err(|e| unreadable(&e))?.producer();
                    if let Some(own) = producer.filter(|p| (p.id, p.epoch) == (first.id, first.epoch)) {
                        let index = i64::from(own.base_sequence) - i64::from(first.base_sequence);
                        self.compare(batch, batch.base_offset.0 - index, &(0..count))?;
                    }
                }
                (at, log_start) = (page.next, page.log_start.0.max(0));
            }
            (end, step) = (start, step.saturating_mul(2));
        }
        Ok(())
    }

    /// `origin` is the offset that the first sent record would have if all were in this batch.
    fn compare(
        &mut self,
        batch: &StoredBatch,
        origin: i64,
        indexes: &Range<usize>,
    ) -> Result<(), RequestError> {
        for record in tidemill_record::records(&batch.bytes, &Limits::DEFAULT).map_err(|e| unreadable(&e))? {
            let record = record.map_err(|e| unreadable(&e))?;
            let offset = batch.base_offset.0 + i64::from(record.offset_delta);
            if let Some(index) = usize::try_from(offset - origin).ok().filter(|i| indexes.contains(i)) {
                self.differs |= !is_same(&self.sent[index], &record.into());
                (self.offsets[index], self.is_compared[index]) = (Some(Offset(offset)), true);
            }
        }
        Ok(())
    }
}

fn unreadable(error: &BatchError) -> RequestError {
    RequestError::internal("read a batch", &error.to_string())
}

/// The error of a request that could not find out what an earlier attempt has stored.
pub fn cannot_compare(cause: RequestError) -> RequestError {
    if cause.code() == ErrorCode::UnknownTopic {
        return cause;
    }
    RequestError::outcome_unknown(format!("cannot compare the records with an earlier attempt: {cause}"))
}
