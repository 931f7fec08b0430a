//! Sends a request to the owner of a partition, on this broker or another, and retries it.

use serde::de::DeserializeOwned;
use tidemill_types::{ErrorCode, PartitionId};

use super::{
    Transactions,
    wire::{self, Operation, Request},
};
use crate::{
    access::RequestContext,
    error::RequestError,
    routing::{BACKOFF, Target, with_retry_deadline},
};

/// One attempt. It ends when the partition gets another owner.
pub(super) async fn send<T: DeserializeOwned>(
    transactions: &Transactions,
    ctx: &RequestContext,
    route: &(Target, PartitionId),
    request: Request,
) -> Result<T, RequestError> {
    let response = match &route.0 {
        Target::Local => transactions.serve_transaction(ctx, request),
        Target::Remote(address) => {
            transactions.router.peers().transaction(ctx, address, wire::encode(&request)?)
        }
    };
    wire::decode(&transactions.router.while_owner(ctx, route, response).await?)
}

/// Sends `request` to the owner of `partition` until it gets a final response or the deadline nears.
pub(super) async fn call<T: DeserializeOwned>(
    transactions: &Transactions,
    ctx: &RequestContext,
    partition: PartitionId,
    request: Request,
) -> Result<T, RequestError> {
    let ctx = &with_retry_deadline(ctx);
    // A second abort could hit the producer's next transaction. All other requests name what they apply to.
    let repeatable = !matches!(request, Request::Coordinator(_, Operation::Abort(_)));
    let (mut retry, mut maybe_applied) = (BACKOFF.start(), false);
    loop {
        let error = match transactions.router.owner_of(partition) {
            Some(target) => match send(transactions, ctx, &(target, partition), request.clone()).await {
                Err(error) if error.code().retryable() => error,
                done => return done,
            },
            None => {
                let topic = transactions.metadata.topic_name_of(partition.topic).unwrap_or_default();
                RequestError::no_owner(&format!("{topic}/{}", partition.index))
            }
        };
        let unknown = matches!(error.code(), ErrorCode::OutcomeUnknown | ErrorCode::DeadlineExceeded);
        maybe_applied |= unknown;
        // Full disks outlast a request. The client retries, and reports the cause at its timeout.
        let full = error.code() == ErrorCode::DiskFull
            && matches!(request, Request::Coordinator(_, Operation::Init(_)));
        let give_up = full || (unknown && !repeatable) || transactions.node.stopping().is_cancelled();
        if give_up || ctx.deadline.bound(retry.pause()).await.is_err() || ctx.deadline.passed() {
            return Err(match error.code() {
                _ if maybe_applied => RequestError::outcome_unknown(error.to_string()),
                // The caller did not choose the broker, so another one's address means nothing to it.
                ErrorCode::NotOwner => RequestError::new(ErrorCode::NoOwner, error.to_string()),
                _ => error,
            });
        }
    }
}

/// [`call`] for a transaction coordinator.
pub(super) async fn ask<T: DeserializeOwned>(
    transactions: &Transactions,
    ctx: &RequestContext,
    partition: PartitionId,
    operation: Operation,
) -> Result<T, RequestError> {
    Box::pin(call(transactions, ctx, partition, Request::Coordinator(partition, operation))).await
}
