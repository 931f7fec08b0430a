//! The owner's copy of the partition's ledger chain and log start.

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_types::{
    ChainElement, LedgerId, LedgerRecord, LedgerState, Offset, PartitionRecord, Version, meta::PartitionView,
};

use super::tail::Tail;

/// Every change of the chain goes through here, so the tail cache never outlives the ledgers that it was written to.
pub(super) struct Chain {
    inner: Mutex<Inner>,
    tail: Arc<Tail>,
}

struct Inner {
    /// Version of the newest partition record that was applied.
    version: Version,
    elements: Vec<ChainElement>,
    log_start: Offset,
}

impl Chain {
    pub(super) fn new(record: &PartitionRecord, tail: Arc<Tail>) -> Self {
        let inner =
            Inner { version: record.version, elements: record.chain.clone(), log_start: record.log_start };
        Self { inner: Mutex::new(inner), tail }
    }

    /// Applies a partition record from the metadata quorum. Concurrent tasks deliver records in any order, so an older one is
    /// ignored: it would bring back ledgers that compaction or retention removed.
    pub(super) fn update(&self, record: &PartitionRecord) {
        let mut chain = self.inner.lock();
        if record.version < chain.version {
            return;
        }
        let old = std::mem::replace(&mut chain.elements, record.chain.clone());
        // The record may predate ledgers that the appender has linked since.
        let newer = match record.chain.last() {
            Some(last) => old.iter().position(|e| e.ledger == last.ledger).map_or(old.len(), |i| i + 1),
            None => old.iter().take_while(|e| e.base_offset < record.log_start).count(),
        };
        chain.elements.extend_from_slice(&old[newer..]);
        chain.version = record.version;
        chain.log_start = chain.log_start.max(record.log_start);
        // Records leave only at the front. What precedes the first one that stays was deleted or rewritten.
        let first_kept = old.iter().find(|e| chain.elements.iter().any(|kept| kept.ledger == e.ledger));
        let unchanged_from = first_kept.or(chain.elements.last()).map_or(chain.log_start, |e| e.base_offset);
        self.tail.discard_before(unchanged_from.max(chain.log_start));
    }

    /// Adds a ledger that the appender has linked.
    pub(super) fn push(&self, element: ChainElement) {
        let mut chain = self.inner.lock();
        if chain.elements.iter().all(|e| e.ledger != element.ledger) {
            chain.elements.push(element);
        }
    }

    pub(super) fn version(&self) -> Version {
        self.inner.lock().version
    }

    pub(super) fn log_start(&self) -> Offset {
        self.inner.lock().log_start
    }

    /// Runs `f` on the ledgers, oldest first. `f` must not call into the log.
    pub(super) fn with<T>(&self, f: impl FnOnce(&[ChainElement]) -> T) -> T {
        f(&self.inner.lock().elements)
    }

    /// The first and the last ledger.
    pub(super) fn ends(&self) -> Option<(LedgerId, LedgerId)> {
        self.with(|chain| Some((chain.first()?.ledger, chain.last()?.ledger)))
    }

    /// The ledger that contains `offset`. Of several with the same base offset, only the last has records.
    pub(super) fn ledger_of(&self, offset: Offset) -> Option<ChainElement> {
        self.with(|chain| {
            chain.get(chain.partition_point(|e| e.base_offset <= offset).checked_sub(1)?).cloned()
        })
    }

    pub(super) fn shrink(&self) {
        self.inner.lock().elements.shrink_to_fit();
    }
}

/// The closed ledgers at the front of a chain, with their base offsets.
pub(super) fn closed_ledgers(view: &PartitionView) -> impl Iterator<Item = (&LedgerRecord, Offset)> {
    (view.ledgers.iter().zip(&view.partition.chain))
        .take_while(|(ledger, _)| ledger.state == LedgerState::Closed)
        .map(|(ledger, element)| (ledger, element.base_offset))
}

/// Position of the newest closed ledger with records. It is known to contain a snapshot of the producer state.
pub(super) fn newest_with_records(view: &PartitionView) -> Option<usize> {
    view.ledgers.iter().rposition(|ledger| ledger.records.is_some_and(|n| n > 0) && !ledger.is_gap())
}
