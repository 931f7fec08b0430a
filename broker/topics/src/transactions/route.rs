//! Sends a request to the owner of a partition, on this broker or another, and retries it.

use tidemill_broker_base::{
    access::RequestContext,
    error::RequestError,
    peers::Forwarded,
    routing::{
        Doubt, FullDisks, GroupCoordinator, LastPause, Owner, Request, RetryPolicy, Scoped,
        with_retry_deadline,
    },
};
use tidemill_types::{ErrorCode, PartitionId};

use super::Transactions;

/// Sends `request` to its target until it gets a final response or the deadline nears.
pub(super) fn call<'a, R: Request<Part = Transactions, Target = Owner>>(
    transactions: &'a Transactions,
    ctx: &'a RequestContext,
    request: Scoped<R>,
) -> Forwarded<'a, R::Response> {
    call_owner(transactions, ctx, request.target().0, request)
}

/// [`call`] for the coordinator of a consumer group.
pub(super) async fn call_group<R: Request<Part = Transactions, Target = GroupCoordinator>>(
    transactions: &Transactions,
    ctx: &RequestContext,
    request: Scoped<R>,
) -> Result<R::Response, RequestError> {
    let GroupCoordinator(group) = request.target();
    let (_, partition) = transactions.groups.offsets_partition(&group, ctx.deadline).await?;
    call_owner(transactions, ctx, partition, request).await
}

fn call_owner<'a, R: Request<Part = Transactions>>(
    transactions: &'a Transactions,
    ctx: &'a RequestContext,
    partition: PartitionId,
    request: Scoped<R>,
) -> Forwarded<'a, R::Response> {
    let policy = RetryPolicy {
        repeatable: R::DECLARATION.repeatable,
        full_disks: if R::DECLARATION.needs_disk_space { FullDisks::Stop } else { FullDisks::Retry },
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

async fn attempt<R: Request<Part = Transactions>>(
    transactions: &Transactions,
    ctx: &RequestContext,
    partition: PartitionId,
    request: Scoped<R>,
) -> Result<R::Response, RequestError> {
    let Some(target) = transactions.router.owner_of(partition) else {
        let topic = transactions.metadata.topic_name_of(partition.topic).unwrap_or_default();
        return Err(RequestError::no_owner(&format!("{topic}/{}", partition.index)));
    };
    transactions.router.call_owner(ctx, &(target, partition), request, transactions).await
}
