//! The budget for reads that go to a second replica because the first is slow. When all bookies are busy, every read is slow, and
//! duplicating them all would multiply the load.

use std::time::Duration;

use parking_lot::Mutex;
use tidemill_types::BookieId;

/// Duplicates may read one byte for this many that were delivered.
const SHARE: i64 = 10;
/// The most that can be saved up.
const MAX_BYTES: i64 = 4 << 20;
/// Added every millisecond, so that reads which all wait for a stalled bookie still get a turn.
const BYTES_PER_MS: i64 = 64;
/// A smaller read costs a bookie about as much as one of this size.
const MIN_READ_BYTES: i64 = 4 << 10;
/// A duplicate is free if the read took this many times as long as the duplicate did. The first replica was then the exception, and the
/// bookies are not all busy.
const CLEAR_WIN: u32 = 4;

fn cost(bytes: usize) -> i64 {
    i64::from(u32::try_from(bytes).unwrap_or(u32::MAX)).max(MIN_READ_BYTES)
}

/// Shared by all reads of a process. Times are monotonic.
#[derive(Default)]
pub(crate) struct DuplicateBudget(Mutex<Spent>);

#[derive(Default)]
struct Spent {
    bytes: i64,
    at: Duration,
}

impl DuplicateBudget {
    fn try_spend(&self, bytes: i64, now: Duration) -> bool {
        let mut spent = self.0.lock();
        let idle_ms = i64::try_from(now.saturating_sub(spent.at).as_millis()).unwrap_or(i64::MAX);
        if idle_ms > 0 {
            *spent = Spent { bytes: (spent.bytes - idle_ms.saturating_mul(BYTES_PER_MS)).max(0), at: now };
        }
        let has_room = spent.bytes < MAX_BYTES;
        if has_room {
            spent.bytes += bytes;
        }
        has_room
    }

    fn refund(&self, bytes: i64) {
        let mut spent = self.0.lock();
        spent.bytes = (spent.bytes - bytes).max(0);
    }
}

/// The duplicates of one read. If it fails or is cancelled, they stay charged at their expected size.
pub(super) struct Duplicates<'a> {
    budget: &'a DuplicateBudget,
    expected: i64,
    start: Duration,
    sent: Vec<(BookieId, Duration)>,
}

impl<'a> Duplicates<'a> {
    pub(super) fn new(budget: &'a DuplicateBudget, expected_bytes: usize, now: Duration) -> Self {
        Self { budget, expected: cost(expected_bytes), start: now, sent: Vec::new() }
    }

    /// Whether the read may also go to `bookie`.
    pub(super) fn try_add(&mut self, bookie: BookieId, now: Duration) -> bool {
        let is_allowed = self.budget.try_spend(self.expected, now);
        if is_allowed {
            self.sent.push((bookie, now));
        }
        is_allowed
    }

    /// `bookie` has delivered `bytes`.
    pub(super) fn finish(&mut self, bookie: BookieId, bytes: usize, now: Duration) {
        let took = |since: Duration| now.saturating_sub(since);
        let is_clear_win =
            self.sent.iter().any(|(to, at)| *to == bookie && took(*at) * CLEAR_WIN <= took(self.start));
        let wasted = if is_clear_win { 0 } else { cost(bytes) };
        let overpaid: i64 = self.sent.drain(..).map(|_| self.expected - wasted).sum();
        self.budget.refund(overpaid + cost(bytes) / SHARE);
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::MemberId;
    use uuid::Uuid;

    use super::*;

    const MIB: usize = 1 << 20;

    /// Runs 1,000 reads that each want a duplicate after 100 ms, and returns how many got one.
    fn duplicated(bytes: usize, duplicate_takes_ms: u64) -> usize {
        let (budget, second) = (DuplicateBudget::default(), MemberId(Uuid::nil()));
        let got_one = |_: &usize| {
            let mut read = Duplicates::new(&budget, MIB, Duration::ZERO);
            let is_allowed = read.try_add(second, Duration::from_millis(100));
            read.finish(second, bytes, Duration::from_millis(100 + duplicate_takes_ms));
            is_allowed
        };
        (0..1_000).filter(got_one).count()
    }

    #[test]
    fn a_tenth_of_the_reads_are_duplicated_when_all_bookies_are_slow() {
        assert!((100..=105).contains(&duplicated(MIB, 100)));
    }

    #[test]
    fn a_duplicate_that_clearly_wins_is_free_and_a_short_one_costs_its_own_size() {
        assert_eq!([duplicated(MIB, 10), duplicated(100, 100)], [1_000, 1_000]);
    }

    #[test]
    fn the_budget_returns_although_no_read_finishes() {
        let (budget, second) = (DuplicateBudget::default(), MemberId(Uuid::nil()));
        let try_at =
            |s| Duplicates::new(&budget, MIB, Duration::ZERO).try_add(second, Duration::from_secs(s));
        assert_eq!([0, 0, 0, 0, 0, 1, 1, 20].map(try_at), [true, true, true, true, false, true, false, true]);
    }
}
