//! Reads consecutive entries in full, with as few system calls and copies as their places allow.

use std::{io, sync::Arc};

use bytes::Bytes;
use tidemill_pack::{UNPACKED_OVERHEAD, entries_of, within};
use tidemill_runtime::io::File;
use tidemill_types::{EntryId, EntryRun, PackedRun, RunPiece, UnverifiedRun};

use crate::{
    format::index::Place,
    plan::{End, Plan, Step, Wave},
    range::Wanted,
    run_buffer::RunBuffer,
    shared::Shared,
    window::{Window, bounds},
};

/// This many bytes are worth a wait for the disk.
const MIN_BULK: u64 = 64 << 10;
/// Waves below this mean size share too many of their pages with entries that others will ask for.
const MIN_BULK_WAVE: u64 = 8 << 10;
/// A shorter gap is read with the entries around it, because copying it costs less than another system call.
const MAX_COPIED_GAP: u64 = 8 << 10;

/// The result of [`crate::Engine::read_run`].
#[derive(Debug)]
pub struct RunOutcome<R = EntryRun> {
    /// The entries. There may be none.
    pub run: R,
    /// Whether the next entry was wanted and is missing, damaged or unreadable. Only a single read can say which (R14).
    pub is_interrupted: bool,
}

impl<R: Into<UnverifiedRun>> RunOutcome<R> {
    /// The same outcome, for a caller that only sends the run on.
    #[must_use]
    pub fn into_unverified(self) -> RunOutcome<UnverifiedRun> {
        RunOutcome { run: self.run.into(), is_interrupted: self.is_interrupted }
    }
}

/// The bytes of a run as they are stored. Nothing about them is verified.
struct Stored {
    pieces: Vec<RunPiece>,
    /// The last entry that is wanted of them.
    last: EntryId,
    /// Whether the caller has ended the read early.
    is_stopped: bool,
    /// Whether the entry after `last` was wanted, and was not found.
    is_next_missing: bool,
}

impl Stored {
    fn verify(self, wanted: Wanted<'_>) -> RunOutcome<PackedRun> {
        let run = PackedRun::verify_overlapping(wanted.ledger, wanted.first, self.last, self.pieces);
        let is_short = run.end().is_none_or(|end| end <= self.last);
        let is_interrupted = run.is_empty() || (!self.is_stopped && (is_short || self.is_next_missing));
        RunOutcome { run, is_interrupted }
    }

    fn into_entries(self, wanted: Wanted<'_>) -> RunOutcome {
        let last = self.last;
        let stored = self.verify(wanted);
        let end = stored.run.end();
        let run = entries_of(stored.run, wanted.first, last, wanted.max_bytes);
        RunOutcome { is_interrupted: run.is_empty() || (stored.is_interrupted && run.end() == end), run }
    }

    fn into_packed(self, wanted: Wanted<'_>) -> RunOutcome<PackedRun> {
        let last = self.last;
        let stored = self.verify(wanted);
        let end = stored.run.end();
        let run = within(stored.run, wanted.ledger, wanted.first, last);
        RunOutcome { is_interrupted: run.is_empty() || (stored.is_interrupted && run.end() == end), run }
    }
}

/// Reads a run, and unpacks its blocks.
pub(crate) fn read(shared: &Shared, wanted: Wanted<'_>) -> RunOutcome {
    read_stored(shared, wanted, UNPACKED_OVERHEAD).into_entries(wanted)
}

/// Reads a run, and unpacks only a block that is partly wanted.
pub(crate) fn read_packed(shared: &Shared, wanted: Wanted<'_>) -> RunOutcome<PackedRun> {
    read_stored(shared, wanted, 0).into_packed(wanted)
}

/// Skips the checksums if the stored bytes can be sent as they are. A run that must be unpacked or cut is verified first.
pub(crate) fn read_unverified(
    shared: &Shared,
    wanted: Wanted<'_>,
    allows_blocks: bool,
) -> RunOutcome<UnverifiedRun> {
    let stored = read_stored(shared, wanted, if allows_blocks { 0 } else { UNPACKED_OVERHEAD });
    match UnverifiedRun::exactly(wanted.ledger, wanted.first, stored.last, allows_blocks, &stored.pieces) {
        Some(run) => RunOutcome { run, is_interrupted: stored.is_next_missing },
        None if allows_blocks => stored.into_packed(wanted).into_unverified(),
        None => stored.into_entries(wanted).into_unverified(),
    }
}

/// Reads a run as it is stored. A segment holds what many ledgers wrote, so the run may be scattered. Unless it is read in bulk, the
/// disk is told of all its parts before the first is read, and of as many after them, where the reader will continue.
fn read_stored(shared: &Shared, wanted: Wanted<'_>, packed_entry_bytes: usize) -> Stored {
    let plan = Plan::new(shared, wanted, packed_entry_bytes);
    let bulk = read_bulk(&plan);
    let is_bulk = bulk.is_some();
    if !is_bulk && plan.stretches.len() > 1 {
        advise(&plan);
    }
    if !is_bulk && plan.end == End::Full {
        advise(&Plan::new(shared, Wanted { first: EntryId(plan.next), ..wanted }, packed_entry_bytes));
    }
    let mut bulk = bulk.into_iter().flatten();
    let mut buffer = RunBuffer::with_capacity(capacity(&plan, is_bulk));
    let mut window = Window::default();
    let mut is_stopped = false;
    for (index, step) in plan.steps.iter().enumerate() {
        let wave = match step {
            Step::Memory(bytes) => {
                buffer.share(bytes.clone());
                continue;
            }
            Step::Read(wave) => wave,
        };
        if let Some(bytes) = bulk.next() {
            for stretch in plan.stretches_of(wave) {
                let start = usize::try_from(bounds(*stretch).0 - wave.start).unwrap_or(0);
                buffer.share(bytes.slice(start..start + stretch.len as usize));
            }
        } else if index > 0 && (wanted.should_stop)() {
            is_stopped = true;
            break;
        } else if let Err(error) = read_wave(wave, plan.stretches_of(wave), &mut window, &mut buffer) {
            tracing::debug!(%error, path = %wave.segment.path.display(), "cannot read a run of entries");
            break;
        }
    }
    let is_next_missing = plan.end == End::NotFound;
    Stored { pieces: buffer.finish(), last: EntryId(plan.next - 1), is_stopped, is_next_missing }
}

fn capacity(plan: &Plan, is_bulk: bool) -> usize {
    let of_step = |step: &Step| match step {
        Step::Memory(bytes) => RunBuffer::capacity_for(bytes.len(), true),
        Step::Read(wave) => {
            plan.stretches_of(wave).iter().map(|s| RunBuffer::capacity_for(s.len as usize, is_bulk)).sum()
        }
    };
    plan.steps.iter().map(of_step).sum()
}

/// Reads through the page cache. Only small stretches that are close together pass through the window.
fn read_wave(wave: &Wave, stretches: &[Place], window: &mut Window, out: &mut RunBuffer) -> io::Result<()> {
    let is_small = |stretch: &Place| u64::from(stretch.len) <= MAX_COPIED_GAP;
    let is_near = |a: &Place, b: &Place| bounds(*b).0 - bounds(*a).1 <= MAX_COPIED_GAP;
    for mut rest in stretches.chunk_by(|a, b| is_small(a) && is_small(b) && is_near(a, b)) {
        while rest.len() > 1 {
            let (count, _) = window.fill(&wave.segment.file, rest.iter().copied())?;
            for stretch in &rest[..count] {
                out.copy(window.get(*stretch));
            }
            rest = &rest[count..];
        }
        if let Some(stretch) = rest.first() {
            out.read(&wave.segment.file, *stretch)?;
        }
    }
    Ok(())
}

/// Lets the disk begin with what is not in memory.
fn advise(plan: &Plan) {
    for wave in plan.waves() {
        wave.segment.file.will_need(wave.start, wave.end - wave.start);
    }
}

/// Reads all waves past the page cache, with one request for each segment, if they are large enough.
fn read_bulk(plan: &Plan) -> Option<Vec<Bytes>> {
    let waves: Vec<&Wave> = plan.waves().collect();
    let covered: u64 = waves.iter().map(|wave| wave.end - wave.start).sum();
    let wanted: u64 = plan.stretches.iter().map(|stretch| u64::from(stretch.len)).sum();
    // The gaps of sparse waves hold entries that other readers will want from the page cache.
    if 2 * wanted < covered || covered < MIN_BULK.max(MIN_BULK_WAVE * waves.len() as u64) {
        return None;
    }
    let mut read = Vec::with_capacity(waves.len());
    for of_segment in waves.chunk_by(|a, b| Arc::ptr_eq(&a.segment, &b.segment)) {
        let ranges: Vec<_> = of_segment.iter().map(|w| w.start..w.end).collect();
        read.extend(of_segment[0].segment.file.read_bulk(&ranges)?);
    }
    Some(read)
}
