//! The backoff of requests to the quorum.

use std::time::Duration;

use tidemill_runtime::retry::{Backoff, Retry};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep_until, timeout},
};

/// Short enough that a request reaches a new leader soon after an election.
pub(crate) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
/// The least time between two retries of a client while the quorum serves none of its requests.
const OUTAGE_INTERVAL: Duration = Duration::from_millis(50);

/// Lets requests take turns at retrying during an outage, so that the load on a struggling quorum does not grow with their number.
#[derive(Debug)]
pub(crate) struct RetryTurns {
    served: watch::Sender<()>,
    last_retry: Mutex<Option<Instant>>,
}

impl RetryTurns {
    pub(crate) fn new() -> Self {
        Self { served: watch::Sender::new(()), last_retry: Mutex::new(None) }
    }

    /// The leader has served a request, so all waiting requests may retry.
    pub(crate) fn served(&self) {
        self.served.send_replace(());
    }

    /// Waits for the backoff, and then for a turn unless another request has succeeded. Returns whether there is time for a retry.
    pub(crate) async fn pause(&self, backoff: &mut Retry) -> bool {
        let mut served = self.served.subscribe();
        if !backoff.pause().await {
            return false;
        }
        let turn = async {
            tokio::select! {
                biased;
                _ = served.changed() => {}
                () = self.take_turn() => {}
            }
        };
        timeout(backoff.left().unwrap_or_default(), turn).await.is_ok()
    }

    async fn take_turn(&self) {
        let mut last_retry = self.last_retry.lock().await;
        if let Some(last) = *last_retry {
            sleep_until(last + OUTAGE_INTERVAL).await;
        }
        *last_retry = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_retries_of_an_outage_do_not_grow_with_the_requests() {
        let turns = RetryTurns::new();
        let request = |_| async {
            let mut backoff = BACKOFF.start_for(Duration::from_secs(10));
            let mut retries = 0_u32;
            while turns.pause(&mut backoff).await {
                retries += 1;
            }
            retries
        };
        let retries: u32 = join_all((0..500).map(request)).await.into_iter().sum();
        assert!((190..=201).contains(&retries), "{retries}");
    }

    #[tokio::test(start_paused = true)]
    async fn one_success_releases_every_waiting_request() {
        let turns = RetryTurns::new();
        let start = Instant::now();
        let request = |_| async { turns.pause(&mut BACKOFF.start_for(Duration::from_mins(1))).await };
        let success = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            turns.served();
        };
        let (retried, ()) = tokio::join!(join_all((0..500).map(request)), success);
        assert_eq!(retried, [true; 500]);
        assert_eq!(start.elapsed(), Duration::from_secs(1));
    }
}
