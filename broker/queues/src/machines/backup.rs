//! Saves the state of queues for a recovery point, and stores it again after a restore.

use std::time::Duration;

use tidemill_broker_base::{
    access::RequestContext, coordinator::handle::Handle, deadline::Deadline, error::RequestError,
    metadata::name_of,
};
use tidemill_queue::{CONSUMERS, Record};
use tidemill_types::{Epoch, GroupName, PartitionId, recovery::SavedQueueRecord};

use super::{
    Machines,
    machine::{Changes, QueueMachine, queue_time},
};
use crate::state_topic;

/// A page ends with the queue that takes it above this size.
const PAGE_BYTES: usize = 8 << 20;
/// Longest wait for a coordinator.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Snapshots of whole queues, and the last of them unless no other follows.
pub type QueuePage = (Vec<SavedQueueRecord>, Option<GroupName>);

impl Machines {
    /// The queues after `after` in a partition of the state topic that this broker owns.
    pub async fn export_queues(
        &self,
        partition: PartitionId,
        after: Option<GroupName>,
    ) -> Result<QueuePage, RequestError> {
        let deadline = Deadline::within(TIMEOUT);
        let coordinator = self.state_coordinator(partition, deadline).await?;
        let exported = coordinator.query(deadline, move |machine| {
            let (records, next) = machine.store.snapshot_records(after.as_ref(), PAGE_BYTES);
            // Consumers belong to the sessions of this cluster.
            let saved = records.filter(|record| record.partition != CONSUMERS).map(|record| {
                let bytes = record.encode().map_err(|e| e.to_string())?;
                Ok(SavedQueueRecord { queue: record.queue, partition: record.partition, bytes })
            });
            saved.collect::<Result<Vec<_>, String>>().map(|saved| (saved, next))
        });
        exported.await?.map_err(|why| RequestError::internal("encode the state of a queue", &why))
    }

    /// Stores a queue's restored state, if this broker coordinates it. Partitions that it has opened keep their state.
    pub async fn store_restored_queue(&self, name: &GroupName) -> Result<(), RequestError> {
        const ACTION: &str = "restore the state of a queue";
        let ctx = RequestContext::system(Deadline::within(TIMEOUT));
        let topic = state_topic::get(&self.metadata, &ctx).await?;
        let coordinator =
            self.state_coordinator(state_topic::partition_of(&topic, name), ctx.deadline).await?;
        let pending = self.metadata.client().pending_queue(name).await;
        let mut saved = Vec::new();
        for restored in pending.map_err(|e| RequestError::quorum(ACTION, &e))? {
            let record = Record::decode(&restored.bytes)
                .map_err(|e| RequestError::internal(ACTION, &e.to_string()))?;
            saved.push((record, restored.end.0.max(0).unsigned_abs()));
        }
        let name = name.clone();
        let stored = coordinator.apply(Deadline::within(TIMEOUT), move |machine, now| {
            let records = machine.store.adopt(saved, queue_time(now));
            machine.apply_pause(&name);
            machine.reconciled = None;
            (Changes::of(records, name), ())
        });
        stored.await
    }

    async fn state_coordinator(
        &self,
        id: PartitionId,
        deadline: Deadline,
    ) -> Result<Handle<QueueMachine>, RequestError> {
        let topic = self.metadata.topic(state_topic::NAME)?;
        let log = self.ownership.ready_log(&topic, id, Epoch(0), deadline).await?;
        self.coordinators.get(&log, &name_of(&topic, id), deadline).await
    }
}
