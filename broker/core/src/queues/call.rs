//! Runs an operation on the broker that is responsible for it, and retries while that changes.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_types::{ErrorCode, PartitionId, Revision};

use super::{
    Queues,
    definition::millis,
    state_topic,
    wire::{self, Operation, QueueOperation, Request, Response},
};
use crate::{
    access::{RequestContext, require_broker},
    error::RequestError,
    routing::{BACKOFF, Target, with_retry_deadline},
};

/// The longest that a forwarded operation runs: a long poll and its delivery.
const MAX_TIMEOUT: Duration = Duration::from_secs(330);
/// One attempt takes at most this long besides waiting for messages.
const ATTEMPT: Duration = Duration::from_secs(25);

impl Queues {
    /// Runs an operation that another broker has forwarded.
    ///
    /// # Errors
    /// The request is malformed, this broker is not responsible for it, or the operation failed.
    pub fn serve_queue_request<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        request: &'a [u8],
    ) -> BoxFuture<'a, Result<Bytes, RequestError>> {
        Box::pin(async move {
            require_broker(ctx)?;
            let Request { revision, timeout_ms, operation } = wire::decode::<Request<Operation>>(request)?;
            let ctx =
                ctx.with_deadline(ctx.deadline.at_most(Duration::from_millis(timeout_ms).min(MAX_TIMEOUT)));
            let current = ctx
                .deadline
                .at_most(ATTEMPT)
                .bound(self.metadata.mirror().at_least(Revision(revision)))
                .await;
            current.map_err(|_| RequestError::not_ready("its metadata is out of date"))?;
            wire::encode(&self.execute_operation(&ctx, operation).await?)
        })
    }

    /// Runs the operation until it succeeds, fails for good, or the deadline passes. `operation` creates each attempt.
    pub(super) async fn call_responsible(
        self: &Arc<Self>,
        ctx: &RequestContext,
        operation: impl Fn() -> Operation,
    ) -> Result<Response, RequestError> {
        let (mut retry, mut in_doubt) = (BACKOFF.start(), false);
        loop {
            let operation = operation();
            let repeatable = !matches!(operation, Operation::Queue(_, QueueOperation::Redrive { .. }));
            let error = match self.attempt_operation(ctx, operation).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let unknown = matches!(error.code(), ErrorCode::OutcomeUnknown | ErrorCode::DeadlineExceeded);
            in_doubt |= unknown;
            // Full disks outlast a request. The client retries, and reports the cause at its timeout.
            let full = error.code() == ErrorCode::DiskFull && !in_doubt;
            if !error.code().retryable() || full || (unknown && !repeatable) {
                return Err(error);
            }
            let waited = ctx.deadline.bound(tokio::time::sleep(retry.next_delay())).await;
            if waited.is_err() || ctx.deadline.passed() || self.node.stopping().is_cancelled() {
                let why = format!("an earlier attempt may have taken effect: {error} ({})", error.code());
                return Err(if in_doubt && !unknown { RequestError::outcome_unknown(why) } else { error });
            }
        }
    }

    /// [`Self::call_responsible`] for an operation on a queue.
    pub(super) async fn call_queue(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &tidemill_types::GroupName,
        operation: QueueOperation,
    ) -> Result<Response, RequestError> {
        self.call_responsible(&with_retry_deadline(ctx), || Operation::Queue(name.clone(), operation.clone()))
            .await
    }

    async fn attempt_operation(
        self: &Arc<Self>,
        ctx: &RequestContext,
        operation: Operation,
    ) -> Result<Response, RequestError> {
        let wait = match &operation {
            Operation::Queue(_, QueueOperation::Receive(receive)) => Duration::from_millis(receive.wait_ms),
            _ => Duration::ZERO,
        };
        let ctx = &ctx.with_deadline(ctx.deadline.at_most(wait + ATTEMPT));
        let id = Box::pin(self.responsible(ctx, &operation)).await?;
        let target =
            self.router.owner_of(id).ok_or_else(|| RequestError::no_owner(&format!("partition {id}")))?;
        let route = (target, id);
        let Target::Remote(address) = &route.0 else {
            return self.router.while_owner(ctx, &route, self.execute_operation(ctx, operation)).await;
        };
        let revision = self.metadata.mirror().table().revision().0;
        let timeout_ms = millis(ctx.deadline.remaining().unwrap_or(ATTEMPT));
        let request = wire::encode(&Request { revision, timeout_ms, operation })?;
        wire::decode(
            &self.router.while_owner(ctx, &route, self.router.peers().queue(ctx, address, request)).await?,
        )
    }

    /// The partition whose owner runs the operation.
    async fn responsible(
        &self,
        ctx: &RequestContext,
        operation: &Operation,
    ) -> Result<PartitionId, RequestError> {
        match operation {
            Operation::Queue(name, _) => {
                Ok(state_topic::partition_of(&state_topic::get_or_create(self, ctx).await?, name))
            }
            Operation::Append { partition, .. } => match self.metadata.live_topic_name(partition.topic) {
                Some(_) => Ok(*partition),
                None => Err(RequestError::new(ErrorCode::UnknownTopic, "the topic was deleted")),
            },
            Operation::GroupUsage(name) => Ok(self.groups.offsets_partition(name, ctx.deadline).await?.1),
        }
    }

    fn execute_operation<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        operation: Operation,
    ) -> BoxFuture<'a, Result<Response, RequestError>> {
        match operation {
            Operation::Queue(name, operation) => Box::pin(async move {
                if matches!(operation, QueueOperation::Purge)
                    && self.state_log(&name, ctx.deadline).await?.1.disks_are_full()
                {
                    return Box::pin(self.purge_by_truncation(ctx, &name)).await;
                }
                let activity = self.activity(&name, ctx.deadline).await?;
                match operation {
                    QueueOperation::Receive(receive) => Box::pin(self.deliver(ctx, &activity, receive)).await,
                    QueueOperation::Settle { items, visibility_rules } => {
                        self.settle(ctx, &activity, items, visibility_rules).await
                    }
                    QueueOperation::Describe => Box::pin(self.count_messages(ctx, &activity)).await,
                    QueueOperation::Purge => Box::pin(self.purge(ctx, &activity)).await,
                    QueueOperation::Redrive { destination, max } => {
                        Box::pin(self.redrive(ctx, &activity, destination, max)).await
                    }
                    QueueOperation::Peek(max) => Box::pin(self.peek(ctx, &activity, max as usize)).await,
                    QueueOperation::Share(operation) => {
                        Box::pin(self.execute_share(ctx, &activity, operation)).await
                    }
                    QueueOperation::Needed(id) => activity.needed(ctx, id).await,
                    QueueOperation::Forget => {
                        activity
                            .handle
                            .apply(ctx.deadline, |machine, _| (machine.reconcile(), Response::Done))
                            .await
                    }
                }
            }),
            Operation::Append { partition, window_ms, records } => {
                Box::pin(self.append_new(ctx, partition, window_ms, records))
            }
            Operation::GroupUsage(name) => Box::pin(async move {
                let (claimed, consumed) = self.groups.group_usage(ctx, &name).await?;
                Ok(Response::GroupUsage { claimed, consumed })
            }),
        }
    }
}
