//! Where the consumers of evicted runs continue. Positions are hints: without one, a fetch searches the ledger.

use std::{collections::VecDeque, time::Duration};

use tidemill_memory::{Charge, Pool};
use tidemill_types::{EntryId, LedgerId, Offset};

/// Positions that are remembered per partition.
const MAX_POSITIONS: usize = 1_000;
const MIN_CAPACITY: usize = 8;

/// What a run has returned, without its entries.
pub(super) struct Position {
    pub(super) ledger: LedgerId,
    /// The first offset, and the entry to read for it.
    pub(super) start: (Offset, EntryId),
    /// The offset after the returned ones, and the entry to read for it.
    pub(super) end: (Offset, EntryId),
    /// The last readable entry at the time of the read.
    pub(super) last: EntryId,
    pub(super) used: Duration,
}

/// The positions of a partition.
#[derive(Default)]
pub(super) struct Positions {
    /// The least recently used first.
    list: VecDeque<Position>,
    /// For the capacity of `list`.
    memory: Charge,
}

impl Positions {
    /// Adds a position. It replaces the oldest if the list cannot grow.
    pub(super) fn push(&mut self, position: Position, pool: &Pool) {
        if self.list.len() < self.list.capacity() || self.grow(pool) || self.list.pop_front().is_some() {
            self.list.push_back(position);
        }
    }

    fn grow(&mut self, pool: &Pool) -> bool {
        let capacity = (2 * self.list.len()).clamp(MIN_CAPACITY, MAX_POSITIONS);
        let bytes = capacity * size_of::<Position>();
        // An empty pool would accept any size.
        if capacity <= self.list.len() || bytes as u64 > pool.room() {
            return false;
        }
        let Some(memory) = pool.try_charge(None, bytes) else { return false };
        self.memory = memory;
        self.list.reserve_exact(capacity - self.list.len());
        true
    }

    /// Takes the position that contains `offset` and ends closest to it, if that is closer than `distance`.
    pub(super) fn take_closer(
        &mut self,
        ledger: LedgerId,
        offset: Offset,
        distance: i64,
    ) -> Option<Position> {
        if distance == 0 {
            return None;
        }
        let contains = |p: &Position| p.ledger == ledger && (p.start.0..=p.end.0).contains(&offset);
        let candidates = self.list.iter().enumerate().filter(|(_, p)| contains(p));
        let (closest, i) = candidates.map(|(i, p)| (p.end.0.0 - offset.0, i)).min()?;
        if closest < distance { self.list.remove(i) } else { None }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Drops the positions that were not used within `timeout`, and returns spare memory.
    pub(super) fn expire(&mut self, now: Duration, timeout: Duration) {
        self.list.retain(|p| now.saturating_sub(p.used) < timeout);
        self.list.shrink_to(2 * self.list.len());
        self.memory.set(self.list.capacity() * size_of::<Position>());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: u64 = size_of::<Position>() as u64;
    const TIMEOUT: Duration = Duration::from_secs(30);

    fn filled(count: i64, pool: &Pool) -> Positions {
        let mut positions = Positions::default();
        for n in 0..count {
            let at = (Offset(n), EntryId(n));
            let position =
                Position { ledger: LedgerId(1), start: at, end: at, last: EntryId(n), used: Duration::ZERO };
            positions.push(position, pool);
        }
        positions
    }

    #[test]
    fn a_partition_keeps_the_newest_positions_until_they_expire() {
        let pool = Pool::fixed(1 << 20);
        let mut positions = filled(1_500, &pool);
        assert_eq!((positions.list.len(), pool.used()), (1_000, 1_000 * BYTES));
        let mut has = |ledger, offset| positions.take_closer(LedgerId(ledger), Offset(offset), 1).is_some();
        assert_eq!([has(1, 499), has(2, 500), has(1, 500), has(1, 500)], [false, false, true, false]);
        positions.expire(TIMEOUT, TIMEOUT);
        assert_eq!((positions.list.capacity(), pool.used()), (0, 0));
    }

    #[test]
    fn the_positions_of_all_partitions_stay_within_the_pool() {
        let pool = Pool::fixed(500 * BYTES);
        let all: Vec<Positions> = (0..50).map(|_| filled(1_000, &pool)).collect();
        let capacity = all.iter().map(|positions| positions.list.capacity() as u64).sum::<u64>();
        assert!((450..=500).contains(&capacity), "{capacity}");
        assert_eq!(pool.used(), capacity * BYTES);
    }
}
