//! A lane that starts small: its segments and its reserve grow with its use, up to their configured sizes.

use std::sync::atomic::Ordering;

use super::{core::Core, headroom::spare_bytes};
use crate::{config::EngineConfig, format::BLOCK, shared::Shared};

/// Three quarters of it must still make a useful reserve.
const LEAST_SEGMENT: u64 = 1 << 20;
/// Use beyond one part in this many of the disk causes no growth. The reserve never shrinks, and other bookies may share the disk.
const GROWTH_SHARE: u64 = 64;

/// The size of a new segment in a lane that has used this many bytes: at least twice as many, so that a few rolls reach the full size.
fn segment_bytes(config: &EngineConfig, used: u64) -> u64 {
    let Some(first) = config.first_segment_bytes else { return config.segment_bytes };
    let mut size = first.max(LEAST_SEGMENT) / BLOCK * BLOCK;
    while size < used.saturating_mul(2) && size < config.segment_bytes {
        size *= 2;
    }
    size.min(config.segment_bytes)
}

/// The reserve beside segments of this size. Beside one of 16 MiB, recovery can still write an entry of 8 MiB.
fn reserve_bytes(config: &EngineConfig, segment: u64) -> u64 {
    let most = if segment < config.segment_bytes { segment / 4 * 3 / BLOCK * BLOCK } else { segment };
    config.reserve_bytes.min(most)
}

impl Core {
    /// The size of the next segment.
    pub(super) fn segment_bytes(&self, shared: &Shared) -> u64 {
        self.grown_segment_bytes(shared).min(self.largest_segment_bytes(shared))
    }

    /// The size that the lane has grown to.
    fn grown_segment_bytes(&self, shared: &Shared) -> u64 {
        if shared.config.first_segment_bytes.is_none() {
            return shared.config.segment_bytes;
        }
        // What a queue has written counts even if it is deleted already, because small segments would slow it down.
        let written = shared.counters.bytes_written.load(Ordering::Relaxed);
        let stored = self.lane.segments.read().values().map(|segment| segment.live()).sum();
        let most = shared.disk.space(&self.lane.dir).map_or(u64::MAX, |space| space.total / GROWTH_SHARE);
        segment_bytes(&shared.config, written.max(stored).min(most))
    }

    /// The size that the reserve should have now. It never shrinks, so it must not grow into the headroom.
    pub(super) fn wanted_reserve(&self, shared: &Shared) -> u64 {
        let (grown, whole) =
            (reserve_bytes(&shared.config, self.grown_segment_bytes(shared)), self.whole_reserve(shared));
        let fits =
            || shared.disk.space(&self.lane.dir).is_ok_and(|space| spare_bytes(shared, space) >= grown);
        if grown > whole && fits() { grown } else { whole }
    }

    /// The size of a whole reserve, whose shares are kept for fences. Growth for which the disk had no room does not count.
    pub(super) fn whole_reserve(&self, shared: &Shared) -> u64 {
        let config = &shared.config;
        let (first, full) = (segment_bytes(config, 0), config.segment_bytes);
        self.largest_reserve.clamp(reserve_bytes(config, first), reserve_bytes(config, full))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mib(first: Option<u64>, used: u64) -> (u64, u64) {
        let config =
            EngineConfig { first_segment_bytes: first.map(|mib| mib << 20), ..EngineConfig::new(Vec::new()) };
        let segment = segment_bytes(&config, used << 20);
        (segment >> 20, reserve_bytes(&config, segment) >> 20)
    }

    #[test]
    fn segments_and_the_reserve_grow_to_their_configured_sizes() {
        let sizes = [0, 8, 9, 40, 65, 1 << 40].map(|used| mib(Some(16), used));
        assert_eq!(sizes, [(16, 12), (16, 12), (32, 24), (128, 32), (256, 32), (256, 32)]);
        assert_eq!([mib(None, 0), mib(Some(1_000), 0)], [(256, 32); 2]);
    }
}
