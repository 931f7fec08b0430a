//! Waits for a topic or queue that somebody else creates, such as the operator.

use std::time::Duration;

use tidemill_types::ErrorCode;
use tokio::time::{Instant, sleep};

use crate::{Client, call::Reply};

/// Time between two checks.
const INTERVAL: Duration = Duration::from_millis(500);
/// Time between two log lines.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

impl Client {
    /// Returns once the topic exists, and logs a warning every 10 seconds until then. It has no time limit, also while no broker
    /// responds: drop the future to stop waiting. A topic for which the user has no grant looks like one that does not exist.
    ///
    /// # Errors
    /// Any failure that a retry cannot cure, except `UNKNOWN_TOPIC`.
    pub fn wait_for_topic<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        until_created(format!("topic {name}"), ErrorCode::UnknownTopic, move || {
            Box::pin(async move { self.inner.topology.recent(self, name).await.map(drop) })
        })
    }

    /// As [`Self::wait_for_topic`], for a queue.
    ///
    /// # Errors
    /// Any failure that a retry cannot cure, except `UNKNOWN_QUEUE`.
    pub fn wait_for_queue<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        until_created(format!("queue {name}"), ErrorCode::UnknownQueue, move || {
            Box::pin(async move { self.queues().describe(name).await.map(drop) })
        })
    }
}

fn until_created<'a>(
    what: String,
    absent: ErrorCode,
    check: impl Fn() -> Reply<'a, ()> + Send + 'a,
) -> Reply<'a, ()> {
    Box::pin(async move {
        let mut logged: Option<Instant> = None;
        loop {
            let error = match check().await {
                Err(error) if error.retryable || error.code == Some(absent) => error,
                result => return result,
            };
            if logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
                tracing::warn!(%error, "waiting for {what} to be created");
                logged = Some(Instant::now());
            }
            sleep(INTERVAL).await;
        }
    })
}
