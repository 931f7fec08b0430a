//! Entries that catch-up reads have loaded. They are kept until the consumer fetches past them, because a response may
//! be truncated after the read and the rest should not be read again.

use std::{collections::VecDeque, time::Duration};

use tidemill_memory::Charge;
use tidemill_types::{Entry, EntryId, LedgerId, Offset};

use super::read_ahead::Prefetch;
use crate::envelope::{Envelope, Kind};

/// Read positions that are remembered per partition.
const MAX_RUNS: usize = 8;
/// A consumer that has not fetched for this long has reached the tail or is gone.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// A consumer that has fetched within this time is still catching up.
const ACTIVE: Duration = Duration::from_secs(1);
/// Stands for a ledger end that is not known yet.
const UNKNOWN: EntryId = EntryId(i64::MAX);

/// Consecutive entries of a ledger.
pub(super) struct Run {
    pub(super) ledger: LedgerId,
    /// The entry after the run.
    pub(super) next: EntryId,
    /// The last readable entry at the time of the read.
    pub(super) last: EntryId,
    /// The run has no holes from this offset on.
    from: Offset,
    entries: VecDeque<(Envelope, Entry)>,
    /// How many of the entries were returned.
    consumed: usize,
    /// The budget for all entries. Without it, returned entries are dropped at once.
    permit: Option<Charge>,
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
            from,
            entries: VecDeque::new(),
            consumed: 0,
            permit: None,
            used: Duration::ZERO,
            prefetch: None,
        }
    }

    /// The run that follows this fully consumed one.
    pub(super) fn followed_by(
        &self,
        entries: VecDeque<(Envelope, Entry)>,
        last: EntryId,
        permit: Option<Charge>,
    ) -> Self {
        let next = entries.back().map_or(self.next, |(_, e)| e.header().entry.next());
        Self { next, last, entries, permit, ..Self::at(self.position(), self.ledger, next) }
    }

    /// Whether it was read from a ledger, and is not only a position.
    pub(super) fn was_read(&self) -> bool {
        self.last != UNKNOWN
    }

    pub(super) fn has_records(&self) -> bool {
        self.entries.iter().any(|(envelope, _)| envelope.kind == Kind::Data)
    }

    /// The first entry that was not returned yet.
    pub(super) fn peek(&self) -> Option<(&Envelope, &Entry)> {
        self.entries.get(self.consumed).map(|(envelope, entry)| (envelope, entry))
    }

    /// Moves past that entry.
    pub(super) fn advance(&mut self) {
        if self.permit.is_some() {
            self.consumed += 1;
        } else if let Some((envelope, _)) = self.entries.pop_front() {
            self.from = envelope.next_offset();
        }
    }

    /// The offset after all returned entries. The consumer continues there unless its response was truncated.
    fn position(&self) -> Offset {
        let last = self.consumed.checked_sub(1).and_then(|i| self.entries.get(i));
        last.map_or(self.from, |(envelope, _)| envelope.next_offset().max(self.from))
    }

    /// How far `offset` is before the current position, or `None` if the run does not contain it.
    fn distance_back(&self, offset: Offset) -> Option<i64> {
        (self.from <= offset && offset <= self.position()).then(|| self.position().0 - offset.0)
    }

    /// Makes `offset` the next one to return, and drops the entries before it.
    fn seek(&mut self, offset: Offset) {
        while self.entries.front().is_some_and(|(e, _)| self.consumed > 0 && e.next_offset() <= offset) {
            self.entries.pop_front();
            self.consumed -= 1;
        }
        self.consumed = 0;
        self.from = offset;
    }
}

/// The runs of a partition.
#[derive(Default)]
pub(super) struct Runs(VecDeque<Run>);

impl Runs {
    /// Takes the run that contains `offset`. Of several it picks the closest, so that consumers near each other keep
    /// their own runs.
    pub(super) fn take(&mut self, ledger: LedgerId, offset: Offset) -> Option<Run> {
        let runs = self.0.iter().enumerate().filter(|(_, r)| r.ledger == ledger);
        let (_, i) = runs.filter_map(|(i, r)| Some((r.distance_back(offset)?, i))).min()?;
        let mut run = self.0.remove(i)?;
        run.seek(offset);
        Some(run)
    }

    pub(super) fn keep(&mut self, run: Run, now: Duration) {
        if self.0.len() == MAX_RUNS {
            self.0.pop_front();
        }
        self.0.push_back(Run { used: now, ..run });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many consumers are catching up, without those whose run is taken.
    pub(super) fn active(&self, now: Duration) -> usize {
        self.0.iter().filter(|r| now.saturating_sub(r.used) < ACTIVE).count()
    }

    /// Drops idle runs.
    pub(super) fn expire(&mut self, now: Duration) {
        self.0.retain(|r| now.saturating_sub(r.used) < IDLE_TIMEOUT);
    }
}
