//! Counts and logs the messages that a queue does not get, when their sender is not told.

use std::{collections::BTreeMap, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::RequestContext, deadline::Deadline, error::RequestError, full::refusing_queue,
    names::without_secret,
};
use tidemill_types::GroupName;
use tokio::time::Instant;

use super::Sends;
use crate::calls::requests::CountRefused;

/// A queue is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The most queues that are logged in that time.
const MAX_LOGGED: usize = 100;
/// How long a sender waits for the queue to store the count.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// When each queue was last logged. `None` stands for all topics.
#[derive(Default)]
pub(super) struct DropLog(Mutex<BTreeMap<Option<GroupName>, Instant>>);

impl DropLog {
    fn is_due(&self, queue: Option<&GroupName>) -> bool {
        let (mut logged, key) = (self.0.lock(), queue.cloned());
        logged.retain(|_, at| at.elapsed() < LOG_INTERVAL);
        let is_due = logged.len() < MAX_LOGGED && !logged.contains_key(&key);
        if is_due {
            logged.insert(key, Instant::now());
        }
        is_due
    }
}

impl Sends {
    /// Reports messages for `queue`, or for a topic, that were dropped because of `error`. If a length limit refused them, they
    /// count for the queue that has the limit.
    pub fn report_dropped<'a>(
        &'a self,
        queue: Option<&'a GroupName>,
        messages: u64,
        error: &'a RequestError,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            self.node.metrics().exchanges.dropped.inc_by(messages);
            let queue = refusing_queue(error).or_else(|| queue.cloned());
            if self.drop_log.is_due(queue.as_ref()) {
                let name = queue.as_ref().map_or("", GroupName::as_str);
                let (queue, error) =
                    (without_secret(name), error.to_string().replace(name, &without_secret(name)));
                tracing::warn!(%queue, messages, %error, "dropped messages, and their sender is not told");
            }
            let Some(queue) = queue else { return };
            let ctx = RequestContext::system(Deadline::within(COUNT_TIMEOUT));
            if let Err(error) = self.calls.call_queue(&ctx, &queue, CountRefused(messages)).await {
                tracing::debug!(%queue, %error, "cannot add dropped messages to the counts of their queue");
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_queue_is_logged_once_in_an_interval() {
        let (log, queue) = (DropLog::default(), GroupName::new("q").unwrap());
        assert_eq!([Some(&queue), None, Some(&queue)].map(|queue| log.is_due(queue)), [true, true, false]);
        tokio::time::advance(LOG_INTERVAL).await;
        assert!(log.is_due(Some(&queue)));
    }
}
