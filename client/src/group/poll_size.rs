//! How many records one poll returns.
//!
//! A member gives up a partition only between two polls. If it needs longer for a poll's records than the rebalance timeout, the
//! coordinator removes it, and other members handle those records again.

use std::time::Duration;

use tokio::time::Instant;

/// The first poll's limit, and the lowest. At half a second each, these records still fit the default rebalance timeout.
const MIN_RECORDS: usize = 100;
/// A poll returns at most this many times the records that the caller's pace was measured with.
const GROWTH: usize = 8;
/// The caller may become this many times slower before it misses the timeout.
const MARGIN: u32 = 3;

#[derive(Debug)]
pub(super) struct PollSize {
    limit: usize,
    /// The work that one poll should return.
    target: Duration,
    /// The records of the last poll, and when it returned.
    returned: Option<(usize, Instant)>,
}

impl PollSize {
    pub(super) fn new() -> Self {
        Self { limit: MIN_RECORDS, target: Duration::ZERO, returned: None }
    }

    /// Sets the time within which the caller must poll again.
    pub(super) fn set_timeout(&mut self, timeout: Duration) {
        self.target = timeout / MARGIN;
    }

    /// Starts a poll, and returns its limit.
    pub(super) fn start(&mut self, now: Instant) -> usize {
        if let Some((records, at)) = self.returned.take() {
            let fitting = records as u128 * self.target.as_micros() / (now - at).as_micros().max(1);
            let proven = self.limit.max(records.saturating_mul(GROWTH));
            self.limit = usize::try_from(fitting).unwrap_or(usize::MAX).clamp(MIN_RECORDS, proven);
        }
        self.limit
    }

    pub(super) fn finish(&mut self, records: usize, now: Instant) {
        self.returned = (records > 0).then_some((records, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_hold_a_third_of_the_timeout_at_the_callers_pace() {
        let (mut size, mut now) = (PollSize::new(), Instant::now());
        size.set_timeout(Duration::from_secs(60));
        let limits = [1, 1, 1, 1, 10, 500, 500].map(|record_ms: u64| {
            let limit = size.start(now);
            size.finish(limit, now);
            now += Duration::from_millis(limit as u64 * record_ms);
            limit
        });
        assert_eq!(limits, [100, 800, 6_400, 20_000, 20_000, 2_000, 100]);
    }
}
