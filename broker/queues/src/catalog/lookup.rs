//! Looks up and lists queues in this broker's view of the metadata.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe, require_caller},
    api::QueueInfo,
    error::RequestError,
    names::group_name,
};
use tidemill_types::GroupName;

use super::{Catalog, definition::Definition};

impl Catalog {
    /// A queue's definition from this broker's view of the metadata, which may lag by a moment.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, after the quorum has confirmed it.
    pub fn queue_info<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<QueueInfo, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(name))?;
            Ok(self.find_queue(ctx, name).await?.info_for(ctx, self))
        })
    }

    /// As [`Self::queue_info`], with every change that was made before the call.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, or the quorum is unavailable.
    pub fn current_queue_info<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<QueueInfo, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(name))?;
            Ok(self.current_definition(ctx, &group_name(name)?).await?.info_for(ctx, self))
        })
    }

    /// All queues in order of name.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn list_queues<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<QueueInfo>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            self.metadata.refresh_metadata(ctx).await?;
            let visible = self
                .queue_records()
                .into_iter()
                .filter(|g| may_describe(ctx, Resource::Group(g.name.as_str())));
            Ok(visible.map(|record| Definition::of(self, record).info_for(ctx, self)).collect())
        })
    }

    /// A queue as this broker knows it, without asking the quorum. `None` also if the caller may not describe it.
    #[must_use]
    pub fn known_queue(&self, ctx: &RequestContext, name: &str) -> Option<QueueInfo> {
        let is_visible = require_caller(ctx).is_ok() && may_describe(ctx, Resource::Group(name));
        let name = GroupName::new(name).ok().filter(|_| is_visible)?;
        Some(self.definition(&name).ok()?.info_for(ctx, self))
    }

    /// The name and the ID of a stored or temporary queue that the caller may describe.
    pub fn identify<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(GroupName, u64), RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Describe, name)?;
            let queue = self.find_queue(ctx, name).await?;
            Ok((queue.name().clone(), queue.options.id))
        })
    }

    /// All stored and temporary queues in order of name. One with a generated name is listed only if it is bound or on this
    /// broker, and only to a caller whose grants allow every use of it, because its name is all that is needed to use it.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn list_all_queues<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<QueueInfo>, RequestError>> {
        Box::pin(async move {
            let mut all = self.list_queues(ctx).await?;
            let mut names: BTreeSet<GroupName> =
                self.metadata.mirror().table().temporary_queues().map(|record| record.name.clone()).collect();
            names.extend(self.hosted.all().iter().map(|hosted| hosted.name.clone()));
            names.retain(|name| may_describe(ctx, Resource::Group(name.as_str())));
            let temporary = names.iter().filter_map(|name| self.temporary_definition(name));
            all.extend(temporary.map(|queue| queue.info_for(ctx, self)));
            all.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(all)
        })
    }

    /// A setting of a queue as this broker knows it, for a front that renders a delivery. No grant is checked, so a front must
    /// not reveal it unchecked.
    #[must_use]
    pub fn find_setting(&self, ctx: &RequestContext, name: &str, key: &str) -> Option<String> {
        let queue = self.definition(&GroupName::new(name).ok().filter(|_| ctx.is_authenticated())?).ok()?;
        queue.record.config.settings.get(key).map(str::to_owned)
    }
}
