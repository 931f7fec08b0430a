//! How much each bookie stores, including the replicas that are on their way to it. Pure.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_ledger::BookieTable;
use tidemill_proto::meta::CapacityReport;
use tidemill_types::{BookieId, BookieState, LedgerRecord};

use super::stored::Stored;

/// One bookie. Sizes are the payload bytes of closed ledgers.
#[derive(Debug, Default)]
pub(super) struct Load {
    pub(super) ledgers: u64,
    /// What a drain has to copy, and what it leaves to the bucket.
    pub(super) to_copy: u64,
    pub(super) offloaded: u64,
    /// The part of `to_copy` that no repair is working on.
    pub(super) unassigned: u64,
    /// The targets of the repairs of its ledgers.
    pub(super) receivers: BTreeSet<BookieId>,
    /// What it will store once the current repairs and moves end, and the part of that which [lasts](Stored::lasts).
    planned: u64,
    lasting: u64,
    is_draining: bool,
    capacity: u64,
}

/// The loads during one pass.
#[derive(Debug, Default)]
pub(super) struct Loads(BTreeMap<BookieId, Load>);

impl Loads {
    pub(super) fn new(
        table: &BookieTable,
        ledgers: &[Stored<'_>],
        reports: &BTreeMap<BookieId, CapacityReport>,
    ) -> Self {
        // A bookie that has not reported its size counts as one of the largest.
        let largest = reports.values().map(|report| report.total_bytes).max().unwrap_or(0).max(1);
        let mut loads = Self::default();
        for bookie in table.iter() {
            let reported =
                reports.get(&bookie.id).map(|report| report.total_bytes).filter(|bytes| *bytes > 0);
            let (capacity, is_draining) =
                (reported.unwrap_or(largest), bookie.state == BookieState::Draining);
            loads.0.insert(bookie.id, Load { capacity, is_draining, ..Load::default() });
        }
        for stored in ledgers {
            let bytes = stored.ledger.length.unwrap_or(0);
            for member in members(stored.ledger) {
                let Some(load) = loads.0.get_mut(&member) else { continue };
                load.ledgers += 1;
                load.planned += bytes;
                load.lasting += if stored.lasts { bytes } else { 0 };
                if stored.is_offloaded {
                    load.offloaded += bytes;
                } else {
                    load.to_copy += bytes;
                    load.unassigned += bytes;
                }
            }
            if let Some(repair) = &stored.ledger.repair {
                loads.assign(*stored, repair.target);
            }
        }
        loads
    }

    pub(super) fn get(&self, bookie: BookieId) -> Option<&Load> {
        self.0.get(&bookie)
    }

    /// Whether a draining bookie still has ledgers.
    pub(super) fn is_any_draining(&self) -> bool {
        self.0.values().any(|load| load.is_draining && load.ledgers > 0)
    }

    /// Records that `target` is getting a replica.
    pub(super) fn assign(&mut self, stored: Stored<'_>, target: BookieId) {
        let bytes = stored.ledger.length.unwrap_or(0);
        let mut is_new = true;
        for member in members(stored.ledger) {
            is_new &= member != target;
            if let Some(load) = self.0.get_mut(&member).filter(|_| !stored.is_offloaded) {
                load.unassigned = load.unassigned.saturating_sub(bytes);
                if load.is_draining {
                    load.receivers.insert(target);
                }
            }
        }
        if let Some(load) = self.0.get_mut(&target).filter(|_| is_new) {
            load.planned += bytes;
            load.lasting += if stored.lasts { bytes } else { 0 };
        }
    }

    /// Records that `source` is giving up a replica that lasts.
    pub(super) fn release(&mut self, source: BookieId, bytes: u64) {
        if let Some(load) = self.0.get_mut(&source) {
            load.planned = load.planned.saturating_sub(bytes);
            load.lasting = load.lasting.saturating_sub(bytes);
        }
    }

    /// The share of a bookie's disks that lasting data would take after a `change`, in bytes.
    pub(super) fn lasting_share(&self, bookie: BookieId, change: f64) -> f64 {
        self.get(bookie).map_or(0.0, |load| (load.lasting as f64 + change) / load.capacity as f64)
    }

    /// Those of the `best` spares that should get a ledger of this size from `leaving`. It is never none of them.
    ///
    /// A drain skips a spare that is already fuller than another would be with the whole rest of the drain. So a new, empty bookie gets
    /// everything, and bookies that are equally full share the work. Other repairs use all spares, because replicas are missing.
    pub(super) fn receivers(
        &self,
        best: &[BookieId],
        leaving: Option<BookieId>,
        bytes: u64,
    ) -> Vec<BookieId> {
        let Some(drained) = leaving.and_then(|b| self.get(b)).filter(|load| load.is_draining) else {
            return best.to_vec();
        };
        let share = |bookie: BookieId, more: u64| {
            self.get(bookie).map_or(0.0, |load| (load.planned + more) as f64 / load.capacity as f64)
        };
        let rest = drained.unassigned.saturating_sub(bytes);
        let level = best.iter().map(|b| share(*b, rest)).fold(f64::INFINITY, f64::min);
        best.iter().copied().filter(|b| share(*b, 0) <= level).collect()
    }
}

/// Each bookie of the ledger's fragments, once.
pub(super) fn members(ledger: &LedgerRecord) -> Vec<BookieId> {
    let mut all: Vec<_> = ledger.fragments.iter().flat_map(|f| &f.ensemble).copied().collect();
    all.sort_unstable();
    all.dedup();
    all
}
