//! Asks the coordinators of all consumer groups how far they have read.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use tidemill_broker_base::{
    access::RequestContext,
    error::RequestError,
    routing::{Scoped, with_retry_deadline},
};
use tidemill_types::{GroupName, OFFSETS_TOPIC, Offset, PartitionId, TopicId, restore::GroupOffsets};

use super::{QueueCalls, requests::TopicOffsets};

/// Below this feature level, a coordinator may only be able to return the offsets of all topics.
const TOPIC_OFFSETS_LEVEL: u32 = 20;

impl QueueCalls {
    /// For each of these partitions, the lowest position among the groups that have committed offsets in its topic, with the
    /// group. Without an offset in the partition itself, a group has read nothing of it.
    pub(crate) async fn slowest_groups(
        &self,
        ctx: &RequestContext,
        partitions: &[PartitionId],
    ) -> Result<BTreeMap<PartitionId, (Offset, GroupName)>, RequestError> {
        let topics: BTreeSet<_> = partitions.iter().map(|id| id.topic).collect();
        // The offsets topic is created with the first group.
        let Ok(offsets_topic) = self.metadata.any_topic(OFFSETS_TOPIC) else { return Ok(BTreeMap::new()) };
        let mut requests = Vec::new();
        for coordinator in offsets_topic.partitions() {
            requests.push(self.committed_offsets(ctx, coordinator, &topics));
        }
        let mut slowest = BTreeMap::<PartitionId, (Offset, GroupName)>::new();
        for group in try_join_all(requests).await?.into_iter().flatten() {
            let offsets: BTreeMap<_, _> = group.offsets.iter().map(|o| (o.partition, o.offset)).collect();
            let read: BTreeSet<_> = offsets.keys().map(|id| id.topic).collect();
            for id in partitions.iter().filter(|id| read.contains(&id.topic)) {
                let offset = offsets.get(id).copied().unwrap_or(Offset(0));
                if slowest.get(id).is_none_or(|(lowest, _)| offset < *lowest) {
                    slowest.insert(*id, (offset, group.group.clone()));
                }
            }
        }
        Ok(slowest)
    }

    async fn committed_offsets(
        &self,
        ctx: &RequestContext,
        partition: PartitionId,
        topics: &BTreeSet<TopicId>,
    ) -> Result<Vec<GroupOffsets>, RequestError> {
        if !self.metadata.level().is_at_least(TOPIC_OFFSETS_LEVEL) {
            return self.groups.export_offsets(ctx, partition.index).await;
        }
        let request = || Scoped((), TopicOffsets { partition, topics: topics.clone() });
        self.call_responsible(&with_retry_deadline(ctx), request).await
    }
}
