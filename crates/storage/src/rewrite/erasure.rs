//! A bookie's part of the erasure time: which segments hold deleted ledgers, and when they must be gone.
//!
//! No time is stored, so whatever a start finds is due at once.

use std::time::Duration;

use crate::{format::BLOCK, lane::Lane, segment::Segment, shared::Shared};

/// A ledger with entries in this segment was just deleted.
pub(crate) fn note_deletion(shared: &Shared, segment: &Segment) {
    if let Some(time) = shared.config.erasure {
        segment.notes.lock().erase_at.get_or_insert(shared.config.clock.boottime() + time.wait());
    }
}

/// Looks at the sealed segments that a start has found.
pub(crate) fn note_start(shared: &Shared, lane: &Lane) {
    if shared.config.erasure.is_none() {
        return;
    }
    for segment in lane.segments.read().values() {
        // The index of a log segment lacks the ledgers that were deleted while it was active. That of its copy will be complete.
        let is_clean = segment.footer.get().is_some_and(|footer| {
            if segment.rewritten {
                u64::from(footer.rows) <= segment.live_entries()
            } else {
                footer.index_at <= BLOCK
            }
        });
        if !is_clean {
            segment.notes.lock().erase_at = Some(shared.config.clock.boottime());
        }
    }
}

/// The time since the oldest deletion whose bytes are still in a segment. What a start has found counts as having waited in full.
pub(crate) fn dead_bytes_age(shared: &Shared) -> Duration {
    let Some(time) = shared.config.erasure else { return Duration::ZERO };
    let first_due = |lane: &Lane| lane.segments.read().values().filter_map(|s| s.notes.lock().erase_at).min();
    let due = shared.lanes.iter().filter_map(|lane| first_due(lane)).min();
    due.map_or(Duration::ZERO, |at| (shared.config.clock.boottime() + time.wait()).saturating_sub(at))
}
