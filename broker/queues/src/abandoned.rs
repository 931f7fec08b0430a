//! Deletes the queues that have expired or have lost their last consumer.

use futures::{StreamExt, future::BoxFuture, stream};
use tidemill_broker_base::error::RequestError;
use tidemill_types::{ErrorCode, GroupName};

use super::{parts::Queues, step::step_context};

/// Queues that are deleted at once. Their deletions share commands to the quorum.
const CONCURRENCY: usize = 64;

/// Deletes the queues that this broker's coordinators report, until it is dropped.
pub(super) async fn delete_abandoned(queues: &Queues) {
    loop {
        let names = queues.machines().reports().take_abandoned().await;
        let mut deletions = Vec::new();
        for name in &names {
            deletions.push(discard_if_abandoned(queues, name));
        }
        stream::iter(deletions).buffer_unordered(CONCURRENCY).collect::<()>().await;
    }
}

/// After a failure, the coordinator reports the queue again.
pub(super) fn discard_if_abandoned<'a>(queues: &'a Queues, name: &'a GroupName) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        match try_discard(queues, name).await {
            Err(error) if error.code() != ErrorCode::UnknownQueue => {
                tracing::debug!(queue = %name, %error, "cannot delete an unused queue; will retry");
            }
            _ => {}
        }
    })
}

async fn try_discard(queues: &Queues, name: &GroupName) -> Result<(), RequestError> {
    let ctx = &step_context();
    let activity = queues.machines().activity(name, ctx.deadline).await?;
    let options = queues.machines().definition_for(&activity)?.options;
    let is_due = activity.observe(ctx.deadline, move |store, name, now| {
        // It may be a later queue with the name.
        let Some(queue) = store.queue_mut(name).filter(|queue| queue.is_abandoned(&options)) else {
            return false;
        };
        // Its dead letters leave first. A queue that expires can be used meanwhile, because it will expire again.
        let has_moves = queue.partitions.values().any(|p| p.has_pending());
        if has_moves && options.expires_ms.is_some() {
            queue.keep(now);
        }
        !has_moves
    });
    if !is_due.await? {
        return Ok(());
    }
    match queues.admin().discard_queue(ctx, name, activity.queue_id).await {
        Err(error) if error.code() == ErrorCode::GroupClaimed || error.is_protected() => {
            tracing::debug!(queue = %name, %error, "an unused queue stays");
            let kept = activity.observe(ctx.deadline, |store, name, now| {
                if let Some(queue) = store.queue_mut(name) {
                    queue.keep(now);
                }
            });
            kept.await
        }
        discarded => discarded,
    }
}
