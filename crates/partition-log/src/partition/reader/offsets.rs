//! Offset lookups by position and by timestamp.

use tidemill_record::records;
use tidemill_transaction::Isolation;
use tidemill_types::{Entry, EntryId, LedgerId, Offset};

use super::{Reader, time_search::TimeSearch};
use crate::{
    FetchError, ListedOffset, OffsetSpec, StoredBatch,
    envelope::Envelope,
    partition::entries::{STORED_LIMITS, envelope_of, fetch_error, stored_batches},
    source::Window,
};

/// Bytes of the tail cache that a lookup by time searches before it asks a bookie: twice the spacing of an index.
const CACHED_BYTES: usize = 128 << 10;
/// Bytes of whole entries that a lookup reads at once. From 64 KiB on, a bookie would queue the read with those of replays.
const WINDOW_BYTES: usize = 60 << 10;

/// A record that a lookup by time has found, and its batch.
pub(super) type Hit = (ListedOffset, StoredBatch);

impl Reader<'_> {
    pub(in crate::partition) async fn list_visible_offset(
        &self,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> Result<Option<ListedOffset>, FetchError> {
        self.log_start()?;
        // A replaced owner knows an older log start and an older end. After the proof, everything acknowledged so far is visible.
        self.appender.prove_ownership().await?;
        let at = |offset| Some(ListedOffset { offset, timestamp_ms: -1 });
        // It is asked after the lookup, so that it sees a transaction that has begun meanwhile.
        let hides =
            || isolation == Isolation::ReadCommitted && self.appender.with_transactions(|t, _| t.is_some());
        match spec {
            OffsetSpec::Earliest => Ok(at(self.log_start()?)),
            OffsetSpec::Latest => {
                let end = self.tail.high_watermark();
                Ok(at(if hides() { self.appender.last_stable_offset() } else { end }))
            }
            OffsetSpec::Timestamp(ms) if self.tail.acked().max_timestamp_ms < ms => Ok(None),
            OffsetSpec::Timestamp(ms) => {
                let first_ledger = self.first_ledger();
                match Box::pin(self.retry_if_chain_changed(|| self.find_time(ms))).await? {
                    Some(hit) if hides() => Box::pin(self.committed_from(hit, ms, first_ledger)).await,
                    hit => Ok(hit.map(|(found, _)| found)),
                }
            }
        }
    }

    /// Finds the first record in the log with a timestamp of at least `ms`.
    async fn find_time(&self, ms: i64) -> Result<Option<Hit>, FetchError> {
        let log_start = self.log_start()?;
        for element in self.chain_from_time(ms, log_start).await? {
            for ledger in self.ledgers_from_time(element, ms).await? {
                if let Some(hit) = self.find_time_in(ledger, ms, log_start).await? {
                    return Ok(Some(hit));
                }
            }
        }
        Ok(None)
    }

    async fn find_time_in(
        &self,
        ledger: LedgerId,
        ms: i64,
        log_start: Offset,
    ) -> Result<Option<Hit>, FetchError> {
        let (handle, (around, last_ms)) =
            self.open_indexed(ledger, |index, last_ms| (index.around_time(ms, log_start), last_ms)).await?;
        if last_ms.is_some_and(|last_ms| last_ms < ms) {
            return Ok(None);
        }
        if let Some(position) = around.0.or(around.1)
            && let from = position.offset.max(log_start)
            && from < self.tail.high_watermark()
            && let Some(cached) = self.tail.cached(from, CACHED_BYTES)
            && let Some(hit) = first_hit(cached.batches, ms, log_start)
        {
            return Ok(Some(hit));
        }
        let mut search = TimeSearch::new(ms, log_start, around, handle.last_entry(), last_ms);
        let is_indexed = around.0.or(around.1).is_some();
        while let Some((first, last)) = search.window() {
            let window = if first == last {
                handle.read(first).await.map(|entry| Window::Entries(vec![entry]))
            } else if is_indexed && !search.is_scanning() {
                // Only small entries share a range of the index, so their bodies cost less than a second request.
                handle.read_window(first, last, WINDOW_BYTES).await
            } else {
                handle.read_heads(first, last).await.map(Window::Heads)
            };
            let window = window.map_err(|e| fetch_error(&e, log_start))?;
            for candidate in search.advance(&envelopes_of(&window)?) {
                let entry = match entry_in(&window, candidate) {
                    Some(entry) => entry,
                    None => handle.read(candidate).await.map_err(|e| fetch_error(&e, log_start))?,
                };
                if let Some(hit) = first_hit(stored_batches(&entry, log_start)?, ms, log_start) {
                    return Ok(Some(hit));
                }
            }
        }
        Ok(None)
    }
}

fn envelopes_of(window: &Window) -> Result<Vec<(EntryId, Envelope)>, FetchError> {
    let parse = |entry: EntryId, bytes: &[u8]| envelope_of(bytes).map(|envelope| (entry, envelope));
    match window {
        Window::Heads(heads) => heads.iter().map(|head| parse(head.header.entry, &head.envelope)).collect(),
        Window::Entries(entries) => entries.iter().map(|e| parse(e.header().entry, &e.envelope())).collect(),
    }
}

fn entry_in(window: &Window, id: EntryId) -> Option<Entry> {
    let Window::Entries(entries) = window else { return None };
    entries.iter().find(|entry| entry.header().entry == id).cloned()
}

fn first_hit(batches: Vec<StoredBatch>, ms: i64, from: Offset) -> Option<Hit> {
    batches.into_iter().find_map(|batch| record_at(&batch, ms, from).map(|found| (found, batch)))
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
