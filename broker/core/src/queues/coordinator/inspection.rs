//! Counts the messages of all queues that this broker coordinates, and starts the feeds of idle queues that are behind.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidemill_partition_log::OffsetSpec;
use tidemill_queue::{PartitionQueue, Queue};
use tidemill_types::{GroupName, GroupRecord, PartitionId};

use super::{Coordinator, counts};
use crate::{
    api::QueueAccounts,
    error::RequestError,
    queues::{catalog::definition::Definition, records::unsigned, state_topic, step::step_context},
};

/// Starts the feeds of the queues that are behind their partitions, and returns the counts and the number of consumers of all
/// that are coordinated here.
pub(in crate::queues) async fn inspect_all(
    coordinator: &Arc<Coordinator>,
    records: Vec<Arc<GroupRecord>>,
) -> Result<BTreeMap<GroupName, (QueueAccounts, usize)>, RequestError> {
    let mut all = BTreeMap::new();
    if records.is_empty() {
        return Ok(all);
    }
    coordinator.catalog.check_tally_level(&records).await;
    let topic = state_topic::get(&coordinator.metadata, &step_context()).await?;
    let (handles, mut by_partition) =
        (coordinator.machines.serving(), BTreeMap::<u32, Vec<(GroupName, Vec<PartitionId>)>>::new());
    for record in records {
        let index = state_topic::partition_of(&topic, &record.name).index;
        if handles.contains_key(&index) && coordinator.groups.check_restored(&record.name).is_ok() {
            let queue = Definition::of(&coordinator.catalog, record);
            by_partition.entry(index).or_default().push((queue.name().clone(), queue.partitions().collect()));
        }
    }
    let ids: BTreeSet<PartitionId> =
        by_partition.values().flatten().flat_map(|(_, ids)| ids).copied().collect();
    let queries: Vec<_> =
        ids.iter().flat_map(|id| [(*id, OffsetSpec::Earliest), (*id, OffsetSpec::Latest)]).collect();
    let found = coordinator.reads.partition_offsets(&step_context(), &queries).await;
    let ranges = ids.into_iter().zip(found.as_chunks().0).filter_map(|(id, [start, end])| {
        Some((id, (unsigned(*start.as_ref().ok()?), unsigned(*end.as_ref().ok()?))))
    });
    let ranges: Arc<BTreeMap<_, _>> = Arc::new(ranges.collect());
    coordinator.machines.ends().note(ranges.iter().map(|(id, (_, end))| (*id, *end)));
    for (index, hosted) in by_partition {
        let (Some(handle), ranges) = (handles.get(&index), ranges.clone()) else { continue };
        let inspected = handle.query(step_context().deadline, move |machine| {
            let inspect = |(name, ids): (GroupName, Vec<PartitionId>)| {
                let known = || ids.iter().filter_map(|id| Some((*id, *ranges.get(id)?)));
                let is_behind = |(id, (start, end)): &(PartitionId, (u64, u64))| {
                    let current = |p: &PartitionQueue| {
                        p.cursor() >= *end && p.first().is_none_or(|first| first >= *start)
                    };
                    !machine.store.partition(&name, *id).is_some_and(current)
                };
                let behind: Vec<(PartitionId, u64)> =
                    known().filter(is_behind).map(|(id, (start, _))| (id, start)).collect();
                let stats =
                    counts::accounts(machine.store.queue(&name), known().map(|(id, (_, end))| (id, end)));
                let consumers = machine.store.queue(&name).map_or(0, Queue::consumer_count);
                (name, behind, (stats, consumers))
            };
            hosted.into_iter().map(inspect).collect::<Vec<_>>()
        });
        // A coordinator that does not respond is moving, and its new owner takes over.
        for (name, behind, stats) in inspected.await.unwrap_or_default() {
            for (id, log_start) in behind {
                let activity = coordinator.machines.activity_at(handle, &name);
                coordinator.feed(&activity, id);
                // A feed that is paused does not notice deleted records.
                if let Err(error) = activity.trim(id, log_start) {
                    tracing::debug!(queue = %name, %error, "cannot drop deleted messages; will retry");
                }
            }
            all.insert(name, stats);
        }
    }
    Ok(all)
}
