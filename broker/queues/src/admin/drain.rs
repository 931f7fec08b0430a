//! Takes all messages out of a queue, with a purge or a redrive.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, Work, authorize_or_manage},
    audit::Change,
    error::{RequestError, quoted},
};
use tidemill_types::GroupName;

use super::QueueAdmin;
use crate::{
    calls::requests::{Purge, Redrive},
    catalog::grants::{authorize_sources, check_visible},
};

impl QueueAdmin {
    /// Removes all messages that were sent before the call, including leased ones, and returns their number. Their
    /// deduplication IDs can be used again. Other queues and consumers of the topics are not affected. On full disks it
    /// truncates the topics, if they delete on acknowledgement and no other queue reads them.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `DISK_FULL`, `WRONG_STATE` while an earlier transaction stays open, or the coordinator or a
    /// partition did not respond in time.
    pub fn purge_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<u64, RequestError>> {
        Box::pin(async move {
            self.admit_queue_admin(ctx, name).await?;
            let queue = self.catalog.find_queue(ctx, name).await?;
            authorize_sources(ctx, queue.name(), &queue.record.config)?;
            queue.check_owner(ctx)?;
            let audit = self.catalog.audit_purge(ctx, &queue).await;
            let purged = self.calls.call_queue(ctx, queue.name(), Purge).await;
            let purged = audit.finish_with(purged, |count, change| change.with("messages", count)).await?;
            // In the other order, the ID of a message that is sent in between would outlive it.
            Box::pin(self.configs.reset_deduplication(ctx, &queue)).await?;
            Ok(purged)
        })
    }

    /// Moves up to `max` waiting messages of the queue `name` to the queue `destination`, or else each to the queue that
    /// gave it up, and returns their number. It stops early if time runs short, so repeat it until it returns 0.
    /// Messages stay if their queue is gone or at its length limit.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, or `WRONG_STATE` while an earlier transaction stays open. After `OUTCOME_UNKNOWN` some messages
    /// may have moved or still move; none is lost or duplicated.
    pub fn redrive_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        destination: Option<&'a str>,
        max: Option<u64>,
    ) -> BoxFuture<'a, Result<u64, RequestError>> {
        Box::pin(async move {
            self.admit_queue_admin(ctx, name).await?;
            let queue = self.catalog.find_queue(ctx, name).await?;
            authorize_sources(ctx, queue.name(), &queue.record.config)?;
            queue.check_stored("redrive")?;
            let destination = self.redrive_destination(ctx, name, destination).await?;
            let audit = ctx
                .audit(Change::group("redrive queue", name).with_some("destination", destination.as_ref()))
                .await;
            let redrive = Redrive { destination, max: max.unwrap_or(u64::MAX) };
            let moved = self.calls.call_queue(ctx, queue.name(), redrive).await;
            let moved = audit.finish_with(moved, |count, change| change.with("messages", count)).await?;
            ctx.principal.charge_work(Work::Items(usize::try_from(moved).unwrap_or(usize::MAX)));
            Ok(moved)
        })
    }

    /// Checks the destination of a redrive out of the queue `source`, if it has one.
    pub(super) async fn redrive_destination(
        &self,
        ctx: &RequestContext,
        source: &str,
        destination: Option<&str>,
    ) -> Result<Option<GroupName>, RequestError> {
        ctx.authorize_diversion(source)?;
        let Some(destination) = destination else { return Ok(None) };
        if destination == source {
            return Err(RequestError::invalid("destination", quoted(destination), "another queue"));
        }
        ctx.require_queue(Permission::Write, destination)?;
        let destination = self.catalog.find_queue(ctx, destination).await?;
        let topic = self.catalog.first_topic(&destination)?;
        check_visible(ctx, destination.name(), Permission::Write, &topic.name)?;
        authorize_or_manage(ctx, Permission::Write, Resource::Topic(&topic.name))?;
        Ok(Some(destination.name().clone()))
    }
}
