//! Runs this broker's queue coordinators, and looks after the queues that no request is using.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidemill_partition_log::OffsetSpec;
use tidemill_queue::PartitionQueue;
use tidemill_types::{GroupName, PartitionId};

use super::{
    activity::step_context, bodies::unsigned, definition::Definition, machine::QueueMachine, maintain,
    state_topic, trim,
};
use crate::{
    api::QueueStats,
    broker::Broker,
    coordinator::{self, handle::Handle},
    error::RequestError,
    route::Topic,
};

/// How often idle queues look for new records, and the metrics are updated.
const INTERVAL: Duration = Duration::from_secs(2);
/// Series that the metrics have for each queue.
const SERIES: u64 = 9;

/// Runs until the broker stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let empty = |_: &Topic, _| QueueMachine::new(broker.clone());
    tokio::select! {
        biased;
        () = Box::pin(coordinator::host::run(&broker, state_topic::NAME, &broker.queues.coordinators, empty)) => {}
        () = start_movers(&broker) => {}
        () = Box::pin(inspect(&broker)) => {}
        () = Box::pin(trim::run(&broker)) => {}
    }
}

/// The coordinators that serve here, by the index of their partition.
fn serving(broker: &Broker) -> BTreeMap<u32, Handle<QueueMachine>> {
    broker.queues.coordinators.all().into_iter().filter(|(_, handle)| handle.is_serving()).collect()
}

async fn start_movers(broker: &Arc<Broker>) {
    loop {
        broker.queues.moves_signal.notified().await;
        let due = std::mem::take(&mut *broker.queues.moves_due.lock());
        let (Ok(topic), handles) = (broker.topic(state_topic::NAME), serving(broker)) else { continue };
        for name in due {
            if let Some(handle) = handles.get(&state_topic::partition_of(&topic, &name).index) {
                broker.start_mover(&broker.activity_at(handle, &name));
            }
        }
    }
}

async fn inspect(broker: &Arc<Broker>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        broker.queues.active.lock().retain(|_, activity| activity.strong_count() > 0);
        broker.queues.appenders.sweep();
        broker.queues.started.sweep();
        let mut all = inspect_all(broker).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot inspect the queues");
            BTreeMap::new()
        });
        let (count, most) = (all.len(), u64::from(broker.config.group_lag_series) / SERIES);
        while all.len() as u64 > most {
            all.pop_last();
        }
        broker.metrics.queues.replace(&all, count, broker.clock.realtime_ms());
    }
}

/// Starts the feeds of the queues that are behind their partitions, and returns the counts of all that are coordinated here.
async fn inspect_all(broker: &Arc<Broker>) -> Result<BTreeMap<GroupName, QueueStats>, RequestError> {
    let (records, mut all) = (broker.queue_records(), BTreeMap::new());
    if records.is_empty() {
        return Ok(all);
    }
    let topic = state_topic::get_or_create(broker, &step_context()).await?;
    let (handles, mut queues) = (serving(broker), BTreeMap::<u32, Vec<(GroupName, Vec<PartitionId>)>>::new());
    for record in records {
        let index = state_topic::partition_of(&topic, &record.name).index;
        if handles.contains_key(&index) {
            let queue = Definition::of(broker, record);
            queues.entry(index).or_default().push((queue.name().clone(), queue.partitions().collect()));
        }
    }
    let ids: BTreeSet<PartitionId> = queues.values().flatten().flat_map(|(_, ids)| ids).copied().collect();
    let queries: Vec<_> =
        ids.iter().flat_map(|id| [(*id, OffsetSpec::Earliest), (*id, OffsetSpec::Latest)]).collect();
    let found = broker.partition_offsets(&step_context(), &queries).await;
    let ranges = ids.into_iter().zip(found.as_chunks().0).filter_map(|(id, [start, end])| {
        Some((id, (unsigned(*start.as_ref().ok()?), unsigned(*end.as_ref().ok()?))))
    });
    let ranges: Arc<BTreeMap<_, _>> = Arc::new(ranges.collect());
    for (index, queues) in queues {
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
                let behind: Vec<PartitionId> = known().filter(is_behind).map(|(id, _)| id).collect();
                let stats =
                    maintain::stats(machine.store.queue(&name), known().map(|(id, (_, end))| (id, end)));
                (name, behind, stats)
            };
            queues.into_iter().map(inspect).collect::<Vec<_>>()
        });
        // A coordinator that does not respond is moving, and its new owner takes over.
        for (name, behind, stats) in inspected.await.unwrap_or_default() {
            for id in behind {
                broker.feed(&broker.activity_at(handle, &name), id);
            }
            all.insert(name, stats);
        }
    }
    Ok(all)
}
