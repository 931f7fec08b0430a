//! Stores the offsets that a mirror copies, at their coordinators.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use tidemill_broker_base::{deadline::Deadline, error::RequestError};
use tidemill_group::{Committed, Effects, NotCopied};
use tidemill_types::{GroupName, OFFSETS_TOPIC, PartitionId, TopicId};

use super::{Groups, machine::partition_index};

/// For each group, the partitions in which it stays behind the source.
type Behind = Vec<Vec<(PartitionId, NotCopied)>>;
/// For each group, its offsets.
type Offsets = Vec<Vec<(PartitionId, i64)>>;

impl Groups {
    /// The partition of the offsets topic that a name hashes to, unless that topic does not exist yet.
    pub fn partition_of(&self, group: &GroupName) -> Option<PartitionId> {
        let topic = self.metadata.topic(OFFSETS_TOPIC).ok()?;
        Some(PartitionId { topic: topic.id, index: partition_index(group, topic.count) })
    }

    /// Copies the offsets of groups that belong to `coordinator`, which this broker owns, in one operation.
    pub fn store_copies(
        &self,
        deadline: Deadline,
        coordinator: PartitionId,
        groups: Vec<(GroupName, Vec<(PartitionId, Committed)>)>,
    ) -> BoxFuture<'_, Result<Behind, RequestError>> {
        Box::pin(async move {
            for (group, _) in &groups {
                self.restoring.check(group)?;
                if self.partition_of(group) != Some(coordinator) {
                    return Err(RequestError::not_ready(
                        "its view of the offsets topic differs from the sender's",
                    ));
                }
            }
            let topic = self.metadata.topic(OFFSETS_TOPIC)?;
            let handle = self.local_coordinator(&topic, coordinator, deadline).await?;
            let copied = handle.apply(deadline, move |machine, now| {
                let (mut all, mut results) = (Effects::default(), Behind::new());
                for (group, offsets) in groups {
                    let (effects, behind) = machine.groups.copy_offsets(&group, offsets, now);
                    all.merge(effects);
                    results.push(behind);
                }
                (all, results)
            });
            copied.await
        })
    }

    /// The offsets that groups of `coordinator` have committed here in topics that follow their source.
    pub fn own_mirror_offsets(
        &self,
        deadline: Deadline,
        coordinator: PartitionId,
        groups: Vec<GroupName>,
    ) -> BoxFuture<'_, Result<Offsets, RequestError>> {
        Box::pin(async move {
            let topic = self.metadata.topic(OFFSETS_TOPIC)?;
            let handle = self.local_coordinator(&topic, coordinator, deadline).await?;
            handle
                .query(deadline, move |m| {
                    groups.iter().map(|group| m.groups.own_mirror_offsets(group)).collect()
                })
                .await
        })
    }

    /// Lets a mirror replace the offsets that the groups of `coordinator` have in these topics.
    pub fn flag_offsets(
        &self,
        deadline: Deadline,
        coordinator: PartitionId,
        topics: BTreeSet<TopicId>,
    ) -> BoxFuture<'_, Result<(), RequestError>> {
        Box::pin(async move {
            let topic = self.metadata.topic(OFFSETS_TOPIC)?;
            let handle = self.local_coordinator(&topic, coordinator, deadline).await?;
            let flagged =
                handle.apply(deadline, move |machine, _| match machine.groups.flag_offsets(&topics) {
                    Some(effects) => (effects, true),
                    None => (Effects::default(), false),
                });
            if flagged.await? {
                Ok(())
            } else {
                Err(RequestError::not_ready("it has not seen the adoption yet"))
            }
        })
    }
}
