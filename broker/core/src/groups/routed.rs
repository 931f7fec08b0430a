//! Group operations through any broker, for fronts whose clients cannot find the coordinator themselves.

use futures::future::BoxFuture;
use tidemill_types::GroupName;

use crate::{
    access::{Permission, Resource, authorize},
    api::{GroupOverview, ResetRequest, ResetResult},
    broker::Broker,
    context::RequestContext,
    error::RequestError,
    messages::forward::{Target, while_owner},
};

impl Broker {
    /// A group's members and lag, from its coordinator.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, or the coordinator cannot be reached.
    pub fn group_overview<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<GroupOverview, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(group.as_str()))?;
            match Target::coordinator(self, ctx, group).await?.0 {
                Target::Local => self.describe_group(ctx, group).await.map(GroupOverview::from),
                Target::Remote(address) => self.peers.group_overview(ctx, &address, group).await,
            }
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
    ) -> BoxFuture<'a, Result<ResetResult, RequestError>> {
        Box::pin(async move {
            authorize(ctx, super::reset::permission(ctx, &request), Resource::Group(request.group.as_str()))?;
            let route = Target::coordinator(self, ctx, &request.group).await?;
            let reset = async {
                match &route.0 {
                    Target::Local => self.reset_offsets(ctx, request).await,
                    Target::Remote(address) => self.peers.reset_offsets(ctx, address, request).await,
                }
            };
            while_owner(self, ctx, &route, Box::pin(reset)).await
        })
    }
}
