//! Entries that catch-up reads have loaded. They are kept until the consumer fetches past them, because a response may
//! be truncated after the read and the rest should not be read again.

use std::{collections::VecDeque, mem::take, time::Duration};

use tidemill_memory::{Charge, Pool};
use tidemill_pack::Merged;
use tidemill_types::{EntryId, LedgerId, Offset, PackedRun, RunCursor, RunItem};

use super::{
    positions::{Position, Positions},
    read_ahead::Prefetch,
};
use crate::{
    envelope::{Envelope, Kind},
    returned_runs::{ReturnedRuns, Ticket},
};

/// Runs that keep their entries, per partition. Of older ones only the position is kept.
const MAX_RUNS: usize = 8;
/// A consumer that has not fetched for this long has reached the tail or is gone.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Stands for a ledger end that is not known yet.
const UNKNOWN: EntryId = EntryId(i64::MAX);

/// How a run came to be. Only one that was read has entries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// A search, or the start of a ledger.
    Located,
    Read,
    /// The position of an evicted run.
    Resumed,
    /// The start of an evicted run, because the response was truncated. The entries before this one were returned.
    Rewound(EntryId),
}

/// The entries of a run while they can be evicted.
struct SetAside {
    ticket: Ticket,
    start: RunCursor,
    cursor: RunCursor,
    /// The entry at `start`.
    start_entry: EntryId,
}

/// Consecutive entries of a ledger.
pub(super) struct Run {
    pub(super) ledger: LedgerId,
    /// The entry after the run.
    pub(super) next: EntryId,
    /// The last readable entry at the time of the read.
    pub(super) last: EntryId,
    pub(super) origin: Origin,
    /// The run has no holes from this offset on.
    from: Offset,
    /// The offset after all returned entries. The consumer continues there unless its response was truncated.
    position: Offset,
    entries: PackedRun,
    /// The entry of `from`.
    start: RunCursor,
    /// The first entry that was not returned yet.
    cursor: RunCursor,
    /// The budget for all entries. Without it, returned entries are not kept for the next fetch.
    permit: Option<Charge>,
    set_aside: Option<Box<SetAside>>,
    used: Duration,
    /// The read of the entries from `next` on.
    pub(super) prefetch: Option<Prefetch>,
}

impl Run {
    /// An empty run that only marks a position.
    pub(super) fn at(from: Offset, ledger: LedgerId, next: EntryId) -> Self {
        Self {
            ledger,
            next,
            last: UNKNOWN,
            origin: Origin::Located,
            from,
            position: from,
            entries: PackedRun::default(),
            start: RunCursor::default(),
            cursor: RunCursor::default(),
            permit: None,
            set_aside: None,
            used: Duration::ZERO,
            prefetch: None,
        }
    }

    /// The run that follows this fully consumed one.
    pub(super) fn followed_by(&self, entries: PackedRun, last: EntryId, permit: Option<Charge>) -> Self {
        let next = entries.end().unwrap_or(self.next);
        let mut run = Self {
            last,
            entries,
            permit,
            origin: Origin::Read,
            ..Self::at(self.position, self.ledger, next)
        };
        if let Origin::Rewound(end) = self.origin {
            run.skip_to(run.from, end);
            if run.peek().is_none() {
                run.origin = self.origin;
            }
        }
        run
    }

    pub(super) fn has_records(&self) -> bool {
        self.entries.iter().any(|item| match item {
            RunItem::Entry(entry) => Envelope::parse(entry.envelope()).is_ok_and(|e| e.kind == Kind::Data),
            RunItem::Block(_) => true,
        })
    }

    /// The bytes of its buffers.
    pub(super) fn size(&self) -> usize {
        self.entries.size()
    }

    /// The first entry or block that was not wholly returned yet, and the cursor after it.
    pub(super) fn peek(&self) -> Option<(RunItem<'_>, RunCursor)> {
        self.entries.get(self.cursor)
    }

    /// Moves past that entry, whose records end before `end`.
    pub(super) fn advance(&mut self, next: RunCursor, end: Offset) {
        self.cursor = next;
        self.position = self.position.max(end);
    }

    /// Stays at that block, whose records before `end` were returned.
    pub(super) fn advance_in_block(&mut self, end: Offset) {
        self.advance(self.cursor, end);
    }

    /// Frees the returned entries if the pool is not charged for them.
    pub(super) fn drop_uncharged(&mut self) {
        if self.permit.is_none() {
            self.entries = self.entries.rest(self.cursor);
            self.start = RunCursor::default();
            self.cursor = self.start;
            self.from = self.position;
        }
    }

    /// Lets other reads evict the entries, if all of them were returned.
    pub(super) fn set_aside_if_returned(&mut self, returned: &ReturnedRuns) {
        if self.size() > 0
            && self.peek().is_none()
            && let Some(permit) = self.permit.take()
        {
            let start_entry = self.entry_at(self.start);
            self.set_aside = Some(Box::new(SetAside {
                ticket: returned.keep(take(&mut self.entries), permit),
                start: take(&mut self.start),
                cursor: take(&mut self.cursor),
                start_entry,
            }));
        }
    }

    /// The run that continues at `offset`, which this one contains.
    fn continued_at(mut self, offset: Offset) -> Self {
        if let Some(aside) = &self.set_aside {
            match aside.ticket.redeem() {
                Some((entries, permit)) => {
                    self.entries = entries;
                    self.permit = Some(permit);
                    self.start = aside.start;
                    self.cursor = aside.cursor;
                }
                None if offset < self.position => return Self::resume(&self.into_position(), offset),
                None => {}
            }
        }
        self.set_aside = None;
        self.seek(offset);
        self
    }

    /// How far `offset` is before the current position, or `None` if the run does not contain it.
    fn distance_back(&self, offset: Offset) -> Option<i64> {
        (self.from <= offset && offset <= self.position).then(|| self.position.0 - offset.0)
    }

    fn entry_at(&self, cursor: RunCursor) -> EntryId {
        self.entries.get(cursor).map_or(self.next, |(item, _)| item.first())
    }

    fn into_position(self) -> Position {
        let start =
            self.set_aside.as_ref().map_or_else(|| self.entry_at(self.start), |aside| aside.start_entry);
        Position {
            ledger: self.ledger,
            start: (self.from, start),
            end: (self.position, self.entry_at(self.cursor)),
            last: self.last,
            used: self.used,
        }
    }

    /// An empty run that continues at `offset`, which the position contains.
    fn resume(position: &Position, offset: Offset) -> Self {
        let (end_offset, end_entry) = position.end;
        let (next, origin) = if offset == end_offset {
            (end_entry, Origin::Resumed)
        } else {
            (position.start.1, Origin::Rewound(end_entry))
        };
        Self { last: position.last, origin, ..Self::at(offset, position.ledger, next) }
    }

    /// Makes `offset` the next one to return. It is at most the current position.
    fn seek(&mut self, offset: Offset) {
        if offset == self.position {
            self.start = self.cursor;
        }
        self.skip_to(offset, self.entry_at(self.cursor));
    }

    /// Continues at `offset`, but at the entry `limit` at the latest.
    fn skip_to(&mut self, offset: Offset, limit: EntryId) {
        while let Some((item, next)) = self.entries.get(self.start)
            && item.last() < limit
            && end_of(&item).is_some_and(|end| end <= offset)
        {
            self.start = next;
        }
        self.cursor = self.start;
        self.from = offset;
        self.position = offset;
    }
}

/// The offset after the records of an entry or a block.
fn end_of(item: &RunItem<'_>) -> Option<Offset> {
    match item {
        RunItem::Entry(entry) => {
            Envelope::parse(entry.envelope()).ok().map(|envelope| envelope.next_offset())
        }
        RunItem::Block(block) => Merged::of(block).map(|merged| merged.next_offset),
    }
}

/// The runs of a partition.
#[derive(Default)]
pub(super) struct Runs {
    /// The least recently used first.
    loaded: VecDeque<Run>,
    evicted: Positions,
}

impl Runs {
    /// Takes the run that contains `offset`. Of several it picks the closest, so that consumers near each other keep
    /// their own runs.
    pub(super) fn take(&mut self, ledger: LedgerId, offset: Offset) -> Option<Run> {
        let runs = self.loaded.iter().enumerate().filter(|(_, r)| r.ledger == ledger);
        let closest = runs.filter_map(|(i, r)| Some((r.distance_back(offset)?, i))).min();
        let distance = closest.map_or(i64::MAX, |(distance, _)| distance);
        if let Some(position) = self.evicted.take_closer(ledger, offset, distance) {
            return Some(Run::resume(&position, offset));
        }
        Some(self.loaded.remove(closest?.1)?.continued_at(offset))
    }

    /// Keeps a run for the next fetch. `pool` is charged for the position of the run that this evicts.
    pub(super) fn keep(&mut self, run: Run, now: Duration, pool: &Pool) {
        if self.loaded.len() == MAX_RUNS
            && let Some(oldest) = self.loaded.pop_front()
        {
            self.evicted.push(oldest.into_position(), pool);
        }
        self.loaded.push_back(Run { used: now, ..run });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.loaded.is_empty() && self.evicted.is_empty()
    }

    /// Whether it has so many consumers that a run is evicted before its consumer comes back.
    pub(super) fn is_crowded(&self) -> bool {
        !self.evicted.is_empty()
    }

    /// Drops idle runs.
    pub(super) fn expire(&mut self, now: Duration) {
        self.loaded.retain(|r| now.saturating_sub(r.used) < IDLE_TIMEOUT);
        self.evicted.expire(now, IDLE_TIMEOUT);
    }
}
