//! Decides which entries of a ledger a lookup by time reads. It does no I/O.
//!
//! A request to a bookie costs more than a few dozen small entries. So the search reads a window of them, at the place where the time
//! would be if the timestamps rose evenly.

use tidemill_types::{EntryId, Offset};

use crate::{
    envelope::{Envelope, Kind},
    index::Position,
};

/// The entries of one read.
const WINDOW: i64 = 64;
/// After this many estimates the search bisects once, which bounds it whatever the timestamps are.
const ESTIMATES: u32 = 2;

/// An entry, and the largest timestamp so far next to it.
#[derive(Clone, Copy)]
struct Bound {
    entry: i64,
    ms: Option<i64>,
}

/// The search for the first entry that has a record at or after `from` with a timestamp of at least `ms`.
pub(super) struct TimeSearch {
    ms: i64,
    from: Offset,
    last: EntryId,
    /// No entry before this one has such a record.
    low: Bound,
    /// An entry up to this one has it, unless it was deleted. Then the search scans on.
    high: Bound,
    reads: u32,
    /// The headers of the next read of that scan.
    scan: i64,
}

impl TimeSearch {
    /// `around` is from the ledger's index, and `last_ms` is the largest timestamp up to its entry `last`.
    pub(super) fn new(
        ms: i64,
        from: Offset,
        around: (Option<Position>, Option<Position>),
        last: EntryId,
        last_ms: Option<i64>,
    ) -> Self {
        let bound = |p: Position| Bound { entry: p.entry.0, ms: Some(p.max_timestamp_so_far_ms) };
        let low = match around {
            (Some(p), _) if p.max_timestamp_so_far_ms < ms => Bound { entry: p.entry.next().0, ..bound(p) },
            // The first position is the first `data` entry.
            (Some(p), _) | (None, Some(p)) => bound(p),
            (None, None) => Bound { entry: EntryId::FIRST.0, ms: None },
        };
        let high = around.1.filter(|p| p.entry <= last).map_or(Bound { entry: last.0, ms: last_ms }, bound);
        Self { ms, from, last, low, high, reads: 0, scan: WINDOW }
    }

    /// Whether the record was not where the timestamps pointed, so that the search reads on to the end of the ledger.
    pub(super) fn is_scanning(&self) -> bool {
        self.low.entry > self.high.entry
    }

    /// The first and the last entry to read next, or `None` at the end of the ledger.
    pub(super) fn window(&self) -> Option<(EntryId, EntryId)> {
        let (low, high) = (self.low.entry, self.high.entry);
        if low > self.last.0 {
            return None;
        }
        if self.is_scanning() {
            return Some((EntryId(low), EntryId(low.saturating_add(self.scan - 1)).min(self.last)));
        }
        let first = (self.estimate() - WINDOW / 2).min(high + 1 - WINDOW).max(low);
        Some((EntryId(first), EntryId(high.min(first + WINDOW - 1))))
    }

    fn estimate(&self) -> i64 {
        let (low, high) = (self.low.entry, self.high.entry);
        let may_estimate = self.reads % (ESTIMATES + 1) < ESTIMATES;
        match (self.low.ms, self.high.ms) {
            (None, _) => low,
            (Some(low_ms), _) if may_estimate && self.ms <= low_ms => low,
            (Some(low_ms), Some(high_ms)) if may_estimate && self.ms <= high_ms => {
                // Many entries can share a millisecond, and the first of them is wanted: hence half a millisecond less.
                let part = 2 * i128::from(self.ms.abs_diff(low_ms)) - 1;
                let whole = 2 * i128::from(high_ms.abs_diff(low_ms));
                i64::try_from(i128::from(high - low) * part / whole).map_or(high, |entries| low + entries)
            }
            _ => low.midpoint(high),
        }
    }

    /// Takes the envelopes that a read of the window returned, from its first entry on. Returns the entries that may have the
    /// record, in order. If none has it, the search continues after them.
    pub(super) fn advance(&mut self, read: &[(EntryId, Envelope)]) -> Vec<EntryId> {
        let (Some((first, first_envelope)), Some((last, _))) = (read.first(), read.last()) else {
            return Vec::new();
        };
        self.reads = self.reads.wrapping_add(1);
        if self.is_scanning() {
            self.scan = self.scan.saturating_mul(8);
        }
        let mut is_reached = false;
        for (entry, e) in read.iter().filter(|(_, e)| matches!(e.kind, Kind::Data | Kind::Lost)) {
            is_reached = e.max_timestamp_so_far_ms >= self.ms && e.next_offset() > self.from;
            if is_reached {
                break;
            }
            self.low = Bound { entry: entry.next().0, ms: Some(e.max_timestamp_so_far_ms) };
        }
        if self.low.entry < first.0 {
            self.high = Bound { entry: first.0, ms: Some(first_envelope.max_timestamp_so_far_ms) };
            return Vec::new();
        }
        self.low.entry = last.next().0;
        if is_reached {
            self.high.entry = last.0;
        }
        let may_have = |e: &Envelope| {
            e.kind == Kind::Data && e.max_timestamp_ms >= self.ms && e.next_offset() > self.from
        };
        read.iter().filter(|(_, e)| may_have(e)).map(|(entry, _)| *entry).collect()
    }
}
