//! Sends a request to the owner of a partition, on this broker or another, and retries it.

use tidemill_types::{ErrorCode, PartitionId};

use super::{
    Transactions,
    calls::{Encoded, TransactionRequest},
    operations::{CoordinatorRequest, ToCoordinator},
};
use crate::{
    access::RequestContext,
    error::RequestError,
    peers::Forwarded,
    routing::{Doubt, LastPause, RetryPolicy, with_retry_deadline},
};

/// Sends `request` to the owner of `partition` until it gets a final response or the deadline nears.
pub(super) fn call<'a, R: TransactionRequest>(
    transactions: &'a Transactions,
    ctx: &'a RequestContext,
    partition: PartitionId,
    request: R,
) -> Forwarded<'a, R::Response> {
    let policy = RetryPolicy {
        repeatable: R::REPEATABLE,
        full_disks: R::FULL_DISKS,
        last_pause: LastPause::Wait,
        doubt: Doubt::UnknownUnlessRefused(|last| RequestError::outcome_unknown(last.to_string())),
    };
    Box::pin(async move {
        let ctx = &with_retry_deadline(ctx);
        let attempt = |_: bool| attempt(transactions, ctx, partition, request.clone());
        policy.run(ctx.deadline, transactions.node.stopping(), attempt).await.map_err(|error| {
            match error.code() {
                // The caller did not choose the broker, so another one's address means nothing to it.
                ErrorCode::NotOwner => RequestError::new(ErrorCode::NoOwner, error.to_string()),
                _ => error,
            }
        })
    })
}

/// [`call`] for a transaction coordinator.
pub(super) fn ask<'a, R: CoordinatorRequest>(
    transactions: &'a Transactions,
    ctx: &'a RequestContext,
    partition: PartitionId,
    request: R,
) -> Forwarded<'a, R::Response> {
    call(transactions, ctx, partition, ToCoordinator(partition, request))
}

async fn attempt<R: TransactionRequest>(
    transactions: &Transactions,
    ctx: &RequestContext,
    partition: PartitionId,
    request: R,
) -> Result<R::Response, RequestError> {
    let Some(target) = transactions.router.owner_of(partition) else {
        let topic = transactions.metadata.topic_name_of(partition.topic).unwrap_or_default();
        return Err(RequestError::no_owner(&format!("{topic}/{}", partition.index)));
    };
    transactions.router.call_owner(ctx, &(target, partition), Encoded(request), transactions).await
}
