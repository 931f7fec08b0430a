//! Describes a queue with its counts.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{QueueAccounts, QueueInfo, QueueStats},
    error::RequestError,
    names::group_name,
};

use super::QueueAdmin;
use crate::calls::requests::Account;

impl QueueAdmin {
    /// A queue's current definition and counts.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, or the coordinator or a partition did not respond in time.
    pub fn describe_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(QueueInfo, QueueStats), RequestError>> {
        Box::pin(async move { self.queue_accounts(ctx, name).await.map(|(info, all)| (info, all.stats)) })
    }

    /// [`Self::describe_queue`] with all counts.
    ///
    /// # Errors
    /// As [`Self::describe_queue`].
    pub fn queue_accounts<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(QueueInfo, QueueAccounts), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(name))?;
            let queue = self.catalog.current_definition(ctx, &group_name(name)?).await?;
            let accounts = self.calls.call_queue(ctx, queue.name(), Account).await?;
            Ok((queue.info_for(ctx, &self.catalog), accounts))
        })
    }
}
