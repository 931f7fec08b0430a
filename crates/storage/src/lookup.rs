//! Finding and reading one entry. An error on the way is an unknown, damage is `Corrupt`, and only an index that is whole says no (R14).

use bytes::Bytes;
use tidemill_pack::{Packed, unpack};
use tidemill_types::{
    Entry, EntryHeader, EntryId, LedgerId,
    block::{Block, BlockHeader},
    entry::HEADER_LEN,
};

use crate::{
    counters::add,
    format::index::Place,
    lane::Lane,
    ledger::{Ledger, LedgerState, Located},
    outcome::{ReadMode, ReadOutcome, UnknownReason},
    segment::{Extent, IndexError, Key, Segment},
    shared::Shared,
};

/// First read of a header-only read, bytes: most envelopes fit.
const HEAD_GUESS: usize = 1024;

/// Where an entry lies, after the index was asked.
pub(crate) enum Resolved {
    At(std::sync::Arc<Segment>, Place),
    Absent,
    /// A segment was replaced meanwhile: look the ledger up again.
    Moved,
    Failed(IndexError),
}

/// The entries of the block that a series of reads has opened last. It is never kept for longer, because it would hide new damage.
#[derive(Default)]
pub(crate) struct OpenBlock {
    /// The segment's number, and the block's place in it.
    at: Option<(u32, Place)>,
    entries: Vec<Entry>,
}

impl OpenBlock {
    /// A copy of the entry, which does not keep its neighbours alive.
    fn get(&self, key: Key, mode: ReadMode) -> Option<ReadOutcome> {
        let first = self.entries.first()?.header();
        let entry = self.entries.get(usize::try_from(key.entry.0 - first.entry.0).ok()?)?;
        let bytes = cut(entry.bytes(), mode);
        (first.ledger == key.ledger).then(|| ReadOutcome::Entry(Bytes::copy_from_slice(&bytes)))
    }
}

/// Asks the extents, the newest first. They are only those whose range contains the entry, so there is usually one.
pub(crate) fn resolve(shared: &Shared, lane: &Lane, extents: &[Extent], entry: i64) -> Resolved {
    for (i, x) in extents.iter().enumerate() {
        let Some(segment) = lane.segment(x.segment) else { return Resolved::Moved };
        let found = segment.find(&shared.cache, x, entry);
        // R24: a rewritten segment gets a higher number than the active one, so the replacement of a damaged entry may be in a lower one.
        if segment.rewritten
            && !matches!(found, Ok(None))
            && let other @ (Resolved::At(..) | Resolved::Moved) =
                resolve(shared, lane, &extents[i + 1..], entry)
            && is_damaged(&segment, &found)
        {
            return other;
        }
        match found {
            Ok(Some(place)) => return Resolved::At(segment, place),
            Ok(None) => {}
            Err(e) => return Resolved::Failed(e),
        }
    }
    Resolved::Absent
}

/// Whether an entry or its index page is known to be damaged. A failed read proves nothing.
fn is_damaged(segment: &Segment, found: &Result<Option<Place>, IndexError>) -> bool {
    match found {
        Ok(Some(place)) => match segment.read(*place, place.len as usize) {
            Ok(bytes) => Packed::decode(bytes).is_none(),
            Err(e) => e.kind() == std::io::ErrorKind::UnexpectedEof,
        },
        Err(IndexError::Damaged) => true,
        Ok(None) | Err(IndexError::Io(_)) => false,
    }
}

fn failed(shared: &Shared, error: &IndexError) -> ReadOutcome {
    match error {
        IndexError::Io(error) => {
            tracing::warn!(%error, "cannot read an index page");
            ReadOutcome::Unknown(UnknownReason::Io)
        }
        IndexError::Damaged => {
            add(&shared.counters.corrupt_reads, 1);
            ReadOutcome::Corrupt
        }
    }
}

/// What is said about an entry that the index does not have.
pub(crate) fn negative(shared: &Shared, state: Option<&LedgerState>) -> ReadOutcome {
    if shared.limbo() {
        tracing::debug!(target: "tidemill_rare", "nothing denied in limbo");
        return ReadOutcome::Unknown(UnknownReason::Limbo);
    }
    match state {
        Some(s) if s.collecting => ReadOutcome::Unknown(UnknownReason::Collecting),
        Some(_) => ReadOutcome::NoSuchEntry,
        None => ReadOutcome::NoSuchLedger,
    }
}

fn cut(bytes: &Bytes, mode: ReadMode) -> Bytes {
    match mode {
        ReadMode::Full => bytes.clone(),
        ReadMode::Head => {
            let end = EntryHeader::parse(bytes).map_or(bytes.len(), |h| h.head_len());
            bytes.slice(..end.min(bytes.len()))
        }
    }
}

/// Checks what was read against its digests and against what was asked.
fn check(shared: &Shared, bytes: &Bytes, key: Key, mode: ReadMode) -> ReadOutcome {
    let good = |h: &EntryHeader| h.ledger == key.ledger && h.entry == key.entry;
    let ok = match mode {
        ReadMode::Full => Entry::decode(bytes.clone()).is_ok_and(|e| good(e.header())),
        ReadMode::Head => EntryHeader::parse(bytes).is_ok_and(|h| good(&h) && h.check_head(bytes).is_ok()),
    };
    if ok {
        return ReadOutcome::Entry(cut(bytes, mode));
    }
    corrupt(shared, key, 1)
}

/// Notes that `count` entries from `key` on fail their check.
pub(crate) fn corrupt(shared: &Shared, key: Key, count: u32) -> ReadOutcome {
    add(&shared.counters.corrupt_reads, 1);
    let is_new = !shared.damage.has(key.ledger, key.entry.0);
    shared.damage.note(key.ledger, key.entry.0, key.entry.0 + i64::from(count) - 1);
    // A repair reads each entry of a damaged block.
    if is_new {
        tracing::error!(ledger = key.ledger.0, entry = key.entry.0, "a stored entry is corrupt");
    }
    ReadOutcome::Corrupt
}

/// Reads and checks an entry at its place.
fn fetch(
    shared: &Shared,
    segment: &Segment,
    place: Place,
    key: Key,
    mode: ReadMode,
    open: &mut OpenBlock,
) -> ReadOutcome {
    let at = Some((segment.number, place));
    if open.at == at
        && let Some(outcome) = open.get(key, mode)
    {
        return outcome;
    }
    let first = match mode {
        ReadMode::Full => place.len as usize,
        ReadMode::Head => HEAD_GUESS,
    };
    let mut read = segment.read(place, first);
    let is_block = read.as_ref().is_ok_and(|bytes| BlockHeader::parse(bytes).is_some());
    if mode == ReadMode::Head
        && let Ok(bytes) = &read
        && let Some(needed) =
            EntryHeader::parse(bytes).ok().map(|h| h.head_len()).or(is_block.then_some(place.len as usize))
        && needed > bytes.len()
        && needed <= place.len as usize
    {
        read = segment.read(place, needed);
    }
    match read {
        Ok(bytes) if is_block => {
            let entries =
                Block::decode(bytes).and_then(|block| unpack(&block)).unwrap_or_default().to_entries();
            *open = OpenBlock { at, entries };
            open.get(key, mode).unwrap_or_else(|| corrupt(shared, key, 1))
        }
        Ok(bytes) => check(shared, &bytes, key, mode),
        Err(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => failed(shared, &IndexError::Damaged),
        Err(error) => {
            tracing::warn!(%error, path = %segment.path.display(), "cannot read an entry");
            ReadOutcome::Unknown(UnknownReason::Io)
        }
    }
}

/// Reads an entry while the ledger is locked; `None` when a segment was replaced meanwhile, which the lock rules out.
pub(crate) fn in_state(
    shared: &Shared,
    ledger: &Ledger,
    state: &LedgerState,
    entry: EntryId,
    mode: ReadMode,
) -> Option<ReadOutcome> {
    let located = state.locate(entry.0);
    // Only presence is asked: limbo does not matter, or nothing could be repaired in it.
    outcome_of(shared, ledger, located, entry, mode, &mut OpenBlock::default(), || ReadOutcome::NoSuchEntry)
}

/// Where `locate` said; `None` = moved.
fn outcome_of(
    shared: &Shared,
    ledger: &Ledger,
    located: Located,
    entry: EntryId,
    mode: ReadMode,
    open: &mut OpenBlock,
    absent: impl FnOnce() -> ReadOutcome,
) -> Option<ReadOutcome> {
    let lane = shared.lane_of(ledger);
    let key = Key { ledger: ledger.id, entry };
    Some(match located {
        Located::Memory(bytes) => ReadOutcome::Entry(cut(&bytes, mode)),
        Located::Pending => ReadOutcome::Unknown(UnknownReason::Pending),
        Located::Absent => absent(),
        Located::At(segment, place) => fetch(shared, &*lane.segment(segment)?, place, key, mode, open),
        Located::Sealed(extents) => match resolve(shared, lane, &extents, entry.0) {
            Resolved::At(segment, place) => fetch(shared, &segment, place, key, mode, open),
            Resolved::Absent => absent(),
            Resolved::Moved => return None,
            Resolved::Failed(e) => failed(shared, &e),
        },
    })
}

/// Reads one entry.
pub(crate) fn read(shared: &Shared, id: LedgerId, entry: EntryId, mode: ReadMode) -> ReadOutcome {
    read_next(shared, id, entry, mode, &mut OpenBlock::default())
}

/// Reads one of a series of entries, which may share a block.
pub(crate) fn read_next(
    shared: &Shared,
    id: LedgerId,
    entry: EntryId,
    mode: ReadMode,
    open: &mut OpenBlock,
) -> ReadOutcome {
    let was_known_damaged = shared.damage.has(id, entry.0);
    loop {
        if shared.poisoned().is_some() {
            return ReadOutcome::Unknown(UnknownReason::Stopped);
        }
        let Some(ledger) = shared.ledgers.get(id) else { return negative(shared, None) };
        let state = ledger.state.lock();
        if state.dead {
            continue;
        }
        let located = state.locate(entry.0);
        // Decided under the lock: an add accepted later comes after this answer. A sparse extent that has a gap may hide an accepted add.
        let pending = state.pending_bytes(entry.0).is_some();
        let absent = if pending {
            ReadOutcome::Unknown(UnknownReason::Pending)
        } else {
            negative(shared, Some(&state))
        };
        drop(state);
        if let Some(outcome) = outcome_of(shared, &ledger, located, entry, mode, open, || absent) {
            if outcome == ReadOutcome::Corrupt && !was_known_damaged {
                note_block(shared, &ledger, entry.0);
            }
            return outcome;
        }
    }
}

/// Notes the entries that share a damaged one's block, so that one repair brings them all. The index names them, because the
/// block's own header cannot be trusted.
fn note_block(shared: &Shared, ledger: &Ledger, entry: i64) {
    let place_of = |entry: i64| {
        let located = ledger.state.lock().locate(entry);
        let extents = match located {
            Located::At(segment, place) => return Some((segment, place)),
            Located::Sealed(extents) => extents,
            Located::Memory(_) | Located::Pending | Located::Absent => return None,
        };
        let Resolved::At(segment, place) = resolve(shared, shared.lane_of(ledger), &extents, entry) else {
            return None;
        };
        Some((segment.number, place))
    };
    let Some(place) = place_of(entry) else { return };
    let is_in_block = |entry: &i64| place_of(*entry) == Some(place);
    let first = (0..entry).rev().take_while(is_in_block).last().unwrap_or(entry);
    let last = (entry..i64::MAX).take_while(is_in_block).last().unwrap_or(entry);
    if first < last {
        shared.damage.note(ledger.id, first, last);
    }
}

/// Reads one entry if that needs no disk.
pub(crate) fn read_cached(
    shared: &Shared,
    id: LedgerId,
    entry: EntryId,
    mode: ReadMode,
) -> Option<ReadOutcome> {
    if shared.poisoned().is_some() {
        return Some(ReadOutcome::Unknown(UnknownReason::Stopped));
    }
    let Some(ledger) = shared.ledgers.get(id) else { return Some(negative(shared, None)) };
    let state = ledger.state.lock();
    if state.dead {
        return None;
    }
    match state.locate(entry.0) {
        Located::Memory(bytes) => Some(ReadOutcome::Entry(cut(&bytes, mode))),
        Located::Pending => Some(ReadOutcome::Unknown(UnknownReason::Pending)),
        Located::Absent => Some(negative(shared, Some(&state))),
        Located::At(..) | Located::Sealed(_) => None,
    }
}

const _: () = assert!(HEAD_GUESS > HEADER_LEN);
