//! Waits for the dead letters of a queue that is about to be deleted.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::access::RequestContext;
use tidemill_types::GroupName;

use super::{QueueCalls, requests::Describe};

/// The longest wait. The messages move later if it ends first.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

impl QueueCalls {
    /// Waits briefly, on any broker, until the queue has no message that is being moved.
    pub(crate) fn await_dead_letters<'a>(
        &'a self,
        ctx: &RequestContext,
        name: &'a GroupName,
    ) -> BoxFuture<'a, ()> {
        let ctx = ctx.with_deadline(ctx.deadline.at_most_half(TIMEOUT));
        Box::pin(async move {
            let mut seen = None;
            while self.call_queue(&ctx, name, Describe).await.is_ok_and(|stats| stats.moving > 0) {
                if ctx.deadline.passed() {
                    tracing::debug!(queue = %name, "a queue that is to be deleted still has dead letters");
                    return;
                }
                seen = self.await_change(ctx.deadline, name, seen).await;
            }
        })
    }
}
