//! The size limit of a topic that refuses new records at `retention.bytes`.
//!
//! It is checked for every append, so the appender keeps a running size instead of asking the quorum.

use tidemill_types::{ChainElement, LedgerRecord, Offset, meta::PartitionView};

use super::{
    Appender,
    state::{Request, State},
};
use crate::{ProduceError, config::refusing_size};

impl State {
    fn size_and_limit(&self) -> Option<(u64, u64)> {
        let limit = refusing_size(&self.config)?;
        let open =
            self.open.as_ref().filter(|open| open.data_entries > 0).map_or(0, |open| open.writer.length());
        let queued: u64 = self.queued.iter().map(|entry| entry.bytes as u64).sum();
        Some((self.closed_bytes + open + queued, limit))
    }

    /// The error for new records while the partition is at its limit.
    fn fullness(&self) -> Option<ProduceError> {
        let (bytes, limit) = self.size_and_limit()?;
        (bytes >= limit).then_some(ProduceError::Full { bytes, limit })
    }

    /// The error for the batches of `request` if they are new. Transaction markers are never refused.
    pub(super) fn refusal(&self, request: &Request) -> Option<ProduceError> {
        if request.batches.first().is_some_and(|batch| batch.header.attributes.is_control()) {
            return None;
        }
        if let Some(error) = self.read_only() {
            return Some(error);
        }
        if request.reservation.as_ref().is_some_and(|reservation| !reservation.allows_new) {
            return Some(ProduceError::NotDuplicate);
        }
        self.fullness()
    }

    /// Adds a ledger that has just been closed. `bytes` may be too high, so it is corrected from the quorum.
    pub(super) fn add_closed(&mut self, bytes: u64) {
        self.closed_bytes += bytes;
        self.is_size_stale = true;
    }
}

/// The bytes of a closed ledger, unless it has no record at or after the log start.
pub(super) fn live_bytes(ledger: &LedgerRecord, element: &ChainElement, log_start: Offset) -> u64 {
    let records = ledger.records.unwrap_or(0);
    let is_live = records > 0 && element.base_offset.0.saturating_add_unsigned(records) > log_start.0;
    if is_live { ledger.length.unwrap_or(0) } else { 0 }
}

impl Appender {
    pub(in crate::partition) fn is_full(&self) -> bool {
        self.state.lock().fullness().is_some()
    }

    pub(in crate::partition) fn size_and_limit(&self) -> Option<(u64, u64)> {
        self.state.lock().size_and_limit()
    }

    /// Call it after records or ledgers were removed.
    pub(in crate::partition) fn note_shrunk(&self) {
        self.state.lock().is_size_stale = true;
        self.owner.maintain_soon();
    }

    /// Reads the size again if the topic needs it and it has changed. After a failure, the next maintenance does.
    pub(in crate::partition) async fn refresh_size(&self) {
        if self.needs_size()
            && let Err(error) = self.refresh().await
        {
            tracing::debug!(partition = %self.owner.id, %error, "cannot read the partition's size; will retry");
        }
    }

    pub(in crate::partition) fn needs_size(&self) -> bool {
        let state = self.state.lock();
        state.is_size_stale && refusing_size(&state.config).is_some()
    }

    /// Takes the size from a view, unless the chain has changed since that was read.
    pub(super) fn note_size(&self, view: &PartitionView) {
        let mut state = self.state.lock();
        let (last, open) = (view.ledgers.last(), state.open.as_ref().map(|open| open.ledger));
        let is_current = view.partition.version >= self.chain.version()
            && last.map(|ledger| ledger.id) == self.chain.ends().map(|(_, last)| last)
            && last.is_none_or(|ledger| open.map_or(ledger.length.is_some(), |open| open == ledger.id));
        if is_current {
            let closed = view.ledgers.iter().zip(&view.partition.chain).filter(|(l, _)| Some(l.id) != open);
            state.closed_bytes =
                closed.map(|(l, element)| live_bytes(l, element, view.partition.log_start)).sum();
            state.is_size_stale = false;
        }
    }
}
