//! Reads of consecutive entries in full: found first, then read in as few and as large pieces as they lie in.

use std::{io, sync::Arc};

use bytes::Bytes;
use tidemill_runtime::io::File;
use tidemill_types::{EntryId, LedgerId};

use crate::{
    format::index::Place,
    ledger::Located,
    lookup::{self, Resolved, check},
    outcome::{ReadMode, ReadOutcome, UnknownReason},
    range::{Item, Wanted},
    segment::{Key, Segment},
    shared::Shared,
    window::{MAX_GAP, Window, bounds},
};

/// One read from the disk covers at most this many bytes.
const MAX_READ: u64 = 1 << 20;
/// Pieces of this mean size are worth a wait for the disk each; smaller ones share pages with entries that others will ask for.
const BULK_FROM: u64 = 64 << 10;
/// Entries that are looked up ahead.
const MAX_AHEAD: usize = 1024;

enum Planned {
    Memory(Bytes),
    Read(Arc<Segment>, Place),
    /// The single read says what becomes of it, with the right words.
    Single,
}

/// Finds one entry without reading it.
fn plan(shared: &Shared, id: LedgerId, entry: EntryId) -> Planned {
    loop {
        if shared.poisoned().is_some() {
            return Planned::Single;
        }
        let Some(ledger) = shared.ledgers.get(id) else { return Planned::Single };
        let located = {
            let state = ledger.state.lock();
            if state.dead { continue } else { state.locate(entry.0) }
        };
        let lane = shared.lane_of(&ledger);
        match located {
            Located::At(number, place) => {
                if let Some(segment) = lane.segment(number) {
                    return Planned::Read(segment, place);
                }
            }
            Located::Sealed(extents) => match lookup::resolve(shared, lane, &extents, entry.0) {
                Resolved::At(segment, place) => return Planned::Read(segment, place),
                Resolved::Moved => {}
                Resolved::Absent | Resolved::Failed(_) => return Planned::Single,
            },
            Located::Memory(bytes) => return Planned::Memory(bytes),
            Located::Pending | Located::Absent => return Planned::Single,
        }
    }
}

/// Entries that lie close together in one segment, read at once.
struct Wave {
    segment: Arc<Segment>,
    start: u64,
    end: u64,
    entries: Vec<(EntryId, Place)>,
    /// Bytes of `entries`, without the gaps.
    own: u64,
    /// When it was read with others.
    bytes: Option<Bytes>,
}

impl Wave {
    fn new(segment: Arc<Segment>, entry: EntryId, place: Place) -> Self {
        let (start, end) = bounds(place);
        Self { segment, start, end, entries: vec![(entry, place)], own: end - start, bytes: None }
    }

    fn takes(&self, segment: &Arc<Segment>, place: Place) -> bool {
        let (from, to) = bounds(place);
        Arc::ptr_eq(&self.segment, segment)
            && from >= self.end
            && from - self.end <= MAX_GAP
            && to - self.start <= MAX_READ
    }

    fn add(&mut self, entry: EntryId, place: Place) {
        self.end = bounds(place).1;
        self.own += u64::from(place.len);
        self.entries.push((entry, place));
    }

    /// Whether less than half of it belongs to its entries. They are then copied out, because a slice keeps its whole buffer alive.
    fn is_sparse(&self) -> bool {
        2 * self.own < self.end - self.start
    }

    /// The entries without the gaps between them.
    fn read_packed(&self, window: &mut Window) -> io::Result<Bytes> {
        let mut packed = Vec::with_capacity(usize::try_from(self.own).unwrap_or(0));
        let mut rest = &self.entries[..];
        while !rest.is_empty() {
            let (count, _) = window.fill(&self.segment.file, rest.iter().map(|(_, place)| *place))?;
            for (_, place) in &rest[..count] {
                packed.extend_from_slice(window.get(*place));
            }
            rest = &rest[count..];
        }
        Ok(Bytes::from(packed))
    }

    fn read(mut self, shared: &Shared, id: LedgerId, window: &mut Window, out: &mut Vec<Item>) {
        if let [(entry, place)] = self.entries[..]
            && self.bytes.is_none()
        {
            let key = Key { ledger: id, entry };
            out.push((entry, lookup::fetch(shared, &self.segment, place, key, ReadMode::Full)));
            return;
        }
        let is_packed = self.bytes.is_none() && self.is_sparse();
        let read = if let Some(bytes) = self.bytes.take() {
            Ok(bytes)
        } else if is_packed {
            self.read_packed(window)
        } else {
            let mut bytes = vec![0; usize::try_from(self.end - self.start).unwrap_or(0)];
            self.segment.file.read_exact_at(&mut bytes, self.start).map(|()| Bytes::from(bytes))
        };
        let mut to = 0;
        for (entry, place) in self.entries {
            let key = Key { ledger: id, entry };
            let outcome = match &read {
                Ok(bytes) => {
                    let in_wave = usize::try_from(u64::from(place.offset) - self.start).unwrap_or(0);
                    let from = if is_packed { to } else { in_wave };
                    to = from + place.len as usize;
                    check(shared, &bytes.slice(from..to), key, ReadMode::Full)
                }
                Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => ReadOutcome::Corrupt,
                Err(_) => ReadOutcome::Unknown(UnknownReason::Io),
            };
            out.push((entry, outcome));
        }
    }
}

/// What is done for a run of entries, in their order.
enum Step {
    Memory(EntryId, Bytes),
    Read(Wave),
    Single(EntryId),
}

/// The steps of a run, and the first entry behind it when only `max_bytes` ended it.
fn steps(shared: &Shared, wanted: Wanted<'_>) -> (Vec<Step>, Option<EntryId>) {
    let mut steps = Vec::new();
    let (mut entry, mut bytes) = (wanted.first, 0);
    for count in 0..wanted.max_entries.min(MAX_AHEAD) {
        let planned = plan(shared, wanted.ledger, entry);
        bytes += match &planned {
            Planned::Memory(b) => b.len(),
            Planned::Read(_, place) => place.len as usize,
            Planned::Single => 0,
        };
        if bytes > wanted.max_bytes && count > 0 {
            return (steps, Some(entry));
        }
        match planned {
            Planned::Memory(bytes) => steps.push(Step::Memory(entry, bytes)),
            Planned::Read(segment, place) => match steps.last_mut() {
                Some(Step::Read(wave)) if wave.takes(&segment, place) => wave.add(entry, place),
                _ => steps.push(Step::Read(Wave::new(segment, entry, place))),
            },
            Planned::Single => {
                steps.push(Step::Single(entry));
                break;
            }
        }
        entry = entry.next();
    }
    (steps, None)
}

/// Lets the disk begin with what is not in memory.
fn advise(steps: &[Step]) {
    for step in steps {
        if let Step::Read(wave) = step {
            wave.segment.file.will_need(wave.start, wave.end - wave.start);
        }
    }
}

/// Reads large waves past the page cache. Answers whether all were read so.
fn read_bulk(steps: &mut [Step]) -> bool {
    let mut waves: Vec<&mut Wave> = steps
        .iter_mut()
        .filter_map(|step| if let Step::Read(wave) = step { Some(wave) } else { None })
        .collect();
    // The gaps of a sparse wave hold entries that other readers will want from the page cache.
    if waves.iter().any(|w| w.is_sparse())
        || waves.iter().map(|w| w.end - w.start).sum::<u64>() < BULK_FROM * waves.len().max(1) as u64
    {
        return false;
    }
    for of_segment in waves.chunk_by_mut(|a, b| Arc::ptr_eq(&a.segment, &b.segment)) {
        let pieces: Vec<_> = of_segment.iter().map(|w| w.start..w.end).collect();
        let Some(read) = of_segment[0].segment.file.read_bulk(&pieces) else { return false };
        for (wave, bytes) in of_segment.iter_mut().zip(read) {
            wave.bytes = Some(bytes);
        }
    }
    true
}

/// Reads a run of entries in full. A segment holds what many ledgers wrote, so a run of one of them may lie in many pieces: unless they are read in bulk, the disk is told of
/// all of them before the first is waited for, and of as much again behind them, where a reader that was cut off goes on.
pub(crate) fn read(shared: &Shared, wanted: Wanted<'_>, out: &mut Vec<Item>) {
    let (mut now, behind) = steps(shared, wanted);
    let through_cache = !read_bulk(&mut now);
    if through_cache && now.len() > 1 {
        advise(&now);
    }
    if through_cache && let Some(first) = behind {
        advise(&steps(shared, Wanted { first, ..wanted }).0);
    }
    let mut window = Window::default();
    for step in now {
        // What was read in bulk is in memory already.
        if through_cache && !out.is_empty() && (wanted.should_stop)() {
            return;
        }
        match step {
            Step::Memory(entry, bytes) => out.push((entry, ReadOutcome::Entry(bytes))),
            Step::Read(wave) => wave.read(shared, wanted.ledger, &mut window, out),
            Step::Single(entry) => {
                out.push((entry, lookup::read(shared, wanted.ledger, entry, ReadMode::Full)));
            }
        }
    }
}
