//! A bookie's part of the erasure time: which segments hold deleted ledgers, and when they must be gone.
//!
//! Each lane saves the times now and then, so that a restart neither moves a deadline nor rewrites the whole disk.

use std::{collections::BTreeMap, io, time::Duration};

use tidemill_runtime::io::{read_all, replace_durably};
use tidemill_types::erasure::ErasureTime;

use crate::{
    format::{
        BLOCK,
        deletions::{self, Deletions},
    },
    lane::Lane,
    segment::Segment,
    shared::Shared,
};

/// After a restart, the segments that were written since the last save are rewritten, because they may hide a deletion.
const SAVE_INTERVAL: Duration = Duration::from_mins(10);

/// What a lane has last written to its file.
#[derive(Debug, Default)]
pub(crate) struct Saved {
    pending: Option<Pending>,
    /// The `boottime` of the next comparison.
    not_before: Duration,
}

/// A lane's [`Deletions`], with the `boottime` at which each segment is due.
#[derive(Debug, PartialEq, Eq)]
struct Pending {
    sealed_below: u32,
    erase_at: Vec<(u32, Duration)>,
}

impl Pending {
    fn of(lane: &Lane) -> Self {
        let segments: Vec<_> = lane.segments.read().values().cloned().collect();
        // Seals are read before deadlines, because a deletion in the active segment is noted before its seal.
        let sealed = segments.iter().filter(|s| !s.rewritten).take_while(|s| s.footer.get().is_some());
        let sealed_below = sealed.last().map_or(0, |s| s.number + 1);
        let erase_at = segments.iter().filter_map(|s| Some((s.number, s.notes.lock().erase_at?))).collect();
        Self { sealed_below, erase_at }
    }
}

/// A ledger with entries in this segment was just deleted.
pub(crate) fn note_deletion(shared: &Shared, segment: &Segment) {
    if let Some(time) = shared.config.erasure {
        segment.notes.lock().erase_at.get_or_insert(shared.config.clock.boottime() + time.wait());
    }
}

/// Looks at the sealed segments that a start has found.
pub(crate) fn note_start(shared: &Shared, lane: &Lane) {
    let Some(time) = shared.config.erasure else { return };
    let (now, now_ms) = (shared.config.clock.boottime(), shared.config.clock.realtime_ms());
    let known = load(shared, lane, time);
    for segment in lane.segments.read().values() {
        // The index of a log segment lacks the ledgers that were deleted while it was active. That of its copy will be complete.
        let is_clean = segment.footer.get().is_some_and(|footer| {
            if segment.rewritten || segment.number < known.sealed_below {
                u64::from(footer.rows) <= segment.live_entries()
            } else {
                footer.index_at <= BLOCK
            }
        });
        let since_ms = known.since_ms.get(&segment.number).copied();
        if since_ms.is_some() || !is_clean {
            // A time in the future counts as now.
            let waited_ms =
                u64::try_from(now_ms.saturating_sub(since_ms.unwrap_or(known.at_ms))).unwrap_or(0);
            segment.notes.lock().erase_at =
                Some(now + time.wait().saturating_sub(Duration::from_millis(waited_ms)));
        }
    }
}

/// What the lane's file says. Without a readable one, any deletion may be as old as the lane.
fn load(shared: &Shared, lane: &Lane, time: ErasureTime) -> Deletions {
    let path = lane.dir.join(deletions::NAME);
    let none_before = |at_ms| Deletions { at_ms, sealed_below: 0, since_ms: BTreeMap::new() };
    let found = match read_all(&*shared.disk, &path, deletions::MAX_LEN) {
        Ok(Some(bytes)) => Deletions::decode(&bytes).ok_or_else(|| io::ErrorKind::InvalidData.into()),
        // The default begins with the first start that has it. Retention then removes most segments before they are due.
        Ok(None) if ErasureTime::from_ms(ErasureTime::DEFAULT_MS) == Some(time) => {
            Ok(none_before(shared.config.clock.realtime_ms()))
        }
        Ok(None) => Ok(none_before(i64::MIN)),
        Err(error) => Err(error),
    };
    found.unwrap_or_else(|error| {
        tracing::warn!(%error, path = %path.display(), "cannot read the times of deletions; erasing all deleted records now");
        none_before(i64::MIN)
    })
}

/// Writes the lane's file if it is outdated, at most once in [`SAVE_INTERVAL`]. No segment may be copied meanwhile.
pub(super) fn save(shared: &Shared, lane: &Lane) {
    let Some(time) = shared.config.erasure else { return };
    // The time is taken first, so that a deletion which the list misses is a later one.
    let (now, at_ms) = (shared.config.clock.boottime(), shared.config.clock.realtime_ms());
    let mut saved = lane.erasure.lock();
    if now < saved.not_before {
        return;
    }
    saved.not_before = now + SAVE_INTERVAL.min(time.interval());
    let pending = Pending::of(lane);
    if saved.pending.as_ref() == Some(&pending) {
        return;
    }
    let since_ms = |erase_at: Duration| {
        let age = (now + time.wait()).saturating_sub(erase_at);
        at_ms.saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX))
    };
    let since_ms = pending.erase_at.iter().map(|&(number, at)| (number, since_ms(at))).collect();
    let file = Deletions { at_ms, sealed_below: pending.sealed_below, since_ms };
    match replace_durably(&*shared.disk, &lane.dir.join(deletions::NAME), &file.encode()) {
        Ok(()) => saved.pending = Some(pending),
        Err(error) => tracing::warn!(%error, "cannot save the times of deletions; will retry"),
    }
}

/// The time since the oldest deletion whose bytes are still in a segment. What a start has found counts as having waited in full.
pub(crate) fn dead_bytes_age(shared: &Shared) -> Duration {
    let Some(time) = shared.config.erasure else { return Duration::ZERO };
    let first_due = |lane: &Lane| lane.segments.read().values().filter_map(|s| s.notes.lock().erase_at).min();
    let due = shared.lanes.iter().filter_map(|lane| first_due(lane)).min();
    due.map_or(Duration::ZERO, |at| (shared.config.clock.boottime() + time.wait()).saturating_sub(at))
}
