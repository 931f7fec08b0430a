//! The requests with which writes enforce the length limits of queues.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_broker_base::{access::RequestContext, deadline::Deadline, error::RequestError};
use tidemill_broker_topics::produce::{Measured, QueueCoordinators};
use tidemill_types::GroupName;

use super::{
    QueueCalls,
    requests::{Describe, Measure},
};
use crate::step::step_context;

/// How long a write waits for the length of a queue.
const LENGTH_TIMEOUT: Duration = Duration::from_secs(5);

impl QueueCoordinators for QueueCalls {
    fn queue_length(self: Arc<Self>, queue: GroupName) -> BoxFuture<'static, Result<Measured, RequestError>> {
        Box::pin(async move {
            let ctx = RequestContext::system(Deadline::within(LENGTH_TIMEOUT));
            self.call_queue(&ctx, &queue, Measure).await
        })
    }

    fn queue_changed(
        self: Arc<Self>,
        queue: GroupName,
        seen: Option<u64>,
    ) -> BoxFuture<'static, Option<u64>> {
        Box::pin(async move { self.await_change(Deadline::NONE, &queue, seen).await })
    }

    fn wake_queue(self: Arc<Self>, queue: GroupName) {
        tokio::spawn(async move {
            // Counting keeps the feeds running, and brokers of all versions know this request.
            if let Err(error) = self.call_queue(&step_context(), &queue, Describe).await {
                tracing::debug!(%queue, %error, "cannot wake a queue; it reads its new records within seconds");
            }
        });
    }
}
