//! Rolls a log of tiny runs before its file is full, so that little data is ever unsorted and unpacked.

use std::sync::atomic::Ordering;

use uuid::Uuid;

use super::core::Core;
use crate::{
    format::block_up,
    rewrite::{
        runs::{Priority, Runs, TINY_RUN},
        sort,
    },
    shared::Shared,
};

/// An early roll comes after at least one part in this many of `segment_bytes`.
const LEAST_SHARE: u64 = 8;
/// With fewer bytes for each ledger, the sorted runs would still be short.
const BYTES_PER_LEDGER: u64 = 256 << 10;
/// Every segment costs a file, a row in the control file and memory, so segments grow with the lane once it has about this many.
const SEGMENTS_PER_LANE: u64 = 4096;

/// What is planned for the active segment.
#[derive(Debug, Default)]
pub(crate) struct EarlyRoll {
    /// The bytes that it had when it was last measured.
    measured: u64,
    /// The offset from which it is rolled, as soon as the next segment is prepared.
    pub(super) at: Option<u64>,
}

impl EarlyRoll {
    /// The size of a file for the same traffic, with room for the index.
    pub(super) fn file_size(&self) -> Option<u64> {
        self.at.map(|at| block_up(at + at / 16))
    }
}

/// The bytes after which a log of tiny runs is rolled. It is less by up to an eighth, drawn from the segment's uuid, so that the bookies of
/// an ensemble do not roll together.
fn target_bytes(segment_bytes: u64, ledgers: u64, lane_bytes: u64, uuid: Uuid) -> u64 {
    let most =
        (segment_bytes / LEAST_SHARE).max(ledgers * BYTES_PER_LEDGER).max(lane_bytes / SEGMENTS_PER_LANE);
    most - uuid.as_u64_pair().1 % (most / 8)
}

impl Core {
    /// Measures the active segment halfway to the earliest roll, and again whenever it has doubled.
    pub(super) fn plan_early_roll(&mut self, shared: &Shared) {
        let Some(active) = &mut self.active else { return };
        let (segment, segment_bytes) = (&active.segment, shared.config.segment_bytes);
        // Sorting drops the padding of groups, so a log that is mostly padding has to be longer.
        let bytes = active.data_end.min(2 * segment.live());
        if bytes < (segment_bytes / LEAST_SHARE / 2).max(2 * active.early.measured)
            || !shared.packs()
            || !sort::is_enabled(shared)
        {
            return;
        }
        let lane_bytes = self.lane.segments.read().values().map(|s| s.live()).sum();
        let target = target_bytes(segment_bytes, self.touched.len() as u64, lane_bytes, segment.uuid);
        let at = active.data_end.saturating_mul(target) / bytes;
        let is_early = at < segment_bytes / 4 * 3
            && !self.lane.is_short_lived.load(Ordering::Relaxed)
            // A run has at least one entry, so this spares large batches the measurement.
            && segment.live() < TINY_RUN * active.rows
            && Runs::of_active(shared, segment).priority(segment_bytes) == Priority::Urgent;
        active.early = EarlyRoll { measured: bytes, at: is_early.then_some(at) };
    }

    /// Whether the active segment should be rolled although it has room.
    pub(super) fn is_early_roll_due(&self) -> bool {
        self.next.is_ready()
            && self.active.as_ref().is_some_and(|a| a.early.at.is_some_and(|at| a.data_end >= at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_ledgers_and_large_lanes_get_longer_logs() {
        let mib = |ledgers, lane_bytes| target_bytes(256 << 20, ledgers, lane_bytes, Uuid::nil()) >> 20;
        assert_eq!([mib(100, 1 << 30), mib(400, 1 << 30), mib(100, 1 << 39)], [32, 100, 128]);
    }

    #[test]
    fn bookies_roll_at_different_sizes() {
        let mib = |n: u128| target_bytes(256 << 20, 1, 0, Uuid::from_u128(n << 20)) >> 20;
        assert_eq!([0, 1, 3, 4].map(mib), [32, 31, 29, 32]);
    }
}
