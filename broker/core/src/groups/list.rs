//! Lists the groups of all coordinators in the cluster.

use std::{collections::BTreeSet, time::Duration};

use futures::future::{BoxFuture, join_all};
use tidemill_group::Summary;
use tidemill_types::OFFSETS_TOPIC;

use super::{Groups, calls::ListGroups};
use crate::{
    access::{RequestContext, Resource, may_describe, require_caller},
    api::{GroupList, GroupListing},
    error::RequestError,
    names::address,
};

/// Timeout for all coordinators together.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Groups {
    /// Lists all groups, or only this broker's if the request was forwarded. Coordinators that do not respond are named in
    /// [`GroupList::missing`].
    ///
    /// # Errors
    /// The request is not authorized.
    pub fn list_groups<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<GroupList, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let ctx = &ctx.with_deadline(ctx.deadline.at_most(TIMEOUT));
            // The offsets topic is created with the first group.
            let Ok(topic) = self.metadata.topic(OFFSETS_TOPIC) else { return Ok(GroupList::default()) };
            let mut missing: BTreeSet<u32> = (0..topic.count.get()).collect();
            let mut groups = Vec::new();
            for (index, handle) in self.coordinators.all() {
                let Ok(own) = handle.query(ctx.deadline, |m| m.groups.list().collect::<Vec<_>>()).await
                else {
                    continue;
                };
                missing.remove(&index);
                groups.extend(own.into_iter().map(|summary| self.listing(summary)));
            }
            let others = if ctx.forwarded { Vec::new() } else { self.metadata.other_brokers() };
            for list in join_all(others.iter().map(|o| self.router.send(ctx, o, ListGroups)))
                .await
                .into_iter()
                .flatten()
            {
                let lacks: BTreeSet<u32> = list.missing.into_iter().collect();
                missing.retain(|index| lacks.contains(index));
                groups.extend(list.groups);
            }
            groups.retain(|g| may_describe(ctx, Resource::Group(g.summary.name.as_str())));
            groups.sort_by(|a, b| a.summary.name.cmp(&b.summary.name));
            groups.dedup_by(|a, b| a.summary.name == b.summary.name);
            Ok(GroupList { groups, missing: missing.into_iter().collect() })
        })
    }

    /// A group that this broker coordinates.
    pub(super) fn listing(&self, summary: Summary) -> GroupListing {
        let coordinator = self
            .metadata
            .mirror()
            .table()
            .member(self.node.member())
            .map(|m| address(&m.endpoint))
            .unwrap_or_default();
        GroupListing { paused: self.is_paused(&summary.name), summary, coordinator }
    }
}
