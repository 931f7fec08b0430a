//! Free space that plain adds leave to essential adds, so that consumers can free a full disk.
//!
//! The headroom is used in small segments. Maintenance never touches the active segment or the newest sealed one, so with large
//! segments the same space could not be used again and again.

use std::sync::atomic::Ordering;

use tidemill_runtime::io::Space;

use super::{
    core::Core,
    reserve::{LEAST, Need, margin},
};
use crate::{config::HEADROOM_SEGMENTS, format::BLOCK, report::SpaceState, shared::Shared};

/// The headroom is at most one part in this many of the file system.
const MAX_SHARE: u64 = 4;

#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a share from 0 to 1 of a size"
)]
fn share_of(bytes: u64, share: f64) -> u64 {
    (bytes as f64 * share) as u64
}

/// The size of a segment in the headroom of a file system of `total` bytes. It shrinks with the headroom.
pub(crate) fn small_segment_bytes(shared: &Shared, total: u64) -> u64 {
    let fitting = total / MAX_SHARE / HEADROOM_SEGMENTS / BLOCK * BLOCK;
    shared.config.small_segment_bytes().min(fitting.max(LEAST))
}

/// Free bytes at which no further segment is opened.
fn floor(shared: &Shared, space: Space) -> u64 {
    share_of(space.total, 1.0 - shared.config.space.recovery_until) + margin(shared)
}

/// Free bytes that plain adds leave alone.
pub(super) fn kept_free(shared: &Shared, space: Space) -> u64 {
    floor(shared, space) + shared.config.headroom_bytes.min(space.total / MAX_SHARE)
}

/// Free bytes that can be taken before plain adds are refused.
pub(crate) fn spare_bytes(shared: &Shared, space: Space) -> u64 {
    let above_mark = share_of(space.total, 1.0 - shared.config.space.read_only_at);
    space.free.saturating_sub(kept_free(shared, space).max(above_mark))
}

/// The last bytes of the headroom on a file system of `total` bytes, which only commits and acknowledgements should use. It is
/// more than the half of a small segment at which a lane reports that it has no headroom.
pub(crate) fn kept_for_commits(shared: &Shared, total: u64) -> u64 {
    (shared.config.headroom_bytes.min(total / MAX_SHARE) / 4).max(small_segment_bytes(shared, total) / 8 * 5)
}

/// Whether a segment in the headroom can be created.
fn fits_small_segment(shared: &Shared, space: Space) -> bool {
    space.used_ratio() < shared.config.space.recovery_until
        && space.free >= small_segment_bytes(shared, space.total) + margin(shared)
}

impl Core {
    /// The size, at most `wanted`, of a new segment that leaves the headroom free. `None` if not even a small one does.
    pub(super) fn ordinary_segment_bytes(&self, shared: &Shared, wanted: u64) -> Option<u64> {
        // If the file system does not report its space, creating the file will show whether there is room.
        let Ok(space) = shared.disk.space(&self.lane.dir) else { return Some(wanted) };
        let spare = self.without_copy(space).free.saturating_sub(kept_free(shared, space));
        let room = spare.min(space.free.saturating_sub(floor(shared, space))) / BLOCK * BLOCK;
        (room >= small_segment_bytes(shared, space.total).min(wanted)).then_some(room.min(wanted))
    }

    /// Whether a new segment for these operations can be created without the reserve file.
    pub(super) fn room_for_segment(&self, shared: &Shared, need: Need) -> bool {
        match need {
            Need::Plain => self.ordinary_segment_bytes(shared, shared.config.segment_bytes).is_some(),
            Need::Essential | Need::Urgent => {
                shared.disk.space(&self.lane.dir).map_or(true, |space| fits_small_segment(shared, space))
            }
        }
    }

    /// Publishes how many bytes plain and essential adds can still write.
    pub(super) fn publish_room(&self, shared: &Shared, space: Space) {
        let open = if self.active.as_ref().is_some_and(|a| a.is_reserve) { 0 } else { self.open_bytes() };
        let in_new_segments = if fits_small_segment(shared, space) {
            space.free.saturating_sub(floor(shared, space)).max(small_segment_bytes(shared, space.total))
        } else {
            0
        };
        let (plain, essential) = match self.lane.space_state() {
            SpaceState::ReadWrite => {
                let allocated = open + self.next.bytes() + self.spares.bytes();
                (allocated + spare_bytes(shared, self.without_copy(space)), allocated + in_new_segments)
            }
            SpaceState::ReadOnly => (0, open + in_new_segments),
            SpaceState::Full => (0, 0),
        };
        self.lane.writable_bytes.store(plain, Ordering::Relaxed);
        self.lane.essential_bytes.store(essential, Ordering::Relaxed);
    }
}
