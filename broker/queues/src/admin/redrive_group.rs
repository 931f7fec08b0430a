//! Validates a redrive to a consumer group, and sends it to the queue's coordinator.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, Work, authorize},
    api::Redriven,
    audit::Change,
    error::RequestError,
    names::group_name,
    routing::{Scoped, with_retry_deadline},
};
use tidemill_broker_topics::groups::dead_letters::Reach;
use tidemill_types::{ErrorCode, GroupName, OFFSETS_TOPIC, PartitionId};

use super::QueueAdmin;
use crate::{
    calls::requests::{GroupReach, RedriveToGroup},
    catalog::grants::authorize_sources,
};

impl QueueAdmin {
    /// Moves up to `max` dead letters of the consumer group `group` from the queue `name` to the ends of their original partitions,
    /// where only that group gets them. Other messages stay.
    ///
    /// # Errors
    /// As [`Self::redrive_queue`], `UNKNOWN_GROUP`, or `WRONG_STATE` if the group reads through Kafka.
    pub fn redrive_to_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        group: &'a str,
        max: Option<u64>,
    ) -> BoxFuture<'a, Result<Redriven, RequestError>> {
        Box::pin(async move {
            self.admit_queue_admin(ctx, name).await?;
            let queue = self.catalog.find_queue(ctx, name).await?;
            authorize_sources(ctx, queue.name(), &queue.record.config)?;
            queue.check_stored("redrive")?;
            ctx.authorize_diversion(name)?;
            authorize(ctx, Permission::Read, Resource::Group(group))?;
            let group = group_name(group)?;
            let partitions = self.reachable_partitions(ctx, &group).await?;
            let audit = ctx.audit(Change::group("redrive queue", name).with("to group", &group)).await;
            let redrive = RedriveToGroup { group, partitions, max: max.unwrap_or(u64::MAX) };
            let result = self.calls.call_queue(ctx, queue.name(), redrive).await;
            let result =
                audit.finish_with(result, |done, change| change.with("messages", done.moved)).await?;
            ctx.principal.charge_work(Work::Items(usize::try_from(result.moved).unwrap_or(usize::MAX)));
            Ok(result)
        })
    }

    /// The partitions in which the group would get a redriven record.
    async fn reachable_partitions(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
    ) -> Result<BTreeSet<PartitionId>, RequestError> {
        // The group, its topics and their settings may have changed through another broker a moment ago.
        self.metadata.refresh_metadata(ctx).await?;
        if self.catalog.definition(group).is_ok() {
            return Err(RequestError::invalid_because("group", "it is a queue", "a consumer group"));
        }
        let reach = if self.metadata.topic(OFFSETS_TOPIC).is_ok() {
            let request = || Scoped((), GroupReach(group.clone()));
            self.calls.call_responsible(&with_retry_deadline(ctx), request).await?
        } else {
            Reach::Unknown
        };
        match reach {
            Reach::Partitions(partitions) => Ok(partitions),
            Reach::Unknown => {
                let error =
                    RequestError::new(ErrorCode::UnknownGroup, format!("group {group} does not exist"));
                Err(error.with_field("group", "an existing group"))
            }
            Reach::Anonymous => {
                let why = format!(
                    "group {group} has Kafka consumers, or had them last, and they would pass over redriven records; read the \
                     dead-letter topic with them instead"
                );
                Err(RequestError::new(ErrorCode::WrongState, why))
            }
        }
    }
}
