//! Where a share group is in its partitions.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{SettledOffsets, ShareOffset},
    audit::Change,
    error::RequestError,
    limits::MAX_GROUP_PARTITIONS,
};
use tidemill_types::{ErrorCode, GroupName, Offset, PartitionId, TopicName};

use super::ShareGroups;
use crate::{
    calls::requests::{ReadSettled, ReadShare, ResetShare},
    records::unsigned,
};

impl ShareGroups {
    /// The progress of a share group in each partition that it has opened. A group that does not exist has none.
    ///
    /// # Errors
    /// Another broker coordinates the group, or the queue's coordinator did not respond in time.
    pub fn share_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<Vec<ShareOffset>, RequestError>> {
        Box::pin(async move {
            self.admit_share(ctx, Permission::Describe, group).await?;
            self.metadata.refresh_metadata(ctx).await?;
            if self.catalog.stored_definition(group).is_err() {
                return Ok(Vec::new());
            }
            let mut offsets = self.calls.call_queue(ctx, group, ReadShare).await?;
            offsets.retain(|o| self.metadata.shows_topic(ctx, o.partition.topic));
            Ok(offsets)
        })
    }

    /// What a queue or a share group has settled after its start offsets, in at most `max_runs` runs.
    ///
    /// # Errors
    /// As [`Self::share_offsets`].
    pub fn settled_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        max_runs: usize,
    ) -> BoxFuture<'a, Result<Vec<SettledOffsets>, RequestError>> {
        Box::pin(async move {
            self.admit_share(ctx, Permission::Describe, group).await?;
            if self.catalog.stored_definition(group).is_err() {
                return Ok(Vec::new());
            }
            let mut all = self.calls.call_queue(ctx, group, ReadSettled(max_runs)).await?;
            all.retain(|settled| self.metadata.shows_topic(ctx, settled.partition.topic));
            Ok(all)
        })
    }

    /// Lets a share group without members start again at these offsets, or at the nearest ones that exist. The messages
    /// that it holds there count as purged. The group is created, or gets more topics, if necessary.
    ///
    /// # Errors
    /// `GROUP_NOT_EMPTY`, `UNKNOWN_GROUP` if a consumer group has the name, or as [`Self::share_offsets`].
    pub fn reset_share_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        starts: &'a [(PartitionId, Offset)],
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.admit_share(ctx, Permission::Manage, group).await?;
            RequestError::check_count("partitions", starts.len(), 0, MAX_GROUP_PARTITIONS)?;
            self.metadata.authorize_partitions(ctx, starts.iter().map(|(id, _)| *id))?;
            self.check_no_share_members(group)?;
            let name = |(id, _): &(PartitionId, Offset)| {
                TopicName::new(&self.metadata.live_topic_name(id.topic)?).ok()
            };
            let topics: BTreeSet<TopicName> = starts.iter().filter_map(name).collect();
            if topics.is_empty() {
                return Ok(());
            }
            self.add_share_topics(ctx, group, &topics.iter().collect()).await?;
            let with_start = |change: Change, (id, start): &(PartitionId, Offset)| {
                change.with("start", format_args!("{}@{start}", self.metadata.partition_label(*id)))
            };
            let audit =
                ctx.audit(starts.iter().fold(Change::group("reset offsets", group), with_start)).await;
            let starts = starts.iter().map(|(id, start)| (*id, unsigned(*start))).collect();
            audit.finish(self.calls.call_queue(ctx, group, ResetShare(starts)).await).await
        })
    }

    /// Lets a share group without members forget these topics. With its last topic, only its configuration remains.
    ///
    /// # Errors
    /// `GROUP_NOT_EMPTY`, `UNKNOWN_GROUP`, or the queue's topics cannot change.
    pub fn delete_share_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        topics: &'a [String],
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.admit_share(ctx, Permission::Delete, group).await?;
            topics.iter().try_for_each(|topic| authorize(ctx, Permission::Read, Resource::Topic(topic)))?;
            self.check_no_share_members(group)?;
            self.metadata.refresh_metadata(ctx).await?;
            if self.catalog.stored_definition(group).is_err() {
                return Err(RequestError::new(
                    ErrorCode::UnknownGroup,
                    format!("share group {group} does not exist"),
                ));
            }
            let permit = self.metadata.permit_on_queue("delete the offsets of", group)?;
            self.remove_share_topics(ctx, group, topics, permit).await?;
            self.forget_share_state(ctx, group).await;
            Ok(())
        })
    }
}
