//! Offset lookups by position and by timestamp.

use tidemill_record::records;
use tidemill_types::{EntryId, LedgerId, Offset};

use super::{Reader, search::search};
use crate::{
    FetchError, ListedOffset, OffsetSpec, StoredBatch,
    envelope::Kind,
    partition::entries::{STORED_LIMITS, batches_of, envelope_of, fetch_error, read_envelope},
};

impl Reader<'_> {
    pub(in crate::partition) async fn list_offset(
        &self,
        spec: OffsetSpec,
    ) -> Result<Option<ListedOffset>, FetchError> {
        self.log_start()?;
        // A replaced owner knows an older log start and an older end. After the proof, everything acknowledged so far is visible.
        self.appender.prove_ownership().await?;
        let at = |offset| Some(ListedOffset { offset, timestamp_ms: -1 });
        match spec {
            OffsetSpec::Earliest => Ok(at(self.log_start()?)),
            OffsetSpec::Latest => Ok(at(self.tail.high_watermark())),
            OffsetSpec::Timestamp(ms) if self.tail.acked().max_timestamp_ms < ms => Ok(None),
            OffsetSpec::Timestamp(ms) => self.retry_if_chain_changed(|| self.find_time(ms)).await,
        }
    }

    /// Finds the first record in the log with a timestamp of at least `ms`. Every envelope has the largest timestamp
    /// so far, which never decreases, so both the ledger and the entry are found by binary search.
    async fn find_time(&self, ms: i64) -> Result<Option<ListedOffset>, FetchError> {
        let (log_start, end) = (self.log_start()?, self.tail.high_watermark());
        let mut chain: Vec<LedgerId> =
            self.chain.with(|chain| chain.iter().filter(|e| e.base_offset < end).map(|e| e.ledger).collect());
        let (mut low, mut high) = (0, self.narrow_by_time(&mut chain, ms).await?);
        while low < high {
            let middle = low + (high - low) / 2;
            let handle = self.open(chain[middle]).await?;
            // The first entry has the largest timestamp before the ledger. An empty ledger must not end the search.
            let before = if handle.is_empty() {
                i64::MAX
            } else {
                read_envelope(&*handle, EntryId::FIRST, log_start).await?.max_timestamp_so_far_ms
            };
            if before < ms {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        for element in &chain[low.saturating_sub(1)..] {
            let found =
                self.find_time_in(&self.ledgers_from_time(*element, ms).await?, ms, log_start).await?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    async fn find_time_in(
        &self,
        ledgers: &[LedgerId],
        ms: i64,
        log_start: Offset,
    ) -> Result<Option<ListedOffset>, FetchError> {
        for ledger in ledgers {
            let (handle, index) = self.open_indexed(*ledger).await?;
            if handle.is_empty() {
                continue;
            }
            let bounds = index.map_or((EntryId::FIRST, None), |i| i.around_time(ms));
            let first = search(&*handle, bounds, log_start, |e| {
                e.max_timestamp_so_far_ms >= ms && e.next_offset() > log_start
            })
            .await?;
            // The first candidate is the result, unless records before the log start hold the largest timestamp.
            let Some(mut at) = first else { continue };
            while at <= handle.last_entry() {
                let heads = handle
                    .read_heads(at, handle.last_entry())
                    .await
                    .map_err(|e| fetch_error(&e, log_start))?;
                for head in heads {
                    let envelope = envelope_of(&head.envelope)?;
                    at = head.header.entry.next();
                    if envelope.kind != Kind::Data || envelope.max_timestamp_ms < ms {
                        continue;
                    }
                    let entry = handle
                        .read(head.header.entry)
                        .await
                        .map_err(|e| fetch_error(&e, envelope.base_offset))?;
                    let mut batches = Vec::new();
                    batches_of(&envelope, entry.body(), log_start, &mut batches)?;
                    if let Some(found) = batches.iter().find_map(|b| record_at(b, ms, log_start)) {
                        return Ok(Some(found));
                    }
                }
            }
        }
        Ok(None)
    }
}

/// The first record of a batch at or after `from` with a timestamp of at least `ms`.
fn record_at(b: &StoredBatch, ms: i64, from: Offset) -> Option<ListedOffset> {
    let header = tidemill_record::BatchHeader::parse(&b.bytes).ok()?;
    if header.max_timestamp < ms {
        return None;
    }
    let Ok(opened) = records(&b.bytes, &STORED_LIMITS) else {
        // The record is somewhere in this batch, which cannot be decoded.
        return Some(ListedOffset { offset: b.base_offset.max(from), timestamp_ms: header.max_timestamp });
    };
    for record in opened {
        let Ok(record) = record else { break };
        let offset = Offset(b.base_offset.0 + i64::from(record.offset_delta));
        if record.timestamp >= ms && offset >= from {
            return Some(ListedOffset { offset, timestamp_ms: record.timestamp });
        }
    }
    None
}
