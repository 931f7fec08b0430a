//! Maintenance of sealed segments (R21): carries out what the [`cleaner`] decides.
//!
//! Order: copy live entries, sync and seal the new segment, list it and unlist the old ones in one durable step, point the ledgers to it, only
//! then unlink. States need no copying: the newest sealed log segment has a checkpoint of all of them and is never touched here.

mod activity;
mod batch;
mod checkpoint;
mod cleaner;
mod copy;
pub(crate) mod erasure;
mod groups;
pub(crate) mod runs;
mod sample;
pub(crate) mod sort;
pub(crate) mod usage;

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_runtime::io::{Disk, DurableError};
use tidemill_types::LedgerId;

use self::{
    cleaner::{OrderGoal, Step},
    copy::{Copied, copy},
};
use crate::{
    counters::add,
    error::Poison,
    format::control::Control,
    lane::{Lane, reuse},
    ledger::Ledger,
    segment::{Extent, Segment},
    shared::Shared,
};

/// Segments whose cleaning has failed are left alone for this long, so that they do not keep the others waiting.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// Why a round stopped.
pub(crate) enum Stop {
    /// Nothing is lost or changed: an entry is damaged, no room, a read failed. The old segments stay.
    Kept,
    Fatal(Poison),
}

impl From<Poison> for Stop {
    fn from(p: Poison) -> Self {
        Self::Fatal(p)
    }
}

/// Why segments are copied, and who limits the rate. The callbacks get a number of bytes and may sleep.
#[derive(Clone, Copy)]
enum Purpose<'a> {
    /// To free space. The copy may use the reserve and always runs to its end.
    Reclaim { after_write: &'a dyn Fn(u64) },
    /// To speed up reads. The copy is abandoned when a callback returns `false`.
    Sort { after_read: &'a dyn Fn(u64) -> bool, after_write: &'a dyn Fn(u64) -> bool },
}

impl Purpose<'_> {
    fn after_read(self, bytes: u64) -> Result<(), Stop> {
        match self {
            Self::Reclaim { .. } => Ok(()),
            Self::Sort { after_read, .. } => after_read(bytes).then_some(()).ok_or(Stop::Kept),
        }
    }

    fn after_write(self, bytes: u64) -> Result<(), Stop> {
        match self {
            Self::Reclaim { after_write } => {
                after_write(bytes);
                Ok(())
            }
            Self::Sort { after_write, .. } => after_write(bytes).then_some(()).ok_or(Stop::Kept),
        }
    }
}

/// One round over all lanes.
pub(crate) fn maintain(shared: &Shared, throttle: &dyn Fn(u64)) -> Result<bool, Poison> {
    let _one = shared.maintenance.lock();
    if let Some(p) = shared.poisoned() {
        return Err(p.clone());
    }
    let mut worked = false;
    for lane in &shared.lanes {
        erasure::save(shared, lane);
        reuse::erase_stale(shared, lane, throttle)?;
        worked |= usage::wants_packing(shared, lane) && sample::sample_segments(shared, lane);
        worked |= round(shared, lane, None, &|bytes| {
            throttle(bytes);
            true
        })?;
    }
    Ok(worked)
}

/// Sealed segments that may be touched. A damaged one may only be removed, once nothing in it is live.
fn candidates(lane: &Lane) -> Vec<Arc<Segment>> {
    let segments = lane.segments.read();
    let sealed = || segments.values().filter(|s| s.footer.get().is_some());
    let newest = sealed().filter(|s| !s.rewritten).map(|s| s.number).max();
    let is_kept = |s: &Segment| s.keep.load(Ordering::Relaxed) && s.live() > 0;
    sealed().filter(|s| Some(s.number) != newest && !is_kept(s)).cloned().collect()
}

/// Takes the cleaner's next step. Returns whether there may be more to do.
///
/// `pace` may sleep for a number of bytes. If it returns `false`, work for the `order` is abandoned.
fn round(
    shared: &Shared,
    lane: &Lane,
    order: Option<OrderGoal>,
    pace: &dyn Fn(u64) -> bool,
) -> Result<bool, Poison> {
    let (mut usages, goals) = usage::survey(shared, lane, order);
    let done = loop {
        match cleaner::next_step(&usages, &goals) {
            None => return Ok(false),
            Some(Step::Measure(_)) if !pace(0) => return Ok(false),
            Some(Step::Measure(number)) => {
                let found = lane.segment(number).map(|segment| sort::measure(shared, &segment, pace));
                for usage in usages.iter_mut().filter(|usage| usage.number == number) {
                    usage.order = found.unwrap_or(cleaner::Order::Settled);
                }
            }
            Some(Step::Sort(number)) => break sort::copy_sorted(shared, lane, number, pace),
            Some(Step::Remove(numbers)) => {
                break reclaim(shared, lane, &numbers, |dead| {
                    unlist(shared, lane, &dead, |_| {}).map(|()| remove(shared, lane, dead, false))
                });
            }
            Some(Step::Rewrite(numbers)) => {
                let purpose = Purpose::Reclaim { after_write: &|bytes| _ = pace(bytes) };
                break reclaim(shared, lane, &numbers, |sources| replace(shared, lane, sources, purpose));
            }
            Some(Step::Release(number)) => {
                break reclaim(shared, lane, &[number], |_| {
                    shared.cores[usize::from(lane.index)].lock().release_newest(shared)
                });
            }
        }
    };
    match done {
        Ok(()) => Ok(true),
        Err(Stop::Kept) => Ok(false),
        Err(Stop::Fatal(poison)) => Err(poison),
    }
}

/// Runs a step that frees the space of these segments.
fn reclaim(
    shared: &Shared,
    lane: &Lane,
    numbers: &[u32],
    step: impl FnOnce(Vec<Arc<Segment>>) -> Result<(), Stop>,
) -> Result<(), Stop> {
    let segments = || numbers.iter().filter_map(|n| lane.segment(*n));
    let done = step(segments().collect());
    // The survey leaves out a segment that awaits a repair, so the others need no pause.
    if done.is_err() && !segments().any(|segment| segment.notes.lock().awaits_repair(shared)) {
        for segment in segments() {
            segment.notes.lock().retry_at = shared.config.clock.boottime() + RETRY_AFTER;
        }
    }
    shared.cores[usize::from(lane.index)].lock().has_cleaned(shared);
    done
}

/// Replaces segments by one that has their live entries in ledger order.
fn replace(
    shared: &Shared,
    lane: &Lane,
    sources: Vec<Arc<Segment>>,
    purpose: Purpose<'_>,
) -> Result<(), Stop> {
    let copied = copy(shared, lane, &sources, purpose)?;
    let new = Arc::clone(&copied.segment);
    let listed = unlist(shared, lane, &sources, |c| {
        let listed = crate::format::control::Listed { uuid: new.uuid, sealed: true, rewritten: true };
        c.segments.insert(new.number, listed);
    });
    if matches!(listed, Err(Stop::Kept)) {
        unlink(&*shared.disk, &new.path);
    }
    listed?;
    lane.segments.write().insert(new.number, Arc::clone(&new));
    point(shared, lane, &sources, &copied);
    copied.count(shared, lane);
    remove(shared, lane, sources, matches!(purpose, Purpose::Sort { .. }));
    Ok(())
}

/// Takes segments off the list, durably.
fn unlist(
    shared: &Shared,
    lane: &Lane,
    segments: &[Arc<Segment>],
    also: impl FnOnce(&mut Control),
) -> Result<(), Stop> {
    let mut control = lane.control.lock();
    let path = control.path().to_path_buf();
    let changed = control.change(&*shared.disk, |c| {
        for s in segments {
            c.segments.remove(&s.number);
        }
        also(c);
    });
    match changed {
        Ok(()) => Ok(()),
        Err(DurableError::Untouched(error)) => {
            tracing::warn!(%error, "cannot write the control file");
            Err(Stop::Kept)
        }
        Err(DurableError::Unknown(e)) => Err(shared.poison("writing the control file", &path, &e).into()),
    }
}

/// Points the ledgers from the old segments to the new one, each under its lock.
fn point(shared: &Shared, lane: &Lane, sources: &[Arc<Segment>], copied: &Copied) {
    let mut runs: BTreeMap<LedgerId, Vec<Extent>> = BTreeMap::new();
    for run in &copied.runs {
        runs.entry(run.ledger).or_default().push(Extent::of(run, copied.segment.number));
    }
    let mut collected = Vec::new();
    for (id, ledger) in &copied.ledgers {
        let extents = runs.remove(id).unwrap_or_default();
        let mut state = ledger.state.lock();
        if state.dead {
            collected.push(*id);
            continue;
        }
        state.extents.retain(|x| !sources.iter().any(|s| s.number == x.segment));
        for x in extents {
            copied.segment.add_live(i64::from(x.bytes), i64::from(x.count));
            state.add_extent(x);
        }
    }
    if !collected.is_empty() {
        erasure::note_deletion(shared, &copied.segment);
        // The lane marks a ledger as dead before it records the deletion, and holds this lock for both.
        let _core = shared.cores[usize::from(lane.index)].lock();
        for id in collected {
            hide_copy(lane, id, copied.segment.number);
        }
    }
}

/// The ledger was collected while it was copied: its deletion hides the copy as well, whose number is below the deletion's bound.
fn hide_copy(lane: &Lane, ledger: LedgerId, segment: u32) {
    if let Some(h) = lane.hidden.lock().get_mut(&ledger)
        && h.deletion.hides(segment)
        && !h.segments.contains(&segment)
    {
        h.segments.push(segment);
    }
}

/// Unlinks segments that nothing points to, or keeps their files for reuse. Readers that hold them open go on.
/// A failed unlink is made good at the next boot.
fn remove(shared: &Shared, lane: &Lane, segments: Vec<Arc<Segment>>, were_sorted: bool) {
    let numbers: Vec<u32> = segments.iter().map(|s| s.number).collect();
    {
        let mut all = lane.segments.write();
        for n in &numbers {
            all.remove(n);
        }
    }
    for s in segments {
        match Arc::try_unwrap(s) {
            Ok(s) if reuse::is_reusable(shared, &s, were_sorted) => reuse::keep_as_spare(shared, lane, s),
            Ok(s) => unlink(&*shared.disk, &s.path),
            Err(s) => {
                // A reader that still has the segment could not reopen it after the unlink.
                if let Err(error) = s.file.pin() {
                    tracing::warn!(%error, path = %s.path.display(), "cannot keep a removed segment open; reads in progress may have to retry");
                }
                unlink(&*shared.disk, &s.path);
            }
        }
    }
    lane.unhide(&numbers);
    add(&shared.counters.removed_segments, numbers.len() as u64);
}

pub(crate) fn unlink(disk: &dyn Disk, path: &Path) {
    if let Err(error) = disk.remove(path) {
        tracing::warn!(%error, path = %path.display(), "cannot remove a segment; the next start removes it");
    }
}

pub(crate) type Handles = BTreeMap<LedgerId, Arc<Ledger>>;
