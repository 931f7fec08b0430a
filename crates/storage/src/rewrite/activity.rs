//! How fast a lane's data is written and deleted, derived from totals so that the write path does no extra work.

use std::time::Duration;

/// Data that is deleted sooner than this is not worth sorting.
pub(super) const SHORT_LIFE: Duration = Duration::from_secs(3600);
/// Rates are measured over at least this long.
const MIN_INTERVAL: Duration = Duration::from_secs(5);
/// Waiting for more data is pointless if it would take longer than this to double what is there.
const DOUBLING_TIME: Duration = Duration::from_secs(15 * 60);

/// Bytes of a lane's entries at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Totals {
    /// The clock's `boottime`.
    pub(super) at: Duration,
    pub(super) live: u64,
    /// Since the start.
    pub(super) deleted: u64,
    /// By how much packing has shrunk the entries since the start.
    pub(super) packed_away: u64,
}

impl Totals {
    /// It grows by the bytes that are written, and by nothing else.
    pub(super) fn written(&self) -> u64 {
        self.live + self.deleted + self.packed_away
    }
}

#[derive(Debug)]
pub(super) struct Activity {
    last: Totals,
    /// Bytes per second in the last interval; `None` during the first.
    write_rate: Option<u64>,
    /// A moving sum that approaches the bytes deleted in [`SHORT_LIFE`].
    recently_deleted: u64,
}

impl Activity {
    pub(super) fn new(start: Totals) -> Self {
        Self { last: start, write_rate: None, recently_deleted: 0 }
    }

    pub(super) fn observe(&mut self, now: Totals) {
        let elapsed = now.at.saturating_sub(self.last.at);
        let written = now.written().saturating_sub(self.last.written());
        if elapsed < MIN_INTERVAL {
            // An early roll can come this soon after a quiet interval.
            self.write_rate = self.write_rate.map(|rate| rate.max(written / MIN_INTERVAL.as_secs()));
            return;
        }
        let deleted = now.deleted - self.last.deleted;
        self.write_rate = Some(written / elapsed.as_secs());
        self.recently_deleted =
            (self.recently_deleted + deleted) / (SHORT_LIFE + elapsed).as_secs() * SHORT_LIFE.as_secs();
        self.last = now;
    }

    /// Whether writes are slow compared with the `bytes` that wait to be sorted.
    pub(super) fn is_quiet(&self, bytes: u64) -> bool {
        self.write_rate.is_some_and(|rate| rate.saturating_mul(DOUBLING_TIME.as_secs()) <= bytes)
    }

    /// Whether the lane deletes more within [`SHORT_LIFE`] than it holds. A bookie knows no topic's retention, but this reveals a short one.
    pub(super) fn is_short_lived(&self) -> bool {
        self.recently_deleted > self.last.live
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After so many minutes at 1 MB/s.
    fn steady(minutes: u64, retention_minutes: u64) -> Activity {
        let totals = |seconds: u64| {
            let kept = seconds.min(retention_minutes * 60);
            Totals {
                at: Duration::from_secs(seconds),
                live: kept << 20,
                deleted: (seconds - kept) << 20,
                packed_away: 0,
            }
        };
        let mut activity = Activity::new(totals(0));
        (1..=minutes * 6).for_each(|n| activity.observe(totals(n * 10)));
        activity
    }

    #[test]
    fn a_steady_load_is_quiet_after_a_quarter_of_an_hour() {
        assert!(!steady(0, 30).is_quiet(u64::MAX));
        assert!(!steady(14, 30).is_quiet((14 * 60) << 20));
        assert!(steady(15, 30).is_quiet((15 * 60) << 20));
        assert!(!steady(60, 30).is_quiet((14 * 60) << 20), "deletions do not hide writes");
    }

    #[test]
    fn packing_does_not_hide_writes() {
        let start = Totals { at: Duration::ZERO, live: 100 << 20, deleted: 0, packed_away: 0 };
        let mut activity = Activity::new(start);
        activity.observe(Totals { at: MIN_INTERVAL, packed_away: 10 << 20, ..start });
        assert!(!activity.is_quiet(32 << 20));
    }

    #[test]
    fn a_short_retention_is_recognised() {
        assert!(steady(90, 30).is_short_lived());
        assert!(!steady(600, 70).is_short_lived());
    }
}
