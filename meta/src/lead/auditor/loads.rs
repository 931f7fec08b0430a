//! How much each bookie stores, including the replicas that are on their way to it. Pure.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_ledger::BookieTable;
use tidemill_types::{BookieId, BookieState, LedgerRecord, LedgerState};

use super::{sizes::Sizes, stored::Stored};
use crate::lead::placement::Capacity;

/// Until a bookie's report includes a copy, one part in this many is added for the padding and the ends of its segments.
const PADDING_SHARE: u64 = 8;

/// One bookie. Sizes are bytes on its disks, unless they are called payload.
#[derive(Debug, Default)]
pub(super) struct Load {
    pub(super) ledgers: u64,
    /// The payload of closed ledgers that a drain has to copy, and that it leaves to the bucket. Copy rates have the same unit.
    pub(super) to_copy: u64,
    pub(super) offloaded: u64,
    /// The part of `to_copy` that no repair is working on.
    pub(super) unassigned: u64,
    /// All its replicas, those that a drain has to copy, and the part of the latter that no repair is working on.
    pub(super) stored: u64,
    pub(super) stored_to_copy: u64,
    stored_unassigned: u64,
    /// The part of `stored_to_copy` that each other bookie cannot receive, because it has those ledgers too.
    pub(super) shared: BTreeMap<BookieId, u64>,
    /// The targets of the repairs of its ledgers.
    pub(super) receivers: BTreeSet<BookieId>,
    /// One of its ledgers waits until another bookie has room.
    pub(super) waits_for_room: bool,
    /// What it will store once the current repairs and moves end, and the part of that which is closed and [lasts](Stored::lasts).
    planned: u64,
    lasting: u64,
    is_draining: bool,
    capacity: u64,
    /// What drains and moves may write to it by its report, and how much of that is spoken for. It has no limit until it reports.
    room: u64,
    taken_room: u64,
    /// It stores copies unpacked.
    unpacks: bool,
}

impl Load {
    /// Counts a replica that takes so many `bytes`.
    fn add<'a>(&mut self, stored: Stored<'_>, bytes: u64, others: impl Iterator<Item = &'a BookieId>) {
        let payload = stored.ledger.length.unwrap_or(0);
        self.ledgers += 1;
        self.stored += bytes;
        self.planned += bytes;
        if stored.lasts && stored.ledger.state == LedgerState::Closed {
            self.lasting += bytes;
        }
        if stored.is_offloaded {
            self.offloaded += payload;
            return;
        }
        self.to_copy += payload;
        self.unassigned += payload;
        self.stored_to_copy += bytes;
        self.stored_unassigned += bytes;
        for other in others {
            *self.shared.entry(*other).or_default() += bytes;
        }
    }
}

/// The loads during one pass.
#[derive(Debug, Default)]
pub(super) struct Loads(BTreeMap<BookieId, Load>);

impl Loads {
    pub(super) fn new(
        table: &BookieTable,
        ledgers: &[Stored<'_>],
        sizes: &Sizes,
        capacities: &BTreeMap<BookieId, Capacity>,
    ) -> Self {
        // A bookie that has not reported its size counts as one of the largest.
        let largest = capacities.values().map(|c| c.report.total_bytes).max().unwrap_or(0).max(1);
        let mut loads = Self::default();
        for bookie in table.iter() {
            let reported = capacities.get(&bookie.id).filter(|c| c.report.total_bytes > 0);
            let load = Load {
                capacity: reported.map_or(largest, |c| c.report.total_bytes),
                room: reported.map_or(u64::MAX, Capacity::copy_room),
                unpacks: reported.is_some_and(|c| !c.report.packs_copies),
                is_draining: bookie.state == BookieState::Draining,
                ..Load::default()
            };
            loads.0.insert(bookie.id, load);
        }
        for stored in ledgers {
            let members = members(stored.ledger);
            for member in &members {
                if let Some(load) = loads.0.get_mut(member) {
                    let others = members.iter().filter(|other| *other != member);
                    load.add(*stored, sizes.of_replica(stored.ledger, *member), others);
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
        let (payload, bytes) = (stored.ledger.length.unwrap_or(0), self.copy_bytes(stored, target));
        let mut is_new = true;
        for member in members(stored.ledger) {
            is_new &= member != target;
            if let Some(load) = self.0.get_mut(&member).filter(|_| !stored.is_offloaded) {
                load.unassigned = load.unassigned.saturating_sub(payload);
                load.stored_unassigned = load.stored_unassigned.saturating_sub(stored.bytes);
                if load.is_draining {
                    load.receivers.insert(target);
                }
            }
        }
        if let Some(load) = self.0.get_mut(&target).filter(|_| is_new) {
            load.planned += bytes;
            load.taken_room += bytes;
            load.lasting += if stored.lasts { bytes } else { 0 };
        }
    }

    /// What a copy of the ledger would take on `target`.
    pub(super) fn copy_bytes(&self, stored: Stored<'_>, target: BookieId) -> u64 {
        let unpacks = self.get(target).is_some_and(|load| load.unpacks);
        if unpacks { stored.bytes.max(stored.ledger.length.unwrap_or(0)) } else { stored.bytes }
    }

    /// Whether a drain or a move may copy the ledger to `target` now. Repairs of missing replicas do not ask.
    pub(super) fn has_room(&self, stored: Stored<'_>, target: BookieId) -> bool {
        let Some(load) = self.get(target) else { return false };
        let taken = load.taken_room + load.taken_room / PADDING_SHARE;
        self.copy_bytes(stored, target) <= load.room.saturating_sub(taken)
    }

    pub(super) fn take_room(&mut self, bookie: BookieId, bytes: u64) {
        if let Some(load) = self.0.get_mut(&bookie) {
            load.taken_room += bytes;
        }
    }

    /// How many of the bytes on the disks of `source` fit on `target`.
    pub(super) fn room_for_drain(&self, target: BookieId, source: BookieId) -> u64 {
        let (Some(target), Some(source)) = (self.get(target), self.get(source)) else { return 0 };
        if !target.unpacks || source.to_copy <= source.stored_to_copy {
            return target.room;
        }
        let room = u128::from(target.room) * u128::from(source.stored_to_copy) / u128::from(source.to_copy);
        u64::try_from(room).unwrap_or(target.room)
    }

    /// Records that the ledger cannot be drained now for lack of room.
    pub(super) fn wait_for_room(&mut self, ledger: &LedgerRecord) {
        for member in members(ledger) {
            if let Some(load) = self.0.get_mut(&member) {
                load.waits_for_room = true;
            }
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

    /// Those of the `best` spares that should get a ledger of this size from `leaving`. It is none only if there are none.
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
        let rest = drained.stored_unassigned.saturating_sub(bytes);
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
