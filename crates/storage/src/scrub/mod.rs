//! Scrubbing: reading what is at rest, so that damage is found while other copies are there to mend it.
//!
//! A pass reads every segment once, oldest first: header, footer, directory, checkpoint and index of a sealed one by their checksums, each live
//! entry by its own digest. What fails is looked at once more by the way a reader takes, so that an entry that was replaced,
//! moved or collected meanwhile is not called damaged. Damaged entries are left out of [`crate::Engine::ranges`] without being denied, so a
//! repair of this bookie finds them missing; a recovery add of the same entry replaces the damaged copy (R24).
//!
//! Damaged metadata is rebuilt in place. A segment with a damaged checkpoint is rewritten by the next maintenance.
//!
//! The position is kept in the file `scrub` of the first lane, so that a restart goes on where the pass was, and what is damaged in the file `damage`.

mod active;
pub(crate) mod check;
pub(crate) mod damage;
pub(crate) mod known;
mod position;
mod rebuild;

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use tidemill_types::{EntryId, LedgerId};

pub use self::position::ScrubPosition;
use self::{
    check::{BadPart, Checked, check_segment},
    position::{load, save},
};
use crate::{
    counters::add,
    format::index::ROWS_PER_PAGE,
    lane::Lane,
    lookup,
    outcome::{ReadMode, ReadOutcome},
    report::SpaceState,
    segment::Segment,
    shared::Shared,
};

/// What one step of a pass found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scrubbed {
    /// A segment was read.
    Segment {
        /// Bytes read.
        bytes: u64,
        /// Live entries that fail their check.
        damaged: u64,
    },
    /// The pass has come to its end.
    PassDone,
    /// Told to stop, or a read failed: the same segment is next.
    Stopped,
}

/// The position that a restart goes on from.
pub(crate) fn position(shared: &Shared) -> ScrubPosition {
    let Some(lane) = shared.lanes.first() else { return ScrubPosition::default() };
    load(&*shared.disk, &lane.dir).unwrap_or_default()
}

/// The first segment at or behind the position.
fn next(shared: &Shared, at: &ScrubPosition) -> Option<(Arc<Lane>, Arc<Segment>)> {
    let start = at.lane.and_then(|l| shared.lanes.iter().position(|lane| lane.uuid == l)).unwrap_or(0);
    for (i, lane) in shared.lanes.iter().enumerate().skip(start) {
        let from = if i == start && at.lane == Some(lane.uuid) { at.segment } else { 0 };
        let segments = lane.segments.read();
        if let Some((_, s)) = segments.range(from..).next() {
            return Some((Arc::clone(lane), Arc::clone(s)));
        }
    }
    None
}

/// Reads the next segment. `pace` is called with the bytes read and says whether to go on.
pub(crate) fn step(shared: &Shared, at: &mut ScrubPosition, pace: &dyn Fn(u64) -> bool) -> Scrubbed {
    if shared.poisoned().is_some() {
        return Scrubbed::Stopped;
    }
    let Some((lane, segment)) = next(shared, at) else {
        at.done = true;
        keep(shared, at);
        return Scrubbed::PassDone;
    };
    let wanted = |ledger: LedgerId, row: u32| {
        shared.ledgers.get(ledger).is_some_and(|l| {
            let state = l.state.lock();
            state.extents.iter().any(|x| x.segment == segment.number && x.row == row)
        })
    };
    let checked = match segment.footer.get() {
        Some(_) => check_sealed(shared, &lane, &segment, &|| check_segment(&segment, &wanted, pace)),
        None => active::check(shared, &segment, pace),
    };
    let checked = match checked {
        Ok(Some(c)) => c,
        Ok(None) => return Scrubbed::Stopped,
        Err(error) => {
            add(&shared.counters.scrub_failed_reads, 1);
            tracing::warn!(%error, path = %segment.path.display(), "the scrubber cannot read a segment; the next scrub retries it");
            // The next pass tries it again; this one goes on.
            Checked::default()
        }
    };
    add(&shared.counters.scrubbed_bytes, checked.bytes);
    add(&shared.counters.scrubbed_segments, 1);
    let damaged = judge(shared, &checked);
    at.lane = Some(lane.uuid);
    at.segment = segment.number + 1;
    keep(shared, at);
    Scrubbed::Segment { bytes: checked.bytes, damaged }
}

/// Runs `check`, repairs the segment's metadata if that is damaged, and returns the damage that remains.
fn check_sealed(
    shared: &Shared,
    lane: &Lane,
    segment: &Segment,
    check: &dyn Fn() -> io::Result<Option<Checked>>,
) -> io::Result<Option<Checked>> {
    let (first, path) = (check()?, segment.path.display());
    let Some(found) = first.as_ref().and_then(|checked| checked.bad_part) else { return Ok(first) };
    if let Err(error) = rebuild::rebuild(shared, lane, segment) {
        tracing::warn!(%error, %path, "cannot rebuild a segment's metadata");
    }
    let Some(checked) = check()? else { return Ok(None) };
    let key = (lane.index, segment.number);
    let known = match checked.bad_part {
        Some(part) => shared.damage.segments.lock().insert(key, part),
        None => shared.damage.segments.lock().remove(&key),
    };
    add(&shared.counters.scrub_damaged_segments, u64::from(known.is_none()));
    // The damage may have stopped a rewrite before. Without its index, a segment must stay (R14). A rewrite waits for the entries of a lost page.
    let must_stay = matches!(checked.bad_part, Some(BadPart::Header | BadPart::Footer | BadPart::Directory));
    segment.keep.store(must_stay, Ordering::Relaxed);
    match checked.bad_part {
        None => tracing::warn!(%path, part = ?found, "rebuilt the corrupt metadata of a segment"),
        Some(BadPart::Checkpoint) => {
            tracing::warn!(%path, "a segment has a corrupt checkpoint, and will be rewritten");
            // The newest checkpoint is never removed (R21), so the next write creates a newer one.
            let mut core = shared.cores[usize::from(lane.index)].lock();
            if let Some(active) = core.active.as_mut().filter(|_| lane.space_state() == SpaceState::ReadWrite)
            {
                active.must_seal = true;
            }
        }
        Some(BadPart::Page) => {
            tracing::error!(%path, "cannot rebuild a corrupt index page; repairing its entries from other bookies");
            // A cached page would hide the damage until it is evicted.
            for page in 0..segment.footer.get().map_or(0, |footer| footer.rows.div_ceil(ROWS_PER_PAGE)) {
                shared.cache.remove(&(lane.index, segment.number, page));
            }
        }
        Some(part) => {
            tracing::error!(%path, ?part, "cannot rebuild the corrupt metadata of a segment; restart the bookie to repair it from the others");
        }
    }
    Ok(Some(checked))
}

/// The segments with damaged metadata that is not repaired. Damaged pages count as damaged entries instead.
pub(crate) fn damaged_segments(shared: &Shared) -> u64 {
    let mut segments = shared.damage.segments.lock();
    segments.retain(|(lane, number), _| shared.lanes[usize::from(*lane)].segment(*number).is_some());
    segments.values().filter(|part| **part != BadPart::Page).count() as u64
}

/// Notes what is really damaged. Answers how many entries.
fn judge(shared: &Shared, checked: &Checked) -> u64 {
    let mut damaged = 0;
    for &(ledger, entry) in &checked.bad {
        if lookup::read(shared, ledger, EntryId(entry), ReadMode::Full) == ReadOutcome::Corrupt {
            shared.damage.note(ledger, entry, entry);
            damaged += 1;
        }
    }
    damaged
}

fn keep(shared: &Shared, at: &ScrubPosition) {
    // What was found first: a restart would not look at it again.
    if !known::keep(shared) {
        return;
    }
    let Some(lane) = shared.lanes.first() else { return };
    if let Err(error) = save(&*shared.disk, &lane.dir, at) {
        // A restart begins further back, nothing else.
        tracing::debug!(%error, "cannot save the scrubber's position");
    }
}
