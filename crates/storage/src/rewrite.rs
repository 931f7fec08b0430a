//! Maintenance of sealed segments (R21): removing dead ones, rewriting thinly filled ones, sorting scattered ones.
//!
//! Order: copy live entries, sync and seal the new segment, list it and unlist the old ones in one durable step, point the ledgers to it, only
//! then unlink. States need no copying: the newest sealed log segment has a checkpoint of all of them and is never touched here.

mod activity;
mod batch;
mod checkpoint;
mod copy;
mod groups;
pub(crate) mod runs;
pub(crate) mod sort;

use std::{
    collections::BTreeMap,
    path::Path,
    slice,
    sync::{Arc, atomic::Ordering},
};

use tidemill_runtime::io::{Disk, DurableError};
use tidemill_types::LedgerId;

use self::copy::{Copied, copy};
use crate::{
    counters::add,
    error::Poison,
    format::{BLOCK, control::Control},
    lane::{Lane, reserve::margin, reuse},
    ledger::Ledger,
    report::SpaceState,
    segment::{Extent, Segment},
    shared::Shared,
};

/// On a full disk a segment below this live share is rewritten, so that ledgers which stay do not pin the space of deleted ones.
/// It does not apply to rewritten segments: one with many small entries is below it from the start.
const REWRITE_BELOW_WHEN_FULL: f64 = 0.75;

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
        reuse::erase_stale(shared, lane, throttle)?;
        match round(shared, lane, throttle) {
            Ok(w) => worked |= w,
            Err(Stop::Kept) => {}
            Err(Stop::Fatal(p)) => return Err(p),
        }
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

fn round(shared: &Shared, lane: &Lane, throttle: &dyn Fn(u64)) -> Result<bool, Stop> {
    let candidates = candidates(lane);
    let dead: Vec<Arc<Segment>> = candidates.iter().filter(|s| s.live() == 0).cloned().collect();
    if !dead.is_empty() {
        unlist(shared, lane, &dead, |_| {})?;
        drop(candidates);
        remove(shared, lane, dead, false);
        return Ok(true);
    }
    let mut sources: Vec<Arc<Segment>> = Vec::new();
    let mut live = 0;
    let room = room(shared, lane);
    let fits = |live: u64| live + live / 2 + 16 * BLOCK <= room;
    let is_damaged = |s: &Segment| shared.damage.segments.lock().contains_key(&(lane.index, s.number));
    // Only its checkpoint is damaged, or it would be kept. The copy needs none.
    if let Some(damaged) = candidates.iter().find(|s| is_damaged(s) && fits(s.live())).cloned() {
        drop(candidates);
        replace(shared, lane, vec![damaged], Purpose::Reclaim { after_write: throttle })?;
        return Ok(true);
    }
    let mut candidates = candidates;
    let is_full = lane.space_state() != SpaceState::ReadWrite && shared.config.rewrite_below > 0.0;
    // On a full disk those first that free the most for what they take.
    candidates.sort_by_key(|s| s.live());
    for s in candidates {
        #[expect(clippy::cast_precision_loss, reason = "a ratio that is compared with a percentage")]
        let share = s.live() as f64 / comparable_len(&s).max(1) as f64;
        let after = live + s.live();
        let is_thin = share < shared.config.rewrite_below && after <= shared.config.segment_bytes / 2;
        let is_needed = is_full && !s.rewritten && share < REWRITE_BELOW_WHEN_FULL;
        if (is_thin || (is_needed && sources.is_empty())) && fits(after) {
            live += s.live();
            sources.push(s);
        } else if is_needed
            && fits(s.live())
            && !worth_it(&sources, live)
            && worth_it(slice::from_ref(&s), s.live())
        {
            // Short segments come first. If copying them frees nothing, they must not keep this one waiting.
            live = s.live();
            sources = vec![s];
        }
    }
    if sources.is_empty() || !worth_it(&sources, live) {
        return Ok(false);
    }
    replace(shared, lane, sources, Purpose::Reclaim { after_write: throttle })?;
    Ok(true)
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

/// The size that a segment's live bytes are compared with. For a rewritten one it leaves out the overhead per entry and ledger, which
/// another copy would have too: otherwise one with tiny entries would be copied forever.
fn comparable_len(segment: &Segment) -> u64 {
    let len = segment.len.load(Ordering::Relaxed);
    if segment.rewritten { len.min(segment.copied_bytes.load(Ordering::Relaxed) + 4 * BLOCK) } else { len }
}

/// Bytes that a copy may take for a while: what is free, and the reserve, which comes back with what the copy frees.
fn room(shared: &Shared, lane: &Lane) -> u64 {
    let free = shared.disk.space(&lane.dir).map_or(u64::MAX, |s| s.free.saturating_sub(margin(shared)));
    free.saturating_add(lane.reserve_bytes.load(Ordering::Relaxed))
}

/// Small segments are mostly header, index and footer: copying one into the same size gains nothing.
fn worth_it(sources: &[Arc<Segment>], live: u64) -> bool {
    let old: u64 = sources.iter().map(|s| comparable_len(s)).sum();
    live + live / 4 + 8 * BLOCK < old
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
            copied.segment.add_live(i64::from(x.bytes));
            state.add_extent(x);
        }
    }
    if !collected.is_empty() {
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
