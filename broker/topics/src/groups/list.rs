//! Lists the groups of all coordinators in the cluster.

use std::{collections::BTreeSet, time::Duration};

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::{RequestContext, Resource, may_describe, require_caller},
    api::{assignor_name, claim_to_proto},
    error::RequestError,
    names::address,
};
use tidemill_group::Summary;
use tidemill_proto::v1;
use tidemill_types::OFFSETS_TOPIC;

use super::{Groups, calls::ListGroups};

/// Timeout for all coordinators together.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Groups {
    /// Lists all groups, or only this broker's if the request was forwarded. Coordinators that do not respond are named in
    /// `missing`.
    ///
    /// # Errors
    /// The request is not authorized.
    pub fn list_groups<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<v1::ListGroupsResponse, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let ctx = &ctx.with_deadline(ctx.deadline.at_most(TIMEOUT));
            // The offsets topic is created with the first group.
            let Ok(topic) = self.metadata.topic(OFFSETS_TOPIC) else {
                return Ok(v1::ListGroupsResponse::default());
            };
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
            groups.retain(|g| may_describe(ctx, Resource::Group(&g.name)));
            groups.sort_by(|a, b| a.name.cmp(&b.name));
            groups.dedup_by(|a, b| a.name == b.name);
            Ok(v1::ListGroupsResponse { groups, missing: missing.into_iter().collect() })
        })
    }

    /// A group that this broker coordinates.
    pub(super) fn listing(&self, summary: Summary) -> v1::GroupSummary {
        let coordinator = self
            .metadata
            .mirror()
            .table()
            .member(self.node.member())
            .map(|m| address(&m.endpoint))
            .unwrap_or_default();
        let paused = self.is_paused(&summary.name);
        let state = match (summary.members, summary.settled) {
            (0, _) | (_, true) if paused => "paused",
            (0, _) => "empty",
            (_, true) => "stable",
            (_, false) => "rebalancing",
        };
        v1::GroupSummary {
            name: summary.name.to_string(),
            state: state.to_owned(),
            members: u32::try_from(summary.members).unwrap_or(u32::MAX),
            epoch: summary.epoch,
            offsets: u32::try_from(summary.offsets).unwrap_or(u32::MAX),
            assignor: assignor_name(summary.assignor).to_owned(),
            coordinator,
            claim: summary.claim.map(claim_to_proto),
            paused,
        }
    }
}
