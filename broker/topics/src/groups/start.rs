//! Gives Kafka's consumers the start that their group configures.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, permits},
    api::{FetchedOffset, PartitionRef},
    error::RequestError,
};
use tidemill_group::Committed;
use tidemill_partition_log::OffsetSpec;
use tidemill_types::{GroupName, PartitionId, StartAt, TopicId};

use super::Groups;

pub(crate) fn offset_spec(at: StartAt) -> OffsetSpec {
    match at {
        StartAt::Earliest => OffsetSpec::Earliest,
        StartAt::Latest => OffsetSpec::Latest,
        StartAt::Timestamp(ms) => OffsetSpec::Timestamp(ms),
    }
}

impl Groups {
    /// [`Self::fetch_offsets`], but a partition without an offset gets the group's configured start. That start is committed if
    /// the caller could be one of the members that read the topic.
    ///
    /// # Errors
    /// As [`Self::fetch_offsets`], or `NOT_READY` if a partition's owner does not respond.
    pub fn fetch_offsets_or_starts<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        partitions: &'a [PartitionRef],
        stable: bool,
    ) -> BoxFuture<'a, Result<Vec<FetchedOffset>, RequestError>> {
        Box::pin(async move {
            let fetch = || self.fetch_offsets(ctx, group, None, partitions.to_vec(), stable);
            let found = fetch().await?;
            let lacking =
                |f: &FetchedOffset| if let Ok((topic, None)) = f.result { Some(topic) } else { None };
            let topics: BTreeSet<TopicId> = found.iter().filter_map(lacking).collect();
            if topics.is_empty() || self.start_of(group).is_none() {
                return Ok(found);
            }
            let starts = self.resolve_starts(ctx, group, topics).await?;
            // Another member may have committed meanwhile.
            let mut found = fetch().await?;
            for FetchedOffset { partition, result, .. } in &mut found {
                if let Ok((topic, committed @ None)) = result {
                    let start = starts.get(&PartitionId { topic: *topic, index: *partition });
                    *committed = start.map(|&offset| Committed { offset, ..Committed::default() });
                }
            }
            Ok(found)
        })
    }

    async fn resolve_starts(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        topics: BTreeSet<TopicId>,
    ) -> Result<BTreeMap<PartitionId, i64>, RequestError> {
        let starts = self.query_group(ctx, group, move |c, name| c.starts(name, &topics)).await?;
        let queries: Vec<_> = starts.iter().map(|start| (start.id, offset_spec(start.at))).collect();
        let may_read = |topic| {
            permits(ctx, Permission::Read, Resource::Group(group.as_str()))
                && (self.metadata.live_topic_name(topic))
                    .is_some_and(|name| permits(ctx, Permission::Read, Resource::Topic(&name)))
        };
        let (mut offsets, mut to_store) = (BTreeMap::new(), Vec::new());
        for (start, offset) in starts.iter().zip(self.reads.partition_offsets(ctx, &queries).await) {
            let offset =
                offset.map_err(|e| RequestError::not_ready(&format!("the group's start is unknown: {e}")))?;
            offsets.insert(start.id, offset.0);
            if start.is_read && may_read(start.id.topic) {
                to_store.push((start.id, offset.0));
            }
        }
        if !to_store.is_empty() {
            let name = group.clone();
            self.update_group(ctx, group, move |c, now| c.store_starts(&name, &to_store, now)).await?;
        }
        Ok(offsets)
    }
}
