//! What catch-up reads got from the bookies, kept until the reader asks from behind it: an answer may be cut before it leaves,
//! and the rest must not be read again.

use std::{collections::VecDeque, time::Duration};

use tidemill_types::{Entry, EntryId, LedgerId, Offset};
use tokio::sync::OwnedSemaphorePermit;

use super::read_ahead::Prefetch;
use crate::envelope::{Envelope, Kind};

/// Places that readers are expected to go on from.
const RUNS: usize = 8;
/// A reader that did not come back for so long is at the tail, or gone.
const PATIENCE: Duration = Duration::from_secs(30);
/// Beyond every entry: whether the ledger has more is seen when it is read.
const UNKNOWN: EntryId = EntryId(i64::MAX);

/// Consecutive entries of a ledger.
pub(super) struct Run {
    pub(super) ledger: LedgerId,
    /// The entry behind the run.
    pub(super) next: EntryId,
    /// The last entry that could be read when the run was.
    pub(super) last: EntryId,
    /// What the entries have of this offset and those behind it is complete.
    from: Offset,
    entries: VecDeque<(Envelope, Entry)>,
    /// So many of them were handed out.
    out: usize,
    /// The memory of all entries. Without it those that were handed out are not kept.
    permit: Option<OwnedSemaphorePermit>,
    used: Duration,
    /// From `next` on.
    pub(super) prefetch: Option<Prefetch>,
}

impl Run {
    /// A run of nothing; what comes next is to be read.
    pub(super) fn at(from: Offset, ledger: LedgerId, next: EntryId) -> Self {
        Self {
            ledger,
            next,
            last: UNKNOWN,
            from,
            entries: VecDeque::new(),
            out: 0,
            permit: None,
            used: Duration::ZERO,
            prefetch: None,
        }
    }

    /// The entries behind this run, which was handed out; `last` as above.
    pub(super) fn then(
        &self,
        entries: VecDeque<(Envelope, Entry)>,
        last: EntryId,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Self {
        let next = entries.back().map_or(self.next, |(_, e)| e.header().entry.next());
        Self { next, last, entries, permit, ..Self::at(self.position(), self.ledger, next) }
    }

    /// Whether it came from the bookies, and is not only a place.
    pub(super) fn was_read(&self) -> bool {
        self.last != UNKNOWN
    }

    pub(super) fn has_records(&self) -> bool {
        self.entries.iter().any(|(envelope, _)| envelope.kind == Kind::Data)
    }

    /// The first entry that was not handed out.
    pub(super) fn peek(&self) -> Option<(&Envelope, &Entry)> {
        self.entries.get(self.out).map(|(envelope, entry)| (envelope, entry))
    }

    /// Passes that entry.
    pub(super) fn pass(&mut self) {
        if self.permit.is_some() {
            self.out += 1;
        } else if let Some((envelope, _)) = self.entries.pop_front() {
            self.from = envelope.next_offset();
        }
    }

    /// Offset behind everything that was handed out: where the reader goes on unless its answer was cut.
    fn position(&self) -> Offset {
        let last = self.out.checked_sub(1).and_then(|i| self.entries.get(i));
        last.map_or(self.from, |(envelope, _)| envelope.next_offset().max(self.from))
    }

    /// How far a reader that asks for `offset` goes back; `None` when the run does not have it.
    fn back_to(&self, offset: Offset) -> Option<i64> {
        (self.from <= offset && offset <= self.position()).then(|| self.position().0 - offset.0)
    }

    /// Makes it the next offset to be handed out. What stands before it is done with.
    fn seek(&mut self, offset: Offset) {
        while self.entries.front().is_some_and(|(e, _)| self.out > 0 && e.next_offset() <= offset) {
            self.entries.pop_front();
            self.out -= 1;
        }
        self.out = 0;
        self.from = offset;
    }
}

/// The runs of a partition.
#[derive(Default)]
pub(super) struct Runs(VecDeque<Run>);

impl Runs {
    /// The run in which a reader goes on from `offset`. Of several the one whose reader is expected there, so that readers who are
    /// close to each other keep their own.
    pub(super) fn take(&mut self, ledger: LedgerId, offset: Offset) -> Option<Run> {
        let runs = self.0.iter().enumerate().filter(|(_, r)| r.ledger == ledger);
        let (_, i) = runs.filter_map(|(i, r)| Some((r.back_to(offset)?, i))).min()?;
        let mut run = self.0.remove(i)?;
        run.seek(offset);
        Some(run)
    }

    pub(super) fn keep(&mut self, run: Run, now: Duration) {
        if self.0.len() == RUNS {
            self.0.pop_front();
        }
        self.0.push_back(Run { used: now, ..run });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Drops those whose readers did not come back.
    pub(super) fn expire(&mut self, now: Duration) {
        self.0.retain(|r| now.saturating_sub(r.used) < PATIENCE);
    }
}
