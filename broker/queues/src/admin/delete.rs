//! Deletes queues of either kind.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::DeleteConditions,
    audit::Change,
    error::RequestError,
    metadata::gate::Extent,
    names::group_name,
};
use tidemill_types::{ErrorCode, GroupName, TopicId, Version, gate::Permit, meta::Rejection};

use super::QueueAdmin;
use crate::{
    calls::requests::{DeleteTemporary, Describe, Forget},
    catalog::definition::{Definition, unknown_queue},
    coordinator::counts::waiting_messages,
};

/// How long a response waits for the coordinator to learn of a deletion.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a deletion without conditions waits for the number of messages.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// The deletion of a stored queue that has passed the gate.
#[derive(Clone, Copy)]
pub(super) struct Removal {
    /// The topic that is deleted with it.
    topic: Option<TopicId>,
    permit: Permit,
}

pub(super) fn rejected(name: &GroupName, action: &str, rejection: &Rejection) -> RequestError {
    match rejection {
        Rejection::NotFound { .. } => unknown_queue(name),
        other => RequestError::rejected(action, other),
    }
}

impl QueueAdmin {
    /// Deletes a queue of either kind with its bindings. Its topic is deleted too if it has the queue's name, deletes on
    /// acknowledgement, and is neither managed by a Topic resource nor read by another queue.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `GROUP_CLAIMED` if a ConsumerGroup resource manages it, or `WRONG_STATE` with `DELETION_PROTECTED`, or
    /// with `QUEUE_LOCKED` if it is exclusive to another connection.
    pub fn delete_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let queue = self.queue_to_delete(ctx, name).await?;
            self.delete_defined(ctx, &queue).await
        })
    }

    /// [`Self::delete_queue`] under conditions. Returns the number of messages that were waiting, or 0 if there are no
    /// conditions and the coordinator does not respond soon. No message or consumer arrives between the check and the deletion.
    ///
    /// # Errors
    /// As [`Self::delete_queue`], `WRONG_STATE` with `QUEUE_IN_USE` or `QUEUE_NOT_EMPTY`, or `CONFLICT`
    /// if the queue is changed meanwhile.
    pub fn delete_queue_if<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        conditions: DeleteConditions,
    ) -> BoxFuture<'a, Result<u64, RequestError>> {
        Box::pin(async move {
            let queue = self.queue_to_delete(ctx, name).await?;
            if queue.is_temporary() {
                return self.delete_temporary(ctx, &queue, conditions).await;
            }
            let removal = self.prepare_deletion(ctx, &queue).await?;
            let waiting = if conditions == DeleteConditions::default() {
                let waiting = self.count_briefly(ctx, queue.name()).await;
                self.remove_stored(ctx, &queue, removal, None).await?;
                waiting
            } else {
                self.delete_checked(ctx, (&queue, removal), conditions).await?
            };
            self.forget_deleted(ctx, queue.name()).await;
            Ok(waiting)
        })
    }

    async fn count_briefly(&self, ctx: &RequestContext, name: &GroupName) -> u64 {
        let ctx = ctx.with_deadline(ctx.deadline.at_most(COUNT_TIMEOUT));
        let counted = self.calls.call_queue(&ctx, name, Describe).await;
        counted.map(|stats| waiting_messages(&stats)).unwrap_or_else(|error| {
                tracing::debug!(queue = %name, %error, "cannot count the messages of a queue that is being deleted");
                0
            })
    }

    /// Deletes the queue with this ID, for the broker itself.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE` if it is gone, `GROUP_CLAIMED`, or `DELETION_PROTECTED`.
    pub(crate) fn discard_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        id: u64,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let queue = self.catalog.current_definition(ctx, name).await?;
            if queue.options.id != id {
                return Err(unknown_queue(name));
            }
            self.delete_defined(&ctx.elevated(), &queue).await
        })
    }

    async fn queue_to_delete(&self, ctx: &RequestContext, name: &str) -> Result<Definition, RequestError> {
        self.admit_queue_admin(ctx, name).await?;
        let mut queue = self.catalog.current_definition(ctx, &group_name(name)?).await?;
        if queue.is_exclusive() && queue.storage.hosted().is_none() {
            // Only its broker knows whether it still exists.
            queue = self.inspect(ctx, queue, false).await?.0;
        }
        queue.check_owner(ctx)?;
        Ok(queue)
    }

    async fn delete_temporary(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
        conditions: DeleteConditions,
    ) -> Result<u64, RequestError> {
        let change = Change::group("delete temporary queue", queue.name());
        let audit = ctx.audit_temporary(self.node.temporary_lines(), [change]);
        let delete = DeleteTemporary { id: queue.options.id, conditions };
        audit.finish(self.calls.call_queue(ctx, queue.name(), delete).await).await
    }

    async fn delete_defined(&self, ctx: &RequestContext, queue: &Definition) -> Result<(), RequestError> {
        let name = queue.name();
        if queue.is_temporary() {
            return self.delete_temporary(ctx, queue, DeleteConditions::default()).await.map(drop);
        }
        let removal = self.prepare_deletion(ctx, queue).await?;
        self.remove_stored(ctx, queue, removal, None).await?;
        self.forget_deleted(ctx, name).await;
        Ok(())
    }

    /// Checks that the caller may delete a stored queue, and lets its dead letters leave.
    async fn prepare_deletion(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
    ) -> Result<Removal, RequestError> {
        let name = queue.name();
        if self.configs.name_usage(ctx, name).await?.0 {
            let why = format!("queue {name} is managed by a ConsumerGroup resource: delete that instead");
            return Err(RequestError::new(ErrorCode::GroupClaimed, why));
        }
        let extent = if self.catalog.has_own_topic(queue) {
            Extent::WithTopic
        } else {
            self.configs.extent_of(ctx, name).await?
        };
        let permit = self.metadata.permit_queue_deletion(ctx, &queue.record, extent)?;
        let topic = queue.topics.first().filter(|_| self.catalog.has_own_topic(queue)).map(|topic| topic.id);
        if topic.is_some() {
            authorize(ctx, Permission::Manage, Resource::Topic(name.as_str()))?;
        }
        if queue.options.dead_letter_exchange.is_some() {
            self.calls.await_dead_letters(ctx, name).await;
        }
        Ok(Removal { topic, permit })
    }

    /// Removes a stored queue and `topic` from the metadata.
    pub(super) fn remove_stored<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a Definition,
        Removal { topic, permit }: Removal,
        version: Option<Version>,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let (name, id) = (queue.name(), queue.options.id);
            let action = format!("delete queue {name}");
            let change = permit.delete_queue(name.clone(), id, topic, version);
            let deleted = self.catalog.change_queue(ctx, &action, change).await?;
            deleted.map_err(|rejection| rejected(name, &action, &rejection))
        })
    }

    async fn forget_deleted(&self, ctx: &RequestContext, name: &GroupName) {
        let ctx = ctx.with_deadline(ctx.deadline.at_most(EFFECT_TIMEOUT));
        if let Err(error) = self.calls.call_queue(&ctx, name, Forget).await {
            tracing::warn!(queue = %name, %error, "the state of a deleted queue is removed when its coordinator is back");
        }
    }
}
