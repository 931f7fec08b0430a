//! Rewrites log segments with scattered ledgers in ledger order, so that a reader gets only its own bytes (R21).
//!
//! The copy is a rewritten segment, and those are never sorted. So sorting writes each entry at most once more, also across restarts,
//! and needs no stored state.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::{
    Purpose, Stop,
    activity::{Activity, SHORT_LIFE, Totals},
    candidates,
    checkpoint::copy_checkpoint,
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
#[derive(Debug)]
struct Tracked {
    seen_at: Duration,
    retry_at: Duration,
    /// `None` until it is measured.
    priority: Option<Priority>,
}

/// Chooses the segments to sort in one lane.
#[derive(Debug)]
pub(crate) struct Sorter {
    activity: Activity,
    segments: BTreeMap<u32, Tracked>,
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
        let needs_no_sort = lane.needs_no_sort.lock().clone();
        let segments = lane.segments.read();
        let waiting = segments.values().filter(|s| is_sealed_log(s) && !needs_no_sort.contains(&s.number));
        waiting.filter(|s| s.live() > 0 && !s.keep.load(Ordering::Relaxed)).count() as u64
    };
    shared.lanes.iter().map(|lane| of_lane(lane)).sum()
}

pub(crate) fn is_enabled(shared: &Shared) -> bool {
    shared.config.sort_segments && shared.config.rewrite_below > 0.0
}

fn is_sealed_log(segment: &Segment) -> bool {
    !segment.rewritten && segment.footer.get().is_some()
}

fn totals(lane: &Lane, at: Duration) -> Totals {
    let live = lane.segments.read().values().map(|s| s.live()).sum();
    let packed_away = lane.packed_away_bytes.load(Ordering::Relaxed);
    Totals { at, live, deleted: lane.deleted_bytes.load(Ordering::Relaxed), packed_away }
}

/// Whether plain adds would still have room for a whole segment after `bytes` more are taken.
fn has_room(shared: &Shared, lane: &Lane, bytes: u64) -> bool {
    lane.space_state() == SpaceState::ReadWrite
        && shared
            .disk
            .space(&lane.dir)
            .is_ok_and(|space| spare_bytes(shared, space) >= bytes + shared.config.segment_bytes)
}

/// Whether there is room for a copy and for a roll during it, so that the next roll does not end the sort.
fn may_start(shared: &Shared, lane: &Lane, source_bytes: u64) -> bool {
    has_room(shared, lane, source_bytes + shared.config.segment_bytes)
}

impl Sorter {
    pub(crate) fn new(lane: &Lane, now: Duration) -> Self {
        let start = totals(lane, now);
        Self {
            activity: Activity::new(start),
            segments: BTreeMap::new(),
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
        self.segments.retain(|number, _| lane.segment(*number).is_some());
        lane.needs_no_sort.lock().retain(|number| self.segments.contains_key(number));
        // The newest sealed segment is no candidate yet, but the backlog must not count it if it needs no sort.
        let newest = lane.segments.read().values().rev().find(|s| is_sealed_log(s)).cloned();
        if let Some(newest) = newest
            && self.priority(shared, lane, &newest, now, pace) == Priority::Urgent
            // Packing gains too much to wait for the next roll.
            && shared.packs()
            && self.is_due(shared, lane, &newest, now, pace)
            && let Err(Stop::Fatal(poison)) = copy_checkpoint(shared, lane, &newest)
        {
            return Err(poison);
        }
        if !self.activity.is_short_lived() {
            self.seal_early(shared, lane, now, pace)?;
        }
        // The newest first: they are read most, and retention deletes them last.
        let mut logs = candidates(lane).into_iter().rev().filter(|s| !s.rewritten);
        let is_chosen = |s: &Arc<Segment>| {
            self.priority(shared, lane, s, now, pace) >= least && self.is_due(shared, lane, s, now, pace)
        };
        let Some(source) = logs.find(is_chosen) else { return Ok(false) };
        drop(logs);
        self.tracked(source.number, now).retry_at = now + RETRY_AFTER;
        // Checking the space costs a system call, so the frequent small reads do not do it.
        let after_write = |bytes| pace(bytes) && has_room(shared, lane, 0);
        match replace(
            shared,
            lane,
            vec![source],
            Purpose::Sort { after_read: pace, after_write: &after_write },
        ) {
            Ok(()) => {
                add(&shared.counters.sorted_segments, 1);
                Ok(true)
            }
            Err(Stop::Kept) => Ok(false),
            Err(Stop::Fatal(poison)) => Err(poison),
        }
    }

    fn tracked(&mut self, segment: u32, now: Duration) -> &mut Tracked {
        self.segments.entry(segment).or_insert(Tracked { seen_at: now, retry_at: now, priority: None })
    }

    /// What a sealed log segment gains from sorting. Its index is read once.
    fn priority(
        &mut self,
        shared: &Shared,
        lane: &Lane,
        segment: &Segment,
        now: Duration,
        pace: &dyn Fn(u64) -> bool,
    ) -> Priority {
        let tracked = self.tracked(segment.number, now);
        if now < tracked.retry_at || segment.live() == 0 || segment.keep.load(Ordering::Relaxed) {
            return Priority::None;
        }
        if let Some(priority) = tracked.priority {
            return priority;
        }
        if !pace(0) {
            return Priority::None;
        }
        match Runs::of_sealed(shared, segment) {
            Ok((runs, read)) => {
                let priority = runs.priority(shared.config.segment_bytes);
                tracked.priority = Some(priority);
                if priority == Priority::None {
                    lane.needs_no_sort.lock().insert(segment.number);
                }
                if pace(read) { priority } else { Priority::None }
            }
            Err(error) => {
                index_error(&error, segment);
                tracked.retry_at = now + RETRY_AFTER;
                Priority::None
            }
        }
    }

    /// Whether a sealed log segment should be sorted now.
    fn is_due(
        &mut self,
        shared: &Shared,
        lane: &Lane,
        segment: &Segment,
        now: Duration,
        pace: &dyn Fn(u64) -> bool,
    ) -> bool {
        let min_age = if self.activity.is_short_lived() { SHORT_LIFE } else { Duration::ZERO };
        self.priority(shared, lane, segment, now, pace) > Priority::None
            && now >= self.tracked(segment.number, now).seen_at + min_age
            && may_start(shared, lane, segment.len.load(Ordering::Relaxed))
            && pace(0)
    }

    /// On a quiet lane, seals the active segment if that lets it or the newest sealed one be sorted. The latter holds the lane's
    /// checkpoint, so it must stay until another one is sealed.
    fn seal_early(
        &mut self,
        shared: &Shared,
        lane: &Lane,
        now: Duration,
        pace: &dyn Fn(u64) -> bool,
    ) -> Result<(), Poison> {
        let newest_log = |sealed: bool| {
            let segments = lane.segments.read();
            segments.values().rev().find(|s| !s.rewritten && s.footer.get().is_some() == sealed).cloned()
        };
        let Some(active) = newest_log(false) else { return Ok(()) };
        let sealed = newest_log(true).filter(|s| self.is_due(shared, lane, s, now, pace));
        let bytes = active.live() + sealed.as_ref().map_or(0, |s| s.live());
        let written = totals(lane, now).written();
        let is_small =
            bytes.max(written.saturating_sub(self.written_at_seal)) < shared.config.segment_bytes / 8;
        if !self.activity.is_quiet(bytes) || (is_small && now < self.small_seal_at) {
            return Ok(());
        }
        let rolls = if self.is_active_due(shared, lane, &active) { 2 } else { usize::from(sealed.is_some()) };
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
    fn is_active_due(&mut self, shared: &Shared, lane: &Lane, active: &Segment) -> bool {
        let live = active.live();
        let (number, measured) = self.active_measured;
        let measured = if number == active.number { measured.min(live) } else { 0 };
        self.active_measured = (active.number, measured);
        if live <= measured + measured / 8 || !may_start(shared, lane, active.len.load(Ordering::Relaxed)) {
            return false;
        }
        let is_worth_sorting = Runs::of_active(shared, active).is_worth_sorting(shared.config.segment_bytes);
        if !is_worth_sorting {
            self.active_measured = (active.number, live);
        }
        is_worth_sorting
    }
}
