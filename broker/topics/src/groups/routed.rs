//! Group operations through any broker, for fronts whose clients cannot find the coordinator themselves.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::ResetRequest,
    error::RequestError,
    routing::Target,
};
use tidemill_proto::v1;
use tidemill_types::{ErrorCode, GroupName, PartitionId};

use super::{
    Groups,
    calls::{Overview, Reset},
};

/// How long a request waits for the offsets topic to be created.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);

impl Groups {
    /// The broker that coordinates a group, and the partition of the offsets topic that makes it so.
    pub(crate) async fn coordinator_route(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
    ) -> Result<(Target, PartitionId), RequestError> {
        let (_, id) = self.offsets_partition(group, ctx.deadline.at_most(CREATE_TIMEOUT)).await?;
        let none =
            || RequestError::new(ErrorCode::NoOwner, format!("group {group} has no coordinator right now"));
        Ok((self.router.owner_of(id).ok_or_else(none)?, id))
    }

    /// A group's members and lag, from its coordinator.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, or the coordinator cannot be reached.
    pub fn group_overview<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<v1::DescribeGroupResponse, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(group.as_str()))?;
            let (target, _) = self.coordinator_route(ctx, group).await?;
            self.router.call(ctx, &target, Overview(group.clone()), self).await
        })
    }

    /// [`Self::reset_offsets`] on the group's coordinator.
    ///
    /// # Errors
    /// Those of [`Self::reset_offsets`], or the coordinator cannot be reached.
    pub fn reset_offsets_at_coordinator<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: ResetRequest,
    ) -> BoxFuture<'a, Result<v1::ResetOffsetsResponse, RequestError>> {
        Box::pin(async move {
            authorize(ctx, super::reset::permission(ctx, &request), Resource::Group(request.group.as_str()))?;
            let route = self.coordinator_route(ctx, &request.group).await?;
            self.router.call_owner(ctx, &route, Reset(request), self).await
        })
    }
}
