//! Decides which entries of the active segment keep their bytes in memory.

use std::{collections::VecDeque, sync::Arc};

use tidemill_types::LedgerId;

use crate::ledger::Ledger;

/// The memory of a cached entry besides its bytes: its slot here, and the headers of its buffer.
const ENTRY_OVERHEAD: usize = 128;

/// The newest entries of a lane. Their bytes are in the rows of their ledgers.
#[derive(Debug, Default)]
pub(super) struct RecentEntries {
    /// Each entry with its memory, the oldest first.
    entries: VecDeque<(Arc<Ledger>, i64, usize)>,
    bytes: usize,
}

impl RecentEntries {
    /// Adds an entry of `len` bytes, and evicts the oldest ones beyond `max_bytes`.
    pub(super) fn push(&mut self, ledger: &Arc<Ledger>, entry: i64, len: usize, max_bytes: usize) {
        let size = len + ENTRY_OVERHEAD;
        self.entries.push_back((Arc::clone(ledger), entry, size));
        self.bytes += size;
        while self.bytes > max_bytes {
            let Some((ledger, entry, size)) = self.entries.pop_front() else { break };
            self.bytes -= size;
            ledger.state.lock().forget_bytes(entry);
        }
    }

    /// Removes the entries of deleted ledgers, which would keep their handles alive and displace other entries.
    pub(super) fn remove_ledgers(&mut self, mut deleted: Vec<LedgerId>) {
        if deleted.is_empty() {
            return;
        }
        deleted.sort_unstable();
        self.entries.retain(|(ledger, _, size)| {
            let is_deleted = deleted.binary_search(&ledger.id).is_ok();
            if is_deleted {
                self.bytes -= size;
            }
            !is_deleted
        });
    }

    /// Call it after the rows have been dropped.
    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger(id: u64) -> Arc<Ledger> {
        Arc::new(Ledger::new(LedgerId(id), 0, false))
    }

    #[test]
    fn small_entries_count_with_their_overhead() {
        let (mut recent, ledger) = (RecentEntries::default(), ledger(1));
        for entry in 0..1_000 {
            recent.push(&ledger, entry, 2, 1_300);
        }
        assert_eq!((recent.entries.len(), recent.bytes), (10, 1_300));
    }

    #[test]
    fn a_deleted_ledger_keeps_no_entry() {
        let (mut recent, ledgers) = (RecentEntries::default(), [1, 2, 3].map(ledger));
        for entry in 0..2 {
            for ledger in &ledgers {
                recent.push(ledger, entry, 72, usize::MAX);
            }
        }
        recent.remove_ledgers(vec![LedgerId(3), LedgerId(1)]);
        assert_eq!(ledgers.each_ref().map(Arc::strong_count), [1, 3, 1]);
        assert_eq!(recent.bytes, 400);
    }
}
