//! Reads of consecutive entries, and what is held of a ledger.

use tidemill_types::{EntryId, EntryRange, LedgerId};

use crate::{
    lookup,
    outcome::{LastEntryOutcome, RangesOutcome, ReadMode, ReadOutcome, UnknownReason},
    segment::IndexError,
    shared::Shared,
    wave::{self, RunOutcome},
};

pub(crate) type Item = (EntryId, ReadOutcome);

/// Consecutive entries.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    pub(crate) ledger: LedgerId,
    pub(crate) first: EntryId,
    pub(crate) max_entries: usize,
    /// At least one entry is read, whatever its size.
    pub(crate) max_bytes: usize,
    /// What each entry counts towards `max_bytes` besides its own bytes.
    pub(crate) entry_overhead: usize,
    /// Whether to return what has been read so far.
    pub(crate) should_stop: &'a dyn Fn() -> bool,
}

/// See [`crate::Engine::read_range`].
pub(crate) fn read_range(shared: &Shared, wanted: Wanted<'_>, mode: ReadMode) -> Vec<Item> {
    let mut out = Vec::new();
    if mode == ReadMode::Head {
        read_heads(shared, wanted, &mut out);
    } else {
        read_entries(shared, wanted, &mut out);
    }
    out
}

/// A run, and the result of a single read for the entry that interrupted it.
fn read_entries(shared: &Shared, wanted: Wanted<'_>, out: &mut Vec<Item>) {
    let RunOutcome { run, is_interrupted } = wave::read(shared, wanted);
    out.reserve(run.len() + 1);
    out.extend(run.iter().map(|e| (e.header().entry, ReadOutcome::Entry(e.to_entry().bytes().clone()))));
    if is_interrupted {
        let entry = run.end().unwrap_or(wanted.first);
        out.push((entry, lookup::read(shared, wanted.ledger, entry, ReadMode::Full)));
    }
}

fn read_heads(shared: &Shared, wanted: Wanted<'_>, out: &mut Vec<Item>) {
    let (mut entry, mut bytes, mut open) = (wanted.first, 0, lookup::OpenBlock::default());
    while out.len() < wanted.max_entries && (out.is_empty() || !(wanted.should_stop)()) {
        let outcome = lookup::read_next(shared, wanted.ledger, entry, ReadMode::Head, &mut open);
        let ReadOutcome::Entry(b) = &outcome else {
            out.push((entry, outcome));
            return;
        };
        bytes += b.len();
        if bytes > wanted.max_bytes && !out.is_empty() {
            return;
        }
        out.push((entry, outcome));
        entry = entry.next();
    }
}

/// See [`crate::Engine::last_entry`].
pub(crate) fn last_entry(shared: &Shared, id: LedgerId, mode: ReadMode) -> LastEntryOutcome {
    let last = match shared.ledgers.get(id) {
        None => None,
        Some(l) => {
            let state = l.state.lock();
            if state.collecting {
                return LastEntryOutcome::Unknown(UnknownReason::Collecting);
            }
            Some(EntryId(state.last))
        }
    };
    match last {
        Some(last) if last >= EntryId::FIRST => {
            LastEntryOutcome::Last(last, lookup::read(shared, id, last, mode))
        }
        _ if shared.limbo() => LastEntryOutcome::Unknown(UnknownReason::Limbo),
        Some(_) => LastEntryOutcome::Empty,
        None => LastEntryOutcome::NoSuchLedger,
    }
}

/// See [`crate::Engine::ranges`].
pub(crate) fn ranges(shared: &Shared, id: LedgerId) -> RangesOutcome {
    loop {
        let Some(ledger) = shared.ledgers.get(id) else {
            return if shared.limbo() {
                RangesOutcome::Unknown(UnknownReason::Limbo)
            } else {
                RangesOutcome::NoSuchLedger
            };
        };
        let (extents, mut entries, pending) = {
            let state = ledger.state.lock();
            if state.dead {
                continue;
            }
            if state.collecting {
                return RangesOutcome::Unknown(UnknownReason::Collecting);
            }
            let rows: Vec<(i64, i64)> = state
                .active
                .as_ref()
                .map(|a| a.rows.iter().map(|r| (r.entry, r.entry)).collect())
                .unwrap_or_default();
            (state.extents.clone(), rows, state.pending() > 0)
        };
        let lane = shared.lane_of(&ledger);
        let mut moved = false;
        // Runs with gaps whose index is damaged: which of these entries they have cannot be told.
        let mut unclear = Vec::new();
        for x in &extents {
            if x.is_dense() {
                entries.push((x.first, x.last));
                continue;
            }
            let Some(segment) = lane.segment(x.segment) else {
                moved = true;
                break;
            };
            for row in x.row..x.row + x.count {
                match segment.row(&shared.cache, x.first, row) {
                    Ok((entry, _)) => entries.push((entry, entry)),
                    // An index that cannot be read denies nothing (R14).
                    Err(IndexError::Io(_)) => return RangesOutcome::Unknown(UnknownReason::Io),
                    // The others are still told, or no repair could find out what to bring.
                    Err(IndexError::Damaged) => unclear.push((x.first, x.last)),
                }
            }
        }
        if !moved {
            // A damaged copy is none, and is not denied either (R14): a repair brings another one (R24).
            let (held, unclear) = (join(entries), join(unclear));
            note_hidden(shared, id, &held, &unclear);
            let ranges = shared.damage.cut(id, held.clone());
            let replaced = |u: &EntryRange| held.iter().any(|h| h.first <= u.first && u.last <= h.last);
            let complete = !shared.limbo() && !pending && ranges == held && unclear.iter().all(replaced);
            return RangesOutcome::Ranges { ranges, complete };
        }
    }
}

/// A reader stops at a damaged page, also on the way to an entry that another page or an older run has: that one is damaged too.
fn note_hidden(shared: &Shared, id: LedgerId, held: &[EntryRange], unclear: &[EntryRange]) {
    let mut open = lookup::OpenBlock::default();
    for u in unclear {
        for entry in held.iter().flat_map(|h| h.first.max(u.first).0..=h.last.min(u.last).0) {
            if lookup::read_next(shared, id, EntryId(entry), ReadMode::Head, &mut open)
                == ReadOutcome::Corrupt
            {
                shared.damage.note(id, entry, entry);
            }
        }
    }
}

/// Joins ranges that touch or overlap.
fn join(mut ranges: Vec<(i64, i64)>) -> Vec<EntryRange> {
    ranges.sort_unstable();
    let mut out: Vec<EntryRange> = Vec::new();
    for (first, last) in ranges {
        match out.last_mut() {
            Some(r) if first <= r.last.0 + 1 => r.last = EntryId(r.last.0.max(last)),
            _ => out.push(EntryRange { first: EntryId(first), last: EntryId(last) }),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_joined() {
        let r = |a, b| EntryRange { first: EntryId(a), last: EntryId(b) };
        assert_eq!(join(vec![(5, 5), (0, 2), (3, 3), (1, 2), (7, 9)]), [r(0, 3), r(5, 5), r(7, 9)]);
    }
}
