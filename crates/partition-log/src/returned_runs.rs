//! The entries of catch-up reads that were all returned, over all partitions. They are needed again only if a response was
//! truncated, so their memory counts as free, and the oldest are evicted when a read needs it.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tidemill_memory::Charge;
use tidemill_types::PackedRun;

#[derive(Clone, Default)]
pub(crate) struct ReturnedRuns(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    /// By the order in which they came.
    runs: BTreeMap<u64, (PackedRun, Charge)>,
    next_key: u64,
    bytes: usize,
}

impl Inner {
    fn remove(&mut self, key: u64) -> Option<(PackedRun, Charge)> {
        let (entries, charge) = self.runs.remove(&key)?;
        self.bytes -= charge.bytes();
        Some((entries, charge))
    }
}

impl ReturnedRuns {
    pub(crate) fn keep(&self, entries: PackedRun, charge: Charge) -> Ticket {
        let mut inner = self.0.lock();
        let key = inner.next_key;
        inner.next_key += 1;
        inner.bytes += charge.bytes();
        inner.runs.insert(key, (entries, charge));
        Ticket { runs: self.clone(), key }
    }

    /// What evicting all of them would free.
    pub(crate) fn bytes(&self) -> usize {
        self.0.lock().bytes
    }

    /// Returns whether there was one.
    pub(crate) fn evict_oldest(&self) -> bool {
        let mut inner = self.0.lock();
        let oldest = inner.runs.keys().next().copied();
        let evicted = oldest.and_then(|key| inner.remove(key));
        drop(inner);
        evicted.is_some()
    }
}

/// The claim to the entries of one run. Dropping it frees them.
pub(crate) struct Ticket {
    runs: ReturnedRuns,
    key: u64,
}

impl Ticket {
    /// Takes the entries back, unless they were evicted.
    pub(crate) fn redeem(&self) -> Option<(PackedRun, Charge)> {
        self.runs.0.lock().remove(self.key)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        drop(self.redeem());
    }
}
