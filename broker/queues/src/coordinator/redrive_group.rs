//! Decides whether a dead letter can return to its consumer group, and returns each record once.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_base::{
    access::RequestContext,
    api::DeadLetter,
    error::RequestError,
    routing::{Scoped, with_retry_deadline},
};
use tidemill_broker_topics::fetch::group_recipient;
use tidemill_queue::Reason;
use tidemill_types::{GroupName, PartitionId, gate::Cause, give_up::GIVE_UP_LEVEL};

use super::{Coordinator, redrive_room::RedriveTarget};
use crate::{calls::requests::NoteRedriven, catalog::definition::Definition, machines::activity::Activity};

/// Where a record was first published.
pub(super) type Identity = (PartitionId, i64);

/// What one redrive knows about the records that its letters stand for. A crash between a dead letter and its commit leaves two.
#[derive(Default)]
pub(super) struct Letters {
    /// The records that have returned to the group.
    returned: BTreeSet<Identity>,
    /// The letters of the current step, by offset: the first of each record, and the further ones.
    first: BTreeMap<Identity, u64>,
    duplicates: Vec<(u64, Identity)>,
}

impl Letters {
    /// Whether the letter at `offset` is the one that moves.
    pub(super) fn is_first(&mut self, offset: u64, record: Identity) -> bool {
        let is_first =
            !self.returned.contains(&record) && *self.first.entry(record).or_insert(offset) == offset;
        self.duplicates.extend((!is_first).then_some((offset, record)));
        is_first
    }

    /// Ends a step. Returns the partitions to which records have returned, and the duplicates of all that have.
    pub(super) fn end_step(&mut self, has_moved: impl Fn(u64) -> bool) -> (BTreeSet<PartitionId>, Vec<u64>) {
        let mut partitions = BTreeSet::new();
        for (record, _) in
            std::mem::take(&mut self.first).into_iter().filter(|(_, offset)| has_moved(*offset))
        {
            partitions.insert(record.0);
            self.returned.insert(record);
        }
        let merged = self.duplicates.drain(..).filter(|(_, record)| self.returned.contains(record));
        (partitions, merged.map(|(offset, _)| offset).collect())
    }
}

impl Coordinator {
    /// Tells the group where records have returned, and removes the duplicates of their letters from the partition `id`.
    pub(super) async fn finish_group_step(
        &self,
        ctx: &RequestContext,
        (activity, queue, id): (&Activity, &Definition, PartitionId),
        group: &GroupName,
        (partitions, duplicates): (BTreeSet<PartitionId>, Vec<u64>),
    ) -> Result<(), RequestError> {
        if !partitions.is_empty() && self.metadata.level().is_at_least(GIVE_UP_LEVEL) {
            let note = || {
                Scoped(
                    (),
                    NoteRedriven { group: group.clone(), partitions: partitions.iter().copied().collect() },
                )
            };
            self.calls.call_responsible(&with_retry_deadline(&ctx.elevated()), note).await?;
        }
        let Some(permit) = queue.options.permit(Cause::Merge).filter(|_| !duplicates.is_empty()) else {
            return Ok(());
        };
        let merged = activity.update_partition(ctx.deadline, id, move |partition, now| {
            for offset in duplicates {
                // One that a worker has leased meanwhile stays.
                let _is_leased = partition.delete(offset, now, permit);
            }
        });
        merged.await.map(drop)
    }

    /// The target of a dead letter of `group`, which reads `partitions`. The error says why it must stay: the group might not get
    /// it, or others would.
    pub(super) fn group_target(
        &self,
        DeadLetter { topic: name, partition: index, .. }: &DeadLetter,
        group: &GroupName,
        partitions: &BTreeSet<PartitionId>,
    ) -> Result<(PartitionId, RedriveTarget), String> {
        let topic = self.metadata.topic(name).map_err(|error| error.to_string())?;
        if topic.compacted {
            return Err(format!(
                "topic {name} is compacted, so they would replace newer records for every reader"
            ));
        }
        if self.catalog.deletes_on_ack(topic.id) {
            return Err(format!(
                "topic {name} has delete.on.ack, so it could delete them before the group reads them"
            ));
        }
        self.metadata.check_writable("write to", &topic).map_err(|error| error.to_string())?;
        let partition = PartitionId { topic: topic.id, index: *index };
        if !partitions.contains(&partition) {
            return Err(format!("the group has neither a committed offset nor a consumer in {name}/{index}"));
        }
        let reason = Reason::Redrive { topic: topic.id, queue: group_recipient(group.as_str()) };
        Ok((
            partition,
            RedriveTarget { queue: group.clone(), topic: topic.name, reason, limit: None, bytes: 0 },
        ))
    }
}
