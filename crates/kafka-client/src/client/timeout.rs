//! How long a source may be silent. The limit grows only when the source has proved that it is slow, so one that is down is
//! noticed as soon as ever.

use std::{io, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

/// The time to connect, or until a response begins. It includes the wait of a long poll.
const MIN_LIMIT: Duration = Duration::from_secs(15);
const MAX_LIMIT: Duration = Duration::from_secs(150);
/// A wait counts during the period in which it ends, and during the next.
const PERIOD: Duration = Duration::from_secs(60);

/// The limit for all connections to one source: twice the longest recent wait that ended in a success.
pub(super) struct Timeout(Mutex<Longest>);

struct Longest {
    period_start: Instant,
    current: Duration,
    previous: Duration,
}

impl Default for Timeout {
    fn default() -> Self {
        Self(Mutex::new(Longest {
            period_start: Instant::now(),
            current: Duration::ZERO,
            previous: Duration::ZERO,
        }))
    }
}

impl Timeout {
    pub(super) fn limit(&self) -> Duration {
        (2 * self.note(Duration::ZERO)).clamp(MIN_LIMIT, MAX_LIMIT)
    }

    /// Adds a wait, and returns the longest recent one.
    fn note(&self, wait: Duration) -> Duration {
        let mut longest = self.0.lock();
        let age = longest.period_start.elapsed();
        if age >= PERIOD {
            let previous = if age < 2 * PERIOD { longest.current } else { Duration::ZERO };
            *longest = Longest { period_start: Instant::now(), current: Duration::ZERO, previous };
        }
        longest.current = longest.current.max(wait);
        longest.current.max(longest.previous)
    }

    /// Waits for `work` up to the limit. Late work continues in the background, only to show how long the next attempt needs.
    pub(super) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: BoxFuture<'static, io::Result<T>>,
    ) -> io::Result<T> {
        let own = self.clone();
        let mut measured = Box::pin(async move {
            let start = Instant::now();
            let done = within(MAX_LIMIT, work).await?;
            own.note(start.elapsed());
            Ok(done)
        });
        timeout(self.limit(), &mut measured).await.unwrap_or_else(|_| {
            tokio::spawn(measured);
            Err(io::ErrorKind::TimedOut.into())
        })
    }
}

pub(super) async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    async fn succeeds(timeout: &Arc<Timeout>, seconds: u64) -> bool {
        let response = async move {
            sleep(Duration::from_secs(seconds)).await;
            Ok(())
        };
        timeout.run(Box::pin(response)).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_source_gets_the_time_that_it_needs_for_as_long_as_it_is_slow() {
        let timeout = Arc::new(Timeout::default());
        assert!(!succeeds(&timeout, 25).await && !succeeds(&timeout, 25).await);
        for _ in 0..20 {
            assert!(succeeds(&timeout, 25).await && succeeds(&timeout, 1).await);
        }
        sleep(2 * PERIOD).await;
        assert_eq!(timeout.limit(), MIN_LIMIT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_that_never_responds_gets_no_more_time_and_keeps_no_connection() {
        let timeout = Arc::new(Timeout::default());
        for _ in 0..20 {
            assert!(!succeeds(&timeout, 1_000).await);
            assert_eq!(timeout.limit(), MIN_LIMIT);
        }
        sleep(MAX_LIMIT).await;
        assert_eq!(Arc::strong_count(&timeout), 1);
    }
}
