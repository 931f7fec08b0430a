//! Hides markers, aborted batches and open transactions. It wraps every read, whatever serves it: the tail cache, bookies or
//! object storage.

use tidemill_record::{BatchHeader, records};
use tidemill_transaction::{Isolation, PartitionTransactions};
use tidemill_types::{LedgerId, Offset};

use super::{MAX_RESTARTS, Reader, chain_keeps_changing, offsets::Hit, release_removed};
use crate::{
    FetchError, Gap, ListedOffset, ReadResult, StoredBatch,
    partition::entries::{STORED_LIMITS, corrupt},
};

/// Bytes of one read while looking for a committed record by time.
const SEARCH_BYTES: usize = 256 << 10;

/// The header of a marker or a transactional batch; `None` for any other batch.
pub(in crate::partition) fn transactional_header(batch: &StoredBatch) -> Option<BatchHeader> {
    BatchHeader::parse(&batch.bytes).ok().filter(|header| header.attributes.is_transactional())
}

impl Reader<'_> {
    pub(in crate::partition) async fn read_visible(
        &self,
        offset: Offset,
        max_bytes: usize,
        isolation: Isolation,
    ) -> Result<ReadResult, FetchError> {
        let committed = isolation == Isolation::ReadCommitted;
        if committed && let Some(high_watermark) = self.held_back(offset) {
            let log_start = self.log_start()?;
            // A replaced owner does not know that the transaction has ended.
            self.appender.prove_ownership().await?;
            return Ok(ReadResult {
                batches: Vec::new(),
                high_watermark,
                log_start,
                next_offset: offset,
                gap: None,
            });
        }
        for _ in 0..=MAX_RESTARTS {
            let first_ledger = self.first_ledger();
            let mut read = self.read(offset, max_bytes).await?;
            let bytes_read = read.batches.iter().map(|batch| batch.bytes.len()).sum();
            if committed {
                cut(&mut read, self.appender.last_stable_offset(), offset);
            }
            if !read.batches.iter().any(|batch| transactional_header(batch).is_some()) {
                release_removed(&mut read.batches, bytes_read);
                return Ok(read);
            }
            let mut aborted = std::collections::BTreeSet::new();
            if committed {
                let found = Box::pin(self.find_aborted(&read.batches)).await;
                // Compaction and retention may have removed the markers of these batches since they were read.
                if self.first_ledger() != first_ledger {
                    continue;
                }
                aborted = found?;
            }
            read.batches.retain(|batch| {
                transactional_header(batch)
                    .is_none_or(|h| !h.attributes.is_control() && !aborted.contains(&batch.base_offset))
            });
            release_removed(&mut read.batches, bytes_read);
            return Ok(read);
        }
        Err(chain_keeps_changing())
    }

    /// The first committed record from `hit` on with a timestamp of at least `ms`. `first_ledger` is from before the hit was read.
    pub(super) async fn committed_from(
        &self,
        (found, batch): Hit,
        ms: i64,
        first_ledger: Option<LedgerId>,
    ) -> Result<Option<ListedOffset>, FetchError> {
        if found.offset >= self.appender.last_stable_offset() {
            return Ok(None);
        }
        let is_committed = match transactional_header(&batch) {
            None => true,
            Some(header) if header.attributes.is_control() => false,
            Some(_) => {
                let aborted = Box::pin(self.find_aborted(&[batch])).await;
                // Compaction and retention may have removed its marker meanwhile.
                self.first_ledger() == first_ledger && aborted?.is_empty()
            }
        };
        if is_committed { Ok(Some(found)) } else { self.find_committed(found.offset, ms).await }
    }

    /// The first committed record at or after `from` with a timestamp of at least `ms`.
    async fn find_committed(&self, mut from: Offset, ms: i64) -> Result<Option<ListedOffset>, FetchError> {
        let end = self.appender.last_stable_offset();
        while from < end {
            let read = self.read_visible(from, SEARCH_BYTES, Isolation::ReadCommitted).await?;
            for batch in &read.batches {
                for record in records(&batch.bytes, &STORED_LIMITS).map_err(corrupt)? {
                    let record = record.map_err(corrupt)?;
                    let offset = Offset(batch.base_offset.0 + i64::from(record.offset_delta));
                    if record.timestamp >= ms && offset >= from {
                        return Ok(Some(ListedOffset { offset, timestamp_ms: record.timestamp }));
                    }
                }
            }
            from = read.next_offset;
        }
        Ok(None)
    }

    /// The high watermark, if `offset` is between the start of an open transaction and it.
    fn held_back(&self, offset: Offset) -> Option<Offset> {
        self.appender.with_transactions(|t, high_watermark| {
            let first = t.and_then(PartitionTransactions::first_unstable)?;
            (first..=high_watermark).contains(&offset).then_some(high_watermark)
        })
    }

    /// It changes whenever compaction or retention removes a ledger.
    pub(super) fn first_ledger(&self) -> Option<LedgerId> {
        self.chain.ends().map(|(first, _)| first)
    }
}

/// Removes everything from the last stable offset on, from a read at `offset`.
fn cut(read: &mut ReadResult, stable: Offset, offset: Offset) {
    let end = stable.max(offset);
    if read.next_offset > end {
        read.next_offset = end;
        // Not `end`: a batch of an open transaction can start before `offset`.
        read.batches.retain(|batch| batch.base_offset < stable);
        read.gap = read.gap.filter(|gap| gap.from < end).map(|gap| Gap { to: gap.to.min(end), ..gap });
    }
}
