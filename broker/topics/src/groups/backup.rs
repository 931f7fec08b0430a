//! Saves committed offsets for the bucket's catalog, and stores them again after a restore.

use std::{collections::BTreeSet, time::Duration};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    coordinator::handle::Handle,
    deadline::Deadline,
    error::RequestError,
    metadata::{Topic, name_of},
};
use tidemill_group::{Committed, Effects, Reset};
use tidemill_types::{
    Epoch, OFFSETS_TOPIC, Offset, PartitionId, TopicId, mirror,
    restore::{GroupOffsets, SavedOffset},
};

use super::{Groups, calls::ExportOffsets, machine::GroupMachine};

/// Longest wait for a coordinator.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Groups {
    /// The committed offsets of all groups in one partition of the offsets topic. The request is forwarded to its owner.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC` before the first group exists, `UNKNOWN_PARTITION`, or the coordinator is unavailable.
    pub fn export_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        partition: u32,
    ) -> BoxFuture<'a, Result<Vec<GroupOffsets>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            let ctx = &ctx.with_deadline(ctx.deadline.at_most(TIMEOUT));
            let topic = self.metadata.topic(OFFSETS_TOPIC)?;
            let id = topic.partition(partition)?;
            if let Some(owner) = self.ownership.forward_to(ctx, id) {
                return self.router.send(ctx, &owner, ExportOffsets(partition)).await;
            }
            let coordinator = self.local_coordinator(&topic, id, ctx.deadline).await?;
            coordinator.query(ctx.deadline, |machine| saved_offsets(machine, |_| true)).await
        })
    }

    /// The committed offsets in `topics` of the groups in a partition of the offsets topic, which this broker must own.
    pub async fn offsets_in_topics(
        &self,
        ctx: &RequestContext,
        id: PartitionId,
        topics: BTreeSet<TopicId>,
    ) -> Result<Vec<GroupOffsets>, RequestError> {
        if self.restoring.is_pending() {
            return Err(RequestError::not_ready("the positions of groups are being restored"));
        }
        let deadline = ctx.deadline.at_most(TIMEOUT);
        let coordinator = self.local_coordinator(&self.metadata.topic(OFFSETS_TOPIC)?, id, deadline).await?;
        coordinator
            .query(deadline, move |machine| saved_offsets(machine, |topic| topics.contains(&topic)))
            .await
    }

    /// Stores a group's restored offsets, if this broker coordinates it. A group that already has offsets or members keeps them.
    pub async fn store_restored_offsets(&self, saved: &GroupOffsets) -> Result<(), RequestError> {
        let deadline = Deadline::within(TIMEOUT);
        let (topic, id) = self.offsets_partition(&saved.group, deadline).await?;
        let committed = |o: &SavedOffset| {
            // A catalog has no flags, and a restored mirror must be able to bring the offsets up to date.
            let table = self.metadata.mirror().table();
            let copied = table.topic(o.partition.topic).is_some_and(|t| mirror::is_mirrored(&t.config));
            let metadata = o.metadata.clone();
            (o.partition, Committed { offset: o.offset.0, metadata, copied, ..Committed::default() })
        };
        let set = saved.offsets.iter().map(committed).collect();
        let reset = Reset { group: saved.group.clone(), once: None, set, forget: Vec::new(), evict: false };
        let coordinator = self.local_coordinator(&topic, id, deadline).await?;
        let applied = coordinator.apply(deadline, |machine, now| {
            if machine
                .groups
                .group(&reset.group)
                .is_some_and(|g| !g.offsets.is_empty() || !g.members.is_empty())
            {
                return (Effects::default(), None);
            }
            let outcome = machine.groups.reset(reset, now);
            (outcome.effects, outcome.answer.err())
        });
        // A refusal would be repeated for ever, and would keep the group from being served.
        if let Some(error) = applied.await? {
            tracing::error!(group = %saved.group, %error, "the group's committed offsets cannot be restored");
        }
        Ok(())
    }

    pub(super) async fn local_coordinator(
        &self,
        topic: &Topic,
        id: PartitionId,
        deadline: Deadline,
    ) -> Result<Handle<GroupMachine>, RequestError> {
        let log = self.ownership.ready_log(topic, id, Epoch(0), deadline).await?;
        self.coordinators.get(&log, &name_of(topic, id), deadline).await
    }
}

fn saved_offsets(machine: &GroupMachine, is_wanted: impl Fn(TopicId) -> bool) -> Vec<GroupOffsets> {
    let saved = |(partition, c): (&PartitionId, &Committed)| SavedOffset {
        partition: *partition,
        offset: Offset(c.offset),
        metadata: c.metadata.clone(),
    };
    let groups = machine.groups.states().filter_map(|(name, state)| {
        let offsets: Vec<_> = state.offsets.iter().filter(|(id, _)| is_wanted(id.topic)).map(saved).collect();
        (!offsets.is_empty()).then(|| GroupOffsets { group: name.clone(), offsets })
    });
    groups.collect()
}
