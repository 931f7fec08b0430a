//! How long reads take: an estimate of the 95th percentile, kept in one number.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

/// Microseconds by which the estimate falls with a faster answer; it rises by 19 times as much with a slower one, so that it
/// rests where one answer in twenty is slower.
const STEP: u64 = 50;
/// Above this a reader does not wait for speculation in any case.
const MOST: u64 = 1_000_000;
/// A bookie that sends at 50 MB/s is not slow.
pub(super) const SLOW_BYTES_PER_US: u32 = 50;
/// A read of at least this size is a bulk read.
const BULK_BYTES: u32 = 64 << 10;

#[derive(Debug, Default)]
pub(crate) struct ReadTimes {
    p95_us: AtomicU64,
    /// The bytes that the running bulk reads have asked for.
    requested: AtomicU64,
}

/// Counts a read among the running ones until it is dropped.
pub(crate) struct RunningRead<'a> {
    times: &'a ReadTimes,
    /// 0 unless it is a bulk read.
    bytes: u64,
}

impl RunningRead<'_> {
    /// How much longer a bulk read may take because it shares the bookies with the others. Asking a second replica for that reason
    /// would only add to their load.
    pub(crate) fn queueing_time(&self) -> Duration {
        if self.bytes == 0 {
            return Duration::ZERO;
        }
        let others = self.times.requested.load(Ordering::Relaxed).saturating_sub(self.bytes);
        Duration::from_micros((others / u64::from(SLOW_BYTES_PER_US)).min(MOST))
    }
}

impl Drop for RunningRead<'_> {
    fn drop(&mut self) {
        self.times.requested.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl ReadTimes {
    /// Starts a read of `bytes`.
    pub(crate) fn start(&self, bytes: u32) -> RunningRead<'_> {
        let bytes = if bytes < BULK_BYTES { 0 } else { bytes.into() };
        self.requested.fetch_add(bytes, Ordering::Relaxed);
        RunningRead { times: self, bytes }
    }

    /// A first replica answered after so long, or had not yet.
    pub(crate) fn answered(&self, after: Duration) {
        let us = u64::try_from(after.as_micros()).unwrap_or(u64::MAX);
        let now = self.p95_us.load(Ordering::Relaxed);
        let next = if us > now { (now + 19 * STEP).min(MOST) } else { now.saturating_sub(STEP) };
        // A lost update is one sample less.
        self.p95_us.store(next, Ordering::Relaxed);
    }

    /// When a second replica is asked: after the estimate, at least `least`.
    pub(crate) fn slow(&self, least: Duration) -> Duration {
        least.max(Duration::from_micros(self.p95_us.load(Ordering::Relaxed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bulk_read_waits_for_the_other_bulk_reads_and_at_most_a_second() {
        let times = ReadTimes::default();
        let (bulk, small) = (times.start(1_000_000), times.start(1_000));
        assert_eq!(bulk.queueing_time(), Duration::ZERO);
        let mut others: Vec<_> = (0..100).map(|_| times.start(1_000_000)).collect();
        assert_eq!((bulk.queueing_time(), small.queueing_time()), (Duration::from_secs(1), Duration::ZERO));
        others.truncate(15);
        assert_eq!(bulk.queueing_time(), Duration::from_millis(300));
    }

    #[test]
    fn rests_near_the_95th_percentile() {
        let t = ReadTimes::default();
        for n in 0..200_000u64 {
            // 1..=100 ms in a scattered order.
            t.answered(Duration::from_millis(n * 37 % 100 + 1));
        }
        let p = t.slow(Duration::ZERO).as_millis();
        assert!((90..=100).contains(&p), "{p} ms");
        assert_eq!(ReadTimes::default().slow(Duration::from_millis(10)), Duration::from_millis(10));
    }
}
