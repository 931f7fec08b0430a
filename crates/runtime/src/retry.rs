//! Delays between retries: exponential, capped, and jittered so that many callers do not retry at the same moment.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tokio::time::Instant;

/// After this many doublings every useful minimum has reached its cap.
const MAX_DOUBLINGS: u32 = 32;

/// A backoff policy. The delay before retry `n`, counted from 0, is between half and all of `min * 2^n`, capped at `max`.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    min: Duration,
    max: Duration,
}

impl Backoff {
    /// A policy that starts at `min` and doubles up to `max`.
    #[must_use]
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max }
    }

    /// The delay before retry `attempt`, for callers that count attempts themselves.
    #[must_use]
    pub fn delay(self, attempt: u32) -> Duration {
        self.delays().nth(attempt.min(MAX_DOUBLINGS) as usize).unwrap_or(self.max)
    }

    /// Starts retries that never give up.
    #[must_use]
    pub fn start(self) -> Retry {
        Retry { backoff: self, delays: None, deadline: None }
    }

    /// Starts retries that give up after `timeout`.
    #[must_use]
    pub fn start_for(self, timeout: Duration) -> Retry {
        Retry { deadline: Instant::now().checked_add(timeout), ..self.start() }
    }

    fn delays(self) -> ExponentialBackoff {
        // backon's jitter adds up to 100 %, so it gets half of each bound. Its own seed comes from the clock and the thread id;
        // `rand` is the source that the simulation controls.
        ExponentialBuilder::new()
            .with_min_delay(self.min.min(self.max) / 2)
            .with_max_delay(self.max / 2)
            .without_max_times()
            .with_jitter()
            .with_jitter_seed(rand::random())
            .build()
    }
}

/// A uniformly random delay from `min` to `max`, so that many tasks do not act at the same moment.
#[must_use]
pub fn random_delay(min: Duration, max: Duration) -> Duration {
    min + max.saturating_sub(min).mul_f64(rand::random::<f64>())
}

/// The retries of one operation.
#[derive(Debug)]
pub struct Retry {
    backoff: Backoff,
    /// Created by the first retry, so that an operation that succeeds draws no random number.
    delays: Option<ExponentialBackoff>,
    deadline: Option<Instant>,
}

impl Retry {
    /// The next delay, regardless of the timeout.
    pub fn next_delay(&mut self) -> Duration {
        self.delays.get_or_insert_with(|| self.backoff.delays()).next().unwrap_or(self.backoff.max)
    }

    /// Starts again from the shortest delay. The timeout does not change.
    pub fn reset(&mut self) {
        self.delays = None;
    }

    /// The time left: `None` once the timeout has passed, [`Duration::MAX`] without a timeout.
    #[must_use]
    pub fn left(&self) -> Option<Duration> {
        let Some(deadline) = self.deadline else { return Some(Duration::MAX) };
        deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
    }

    /// Sleeps for the next delay, at most until the timeout. Returns whether there is time for another attempt.
    pub async fn pause(&mut self) -> bool {
        self.pause_at_least(Duration::ZERO).await
    }

    /// Like [`Self::pause`], with a lower bound such as a server's retry hint.
    pub async fn pause_at_least(&mut self, floor: Duration) -> bool {
        let Some(left) = self.left() else { return false };
        tokio::time::sleep(self.next_delay().max(floor).min(left)).await;
        self.left().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(100));

    fn assert_within_bounds(attempt: u32, delay: Duration) {
        // backon multiplies in f32.
        const ROUNDING: Duration = Duration::from_micros(1);
        let full = Duration::from_millis(10 << attempt.min(8)).min(BACKOFF.max);
        assert!(delay + ROUNDING >= full / 2 && delay <= full + ROUNDING, "{attempt}: {delay:?}");
    }

    #[test]
    fn delays_double_up_to_the_maximum_and_can_be_reset() {
        let mut retry = BACKOFF.start();
        for attempt in 0..40 {
            assert_within_bounds(attempt, BACKOFF.delay(attempt));
            assert_within_bounds(attempt, retry.next_delay());
        }
        assert_within_bounds(u32::MAX, BACKOFF.delay(u32::MAX));
        retry.reset();
        assert_within_bounds(0, retry.next_delay());
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_respect_a_hint_and_stop_at_the_timeout() {
        let start = Instant::now();
        let mut retry = BACKOFF.start_for(Duration::from_secs(5));
        assert!(retry.pause_at_least(Duration::from_secs(3)).await);
        assert_eq!(retry.left(), Some(Duration::from_secs(2)));
        assert!(!retry.pause_at_least(Duration::from_secs(3)).await);
        assert!(!retry.pause().await);
        assert_eq!(start.elapsed(), Duration::from_secs(5));
    }
}
