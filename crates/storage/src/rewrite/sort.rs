//! Sets the cleaner's goal for scattered log segments, and rewrites them in ledger order, so that a reader gets only its own bytes (R21).
//!
//! The copy is a rewritten segment, and those are never sorted. So sorting writes each entry at most once more, also across restarts,
//! and needs no stored state.

use std::{sync::atomic::Ordering, time::Duration};

use super::{
    Purpose, Stop,
    activity::{Activity, SHORT_LIFE, Totals},
    checkpoint::copy_checkpoint,
    cleaner::{Order, OrderGoal},
    copy::index_error,
    replace,
    runs::{Priority, Runs},
};
use crate::{
    counters::add,
    error::Poison,
    lane::{Lane, headroom::spare_bytes, reserve::Need, roll::RollError},
    report::SpaceState,
    segment::Segment,
    shared::Shared,
};

/// A sort that failed or was abandoned is retried after this long, so that its partial copies stay a small load.
const RETRY_AFTER: Duration = Duration::from_secs(3600);
/// The least time between two early seals, unless an eighth of a segment was written or is released. It bounds the number of small files.
const EARLY_SEAL_INTERVAL: Duration = Duration::from_secs(600);

/// What is known about a sealed log segment since the start.
#[derive(Debug, Default)]
pub(super) struct Scatter {
    /// What sorting gains, and the `boottime` at which that was measured.
    measured: Option<(Priority, Duration)>,
    retry_at: Duration,
}

impl Scatter {
    pub(super) fn order(&self, segment: &Segment, now: Duration) -> Order {
        if now < self.retry_at || !is_sortable(segment) {
            return Order::Settled;
        }
        self.measured
            .map_or(Order::Unmeasured, |(priority, at)| Order::Measured(priority, now.saturating_sub(at)))
    }
}

/// Sets the goal for one lane's order, and lets the cleaner reach the newest segments.
#[derive(Debug)]
pub(crate) struct Sorter {
    activity: Activity,
    /// The number and the live bytes of the active segment when it was last found not to be worth sorting.
    active_measured: (u32, u64),
    small_seal_at: Duration,
    /// [`Totals::written`] at the last early seal.
    written_at_seal: u64,
}

/// Sorts at most one segment of at least this priority in each lane. Returns whether there was any.
pub(crate) fn sort(shared: &Shared, least: Priority, pace: &dyn Fn(u64) -> bool) -> Result<bool, Poison> {
    let mut sorters = shared.maintenance.lock();
    let mut worked = false;
    for (lane, sorter) in shared.lanes.iter().zip(sorters.iter_mut()) {
        if let Some(poison) = shared.poisoned() {
            return Err(poison.clone());
        }
        worked |= sorter.round(shared, lane, least, pace)?;
    }
    Ok(worked)
}

/// The sealed log segments with live entries that are neither damaged nor known to need no sort.
pub(crate) fn backlog(shared: &Shared) -> u64 {
    if !is_enabled(shared) {
        return 0;
    }
    let of_lane = |lane: &Lane| {
        let needs_no_sort =
            |s: &Segment| matches!(s.notes.lock().scatter.measured, Some((Priority::None, _)));
        lane.segments.read().values().filter(|s| is_sortable(s) && !needs_no_sort(s)).count() as u64
    };
    shared.lanes.iter().map(|lane| of_lane(lane)).sum()
}

pub(crate) fn is_enabled(shared: &Shared) -> bool {
    shared.config.sort_segments && shared.config.rewrite_below > 0.0
}

fn is_sealed_log(segment: &Segment) -> bool {
    !segment.rewritten && segment.footer.get().is_some()
}

fn is_sortable(segment: &Segment) -> bool {
    is_sealed_log(segment) && segment.live() > 0 && !segment.keep.load(Ordering::Relaxed)
}

fn totals(lane: &Lane, at: Duration) -> Totals {
    let live = lane.segments.read().values().map(|s| s.live()).sum();
    let packed_away = lane.packed_away_bytes.load(Ordering::Relaxed);
    Totals { at, live, deleted: lane.deleted_bytes.load(Ordering::Relaxed), packed_away }
}

/// The bytes that may be taken so that plain adds still have room for a whole segment, if they have that now.
fn room(shared: &Shared, lane: &Lane) -> Option<u64> {
    let space = shared.disk.space(&lane.dir).ok().filter(|_| lane.space_state() == SpaceState::ReadWrite)?;
    spare_bytes(shared, space).checked_sub(shared.config.segment_bytes)
}

/// The order of a segment. Its index is read once.
pub(super) fn measure(shared: &Shared, segment: &Segment, pace: &dyn Fn(u64) -> bool) -> Order {
    let now = shared.config.clock.boottime();
    let known = segment.notes.lock().scatter.order(segment, now);
    if known != Order::Unmeasured {
        return known;
    }
    match Runs::of_sealed(shared, segment) {
        Ok((runs, read)) => {
            let priority = runs.priority(shared.config.segment_bytes);
            segment.notes.lock().scatter.measured = Some((priority, now));
            if pace(read) { Order::Measured(priority, Duration::ZERO) } else { Order::Settled }
        }
        Err(error) => {
            index_error(&error, segment);
            segment.notes.lock().scatter.retry_at = now + RETRY_AFTER;
            Order::Settled
        }
    }
}

/// Whether the cleaner would sort this segment if it could touch it.
fn misses(shared: &Shared, goal: &OrderGoal, segment: &Segment, pace: &dyn Fn(u64) -> bool) -> bool {
    pace(0) && goal.is_missed(measure(shared, segment, pace), segment.len.load(Ordering::Relaxed))
}

pub(super) fn copy_sorted(
    shared: &Shared,
    lane: &Lane,
    number: u32,
    pace: &dyn Fn(u64) -> bool,
) -> Result<(), Stop> {
    let source = lane.segment(number).filter(|_| pace(0)).ok_or(Stop::Kept)?;
    source.notes.lock().scatter.retry_at = shared.config.clock.boottime() + RETRY_AFTER;
    // Checking the space costs a system call, so the frequent small reads do not do it.
    let after_write = |bytes| pace(bytes) && room(shared, lane).is_some();
    replace(shared, lane, vec![source], Purpose::Sort { after_read: pace, after_write: &after_write })?;
    add(&shared.counters.sorted_segments, 1);
    Ok(())
}

impl Sorter {
    pub(crate) fn new(lane: &Lane, now: Duration) -> Self {
        let start = totals(lane, now);
        Self {
            activity: Activity::new(start),
            active_measured: (0, 0),
            small_seal_at: Duration::ZERO,
            written_at_seal: start.written(),
        }
    }

    fn round(
        &mut self,
        shared: &Shared,
        lane: &Lane,
        least: Priority,
        pace: &dyn Fn(u64) -> bool,
    ) -> Result<bool, Poison> {
        let now = shared.config.clock.boottime();
        self.activity.observe(totals(lane, now));
        lane.is_short_lived.store(self.activity.is_short_lived(), Ordering::Relaxed);
        // In limbo the disk is needed for repairs.
        if !is_enabled(shared) || shared.limbo() || shared.read_only.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let goal = OrderGoal {
            least: Priority::Normal,
            min_age: if self.activity.is_short_lived() { SHORT_LIFE } else { Duration::ZERO },
            // It leaves room for a roll during the copy, so that the next roll does not end the sort.
            largest_file: room(shared, lane).unwrap_or(0).saturating_sub(shared.config.segment_bytes),
        };
        // The newest sealed segment is no candidate yet, but the backlog must not count it if it needs no sort.
        let newest = lane.segments.read().values().rev().find(|s| is_sealed_log(s)).cloned();
        if let Some(newest) = newest
            && misses(shared, &OrderGoal { least: Priority::Urgent, ..goal }, &newest, pace)
            // Packing gains too much to wait for the next roll.
            && shared.packs()
            && let Err(Stop::Fatal(poison)) = copy_checkpoint(shared, lane, &newest)
        {
            return Err(poison);
        }
        if !self.activity.is_short_lived() {
            self.seal_early(shared, lane, &goal, now, pace)?;
        }
        super::round(shared, lane, Some(OrderGoal { least, ..goal }), pace)
    }

    /// On a quiet lane, seals the active segment if that lets it or the newest sealed one be sorted. The latter holds the lane's
    /// checkpoint, so it must stay until another one is sealed.
    fn seal_early(
        &mut self,
        shared: &Shared,
        lane: &Lane,
        goal: &OrderGoal,
        now: Duration,
        pace: &dyn Fn(u64) -> bool,
    ) -> Result<(), Poison> {
        let newest_log = |sealed: bool| {
            let segments = lane.segments.read();
            segments.values().rev().find(|s| !s.rewritten && s.footer.get().is_some() == sealed).cloned()
        };
        let Some(active) = newest_log(false) else { return Ok(()) };
        let sealed = newest_log(true).filter(|s| misses(shared, goal, s, pace));
        let bytes = active.live() + sealed.as_ref().map_or(0, |s| s.live());
        let written = totals(lane, now).written();
        let is_small =
            bytes.max(written.saturating_sub(self.written_at_seal)) < shared.config.segment_bytes / 8;
        if !self.activity.is_quiet(bytes) || (is_small && now < self.small_seal_at) {
            return Ok(());
        }
        let rolls = if self.is_active_due(shared, goal, &active) { 2 } else { usize::from(sealed.is_some()) };
        if rolls == 0 {
            return Ok(());
        }
        self.written_at_seal = written;
        if is_small {
            self.small_seal_at = now + EARLY_SEAL_INTERVAL;
        }
        for _ in 0..rolls {
            // Queued writes may get their turn between two rolls.
            let mut core = shared.cores[usize::from(lane.index)].lock();
            if core.stopped || shared.poisoned().is_some() {
                break;
            }
            match core.roll(shared, Need::Plain) {
                Ok(()) => {}
                // The lane has logged it, and retries with its next write.
                Err(RollError::Stalled) => break,
                Err(RollError::Fatal(poison)) => return Err(poison),
            }
        }
        Ok(())
    }

    /// Whether the active segment would be sorted if it were sealed. It is measured again only after it has grown by an eighth.
    fn is_active_due(&mut self, shared: &Shared, goal: &OrderGoal, active: &Segment) -> bool {
        let live = active.live();
        let (number, measured) = self.active_measured;
        let measured = if number == active.number { measured.min(live) } else { 0 };
        self.active_measured = (active.number, measured);
        if live <= measured + measured / 8 || active.len.load(Ordering::Relaxed) > goal.largest_file {
            return false;
        }
        let is_worth_sorting = Runs::of_active(shared, active).is_worth_sorting(shared.config.segment_bytes);
        if !is_worth_sorting {
            self.active_measured = (active.number, live);
        }
        is_worth_sorting
    }
}
