//! Settles messages and receives the next ones, in one request and one write.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Quota, RequestContext},
    api::{ReceiveNext, Received, SettleRequest},
    error::RequestError,
};
use tidemill_queue::MAX_LEASE_MS;

use super::{
    Consumers, UnsentLeases,
    receive::{Outcomes, hand_over, merge},
};
use crate::{
    bounds::{bounded_ms, check_id},
    calls::requests::SettleAndReceive,
};

/// The feature level from which every coordinator knows [`SettleAndReceive`].
const RECEIVE_NEXT_LEVEL: u32 = 20;

/// The next messages, if there are any, with their leases.
type Next = Option<(Received, UnsentLeases)>;

impl Consumers {
    /// [`Self::settle_messages`] for acknowledgements, which also leases up to one message for each lease that it ends. It
    /// waits for no message, and may return none although some are available. The caller [keeps](UnsentLeases::keep) the leases
    /// when it sends the messages.
    ///
    /// # Errors
    /// As [`Self::settle_messages`].
    pub fn settle_and_receive<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: SettleRequest,
        next: ReceiveNext,
    ) -> BoxFuture<'a, Result<(Outcomes, Next), RequestError>> {
        Box::pin(async move {
            let lease_ms = bounded_ms("receive_next.lease_ms", next.lease, MAX_LEASE_MS)?;
            next.attempt_id.as_deref().map(|id| check_id("receive_next.attempt_id", id)).transpose()?;
            // A read may have to wait for its user's quota, and a settlement must not.
            let is_paced = ctx.principal.rate(Quota::BytesOut).is_some();
            if is_paced || !self.metadata.level().is_at_least(RECEIVE_NEXT_LEVEL) {
                return Ok((self.settle_messages(ctx, request).await?, None));
            }
            let (queue, settle, checked) = self.check_settlements(ctx, request).await?;
            if settle.items.is_empty() {
                return Ok((checked, None));
            }
            let _listed = ctx.polls_queue(queue.name(), queue.options.id);
            let (attempt, leases) = self.begin_attempt(ctx, queue.name(), next.attempt_id);
            let request = SettleAndReceive { items: settle.items, lease_ms, attempt };
            let (settled, received) = self.calls.call_queue(ctx, queue.name(), request).await?;
            let results = merge(checked, settled);
            if received.messages.is_empty() {
                // There is nothing to undo.
                leases.keep();
                return Ok((results, None));
            }
            // The settlements have succeeded. If the caller may not read the messages, its next receive reports that.
            let Ok(received) = hand_over(ctx, queue.name(), received) else { return Ok((results, None)) };
            self.count_received(ctx, &queue, &received.messages);
            Ok((results, Some((received, leases))))
        })
    }
}
