//! Cuts runs whose blocks overlap the wanted range. A block that cannot be unpacked ends the result, which may then be empty.

use tidemill_types::{EntryId, EntryRun, EntryView, LedgerId, PackedRun, RunItem, RunWriter};

use crate::unpack;

/// The entries of `first..=last` that `run` starts with. If it has a block, they stop before `max_bytes`, but include the first.
#[must_use]
pub fn entries_of(run: PackedRun, first: EntryId, last: EntryId, max_bytes: usize) -> EntryRun {
    let run = match run.into_entries() {
        Ok(entries) => return entries,
        Err(run) => run,
    };
    let mut out = RunWriter::with_capacity(max_bytes.min(2 * run.size()));
    // Returns whether more is wanted.
    let mut take = |entry: EntryView<'_>| {
        let id = entry.header().entry;
        let fits = out.size() == 0 || out.size() + entry.bytes().len() <= max_bytes;
        id < first || (id <= last && fits && out.copy(entry).is_ok() && id < last)
    };
    for item in run.iter() {
        let wants_more = match item {
            RunItem::Entry(entry) => take(entry),
            RunItem::Block(block) => unpack(&block).is_some_and(|entries| entries.iter().all(&mut take)),
        };
        if !wants_more {
            break;
        }
    }
    out.finish()
}

/// The start of `run` from `first` on, without any entry after `last`. Blocks stay packed, except for a first one that is only
/// partly wanted. The result then ends with that block, so that the next read starts at a whole one.
#[must_use]
pub fn within(run: PackedRun, ledger: LedgerId, first: EntryId, last: EntryId) -> PackedRun {
    let start = run.iter().next().map(|item| (item.first(), item.last()));
    match start {
        Some((from, to)) if from < first || to > last => {
            entries_of(run, first, last.min(to), usize::MAX).into()
        }
        _ if run.end().is_some_and(|end| end.prev() > last) => {
            PackedRun::verify(ledger, first, last, run.into_pieces())
        }
        _ => run,
    }
}
