//! Tells the cleaner how a lane uses its space.

use std::{sync::atomic::Ordering, time::Duration};

use tidemill_types::LedgerId;

use super::{
    candidates,
    cleaner::{FIXED_BYTES, Goals, OrderGoal, Usage, is_under_pressure, needed_share},
    copy::{group_bytes, group_slack},
    sample::Saving,
    sort::Scatter,
};
use crate::{
    format::{
        BLOCK,
        index::{ROW, RUN},
        record::RECORD_HEAD,
    },
    lane::{Lane, headroom::small_segment_bytes},
    segment::Segment,
    shared::Shared,
};

/// What the cleaner has learned about a segment since the start.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// Cleaning it has failed, so the others go first until this `boottime`.
    pub(super) retry_at: Duration,
    /// It holds a deleted ledger, and is rewritten from this `boottime` on. Always `None` without an erasure time.
    pub(super) erase_at: Option<Duration>,
    /// The damaged entry that last stopped a copy of it.
    pub(super) damaged_entry: Option<(LedgerId, i64)>,
    pub(super) saving: Saving,
    pub(super) scatter: Scatter,
}

impl Notes {
    /// Whether a copy has met a damaged entry in the segment, even if that is repaired by now.
    pub(crate) fn had_damage(&self) -> bool {
        self.damaged_entry.is_some()
    }

    /// Whether the segment must stay until a damaged entry is replaced or collected, so that the entry is never denied (R14).
    pub(super) fn awaits_repair(&self, shared: &Shared) -> bool {
        self.damaged_entry.is_some_and(|(ledger, entry)| shared.damage.has(ledger, entry))
    }
}

/// Whether the space that packing would save counts as waste. On a disk with room it is not worth the writes.
pub(super) fn wants_packing(shared: &Shared, lane: &Lane) -> bool {
    let (writable, total) = lane.writable_and_total_bytes();
    shared.packs() && shared.config.rewrite_below > 0.0 && is_under_pressure(writable, total)
}

/// The segments that may be cleaned now or after a roll, and the goals for them.
pub(super) fn survey(shared: &Shared, lane: &Lane, order: Option<OrderGoal>) -> (Vec<Usage>, Goals) {
    let (writable, total) = lane.writable_and_total_bytes();
    let core = shared.cores[usize::from(lane.index)].lock();
    let goals = Goals {
        needed_share: needed_share(shared.config.rewrite_below, writable, total),
        // Early rolls make small files, so they wait until the waste is more than the space that is left.
        newest_waste: writable.max(small_segment_bytes(shared, total) / 4),
        room: core.copy_room(shared),
        segment_bytes: core.largest_segment_bytes(shared),
        order,
    };
    let active = core.active.as_ref().map(|active| (active.segment.clone(), active.data_end));
    drop(core);
    // The checkpoint is no waste, because the next segment would have it too.
    let sealed = lane.segments.read().values().rev().find_map(|segment| {
        let footer = segment.footer.get().filter(|_| !segment.rewritten)?;
        Some((segment.clone(), footer.file_len() - footer.states_len()))
    });
    let newest = active.into_iter().chain(sealed).map(|(segment, file)| (segment, file, true));
    let others = candidates(lane).into_iter().map(|segment| {
        let file = segment.len.load(Ordering::Relaxed);
        (segment, file, false)
    });
    let (now, packs) = (shared.config.clock.boottime(), wants_packing(shared, lane));
    let mut all = Vec::new();
    for (segment, file, is_newest) in newest.chain(others) {
        let (notes, live) = (segment.notes.lock(), segment.live());
        let is_kept = segment.keep.load(Ordering::Relaxed) || notes.awaits_repair(shared);
        if live > 0 && (now < notes.retry_at || is_kept) {
            continue;
        }
        let (needed, peak) = if live == 0 { (0, 0) } else { estimate(shared, &segment, file) };
        let saved = if packs { notes.saving.bytes(live) } else { 0 };
        all.push(Usage {
            number: segment.number,
            file,
            // A guess must never make live entries look dead.
            needed: needed.saturating_sub(saved).max(live.min(1)),
            peak,
            is_newest,
            is_due: notes.erase_at.is_some_and(|at| at <= now),
            // Only its checkpoint or an index page is damaged, or it would be kept. The copy needs neither once the page's entries are repaired.
            is_damaged: shared.damage.segments.lock().contains_key(&(lane.index, segment.number)),
            order: notes.scatter.order(&segment, now),
        });
    }
    (all, goals)
}

/// What the live entries would take in a copy as they are, and the most that they may take while it is written.
fn estimate(shared: &Shared, segment: &Segment, file: u64) -> (u64, u64) {
    let (live, entries) = (segment.live(), segment.live_entries().max(1));
    let (rows, runs) = segment.footer.get().map_or((0, 0), |f| (u64::from(f.rows), u64::from(f.runs)));
    let index = entries * ROW as u64 + runs.min(entries) * RUN as u64;
    let records = live + entries * RECORD_HEAD as u64;
    let groups = records / group_bytes(shared).max(1) as u64;
    let peak = records + index + (groups + 1) * (BLOCK + group_slack(shared.packs()));
    if !segment.rewritten {
        return (records + index + groups * (live / entries).min(BLOCK) / 2, peak);
    }
    // Its overhead is known, and another copy would have it too.
    let all = segment.copied_bytes.load(Ordering::Relaxed) + rows * ROW as u64;
    let kept = (live + entries * ROW as u64).min(all);
    let needed = u128::from(file.saturating_sub(FIXED_BYTES)) * u128::from(kept) / u128::from(all.max(1));
    (u64::try_from(needed).unwrap_or(file), peak)
}
