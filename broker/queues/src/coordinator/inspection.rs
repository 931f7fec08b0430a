//! Counts the messages of the queues that may have changed, and starts the feeds of those that are behind.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use futures::FutureExt;
use tidemill_broker_base::{coordinator::handle::Handle, error::RequestError, metrics::Counted};
use tidemill_meta_client::{MetaEvents, MetaTable, ViewEvent};
use tidemill_queue::{Overflow, PartitionQueue, Queue, Store, keys};
use tidemill_types::{GroupName, GroupRecord, PartitionId, meta::Change, usage::Usage};
use tokio::{task::coop::unconstrained, time::Instant};

use super::{Coordinator, counts};
use crate::{
    catalog::definition::Definition, machines::machine::QueueMachine, records::unsigned, state_topic,
    step::step_context,
};

/// How often every queue is inspected, in case a notice was lost.
const FALLBACK: Duration = Duration::from_mins(10);

/// The offsets from the log start to the last stable offset, of the partitions whose owners have responded.
type Extents = BTreeMap<PartitionId, Range<u64>>;

/// What the inspection of one queue has found.
struct Found {
    name: GroupName,
    partitions: Vec<PartitionId>,
    counted: Counted,
    /// The bytes that count against its length limit.
    bytes: u64,
    /// The partitions in which it has records to read or messages to drop, each with its log start.
    behind: Vec<(PartitionId, u64)>,
}

/// Knows which queues need an inspection.
pub(crate) struct Inspector {
    coordinator: Arc<Coordinator>,
    events: MetaEvents,
    /// The coordinators that were serving in the last round.
    handles: BTreeMap<u32, Handle<QueueMachine>>,
    due: BTreeSet<GroupName>,
    all_due_at: Instant,
}

impl Inspector {
    pub(crate) fn new(coordinator: Arc<Coordinator>) -> Self {
        Self {
            events: coordinator.metadata.mirror().events(),
            coordinator,
            handles: BTreeMap::new(),
            due: BTreeSet::new(),
            all_due_at: Instant::now(),
        }
    }

    /// Finds the queues that may have changed, and returns whether any was found or a partition may be gone.
    pub(crate) fn find_due(&mut self) -> bool {
        let coordinator = self.coordinator.clone();
        let Coordinator { metadata, catalog, machines, .. } = &*coordinator;
        let handles = machines.serving();
        // On full disks a coordinator does not tick, and so reports no change.
        let is_known = |(index, handle): (&u32, &Handle<QueueMachine>)| {
            !handle.disks_are_full() && self.handles.get(index).is_some_and(|known| known.is_same(handle))
        };
        let has_same_handles = handles.len() == self.handles.len() && handles.iter().all(is_known);
        self.handles = handles;
        self.due.append(&mut machines.reports().take_changed());
        let mut is_all_due = !has_same_handles || self.all_due_at <= Instant::now();
        let mut has_removal = false;
        while let Some(Some(event)) = unconstrained(self.events.next()).now_or_never() {
            match event {
                ViewEvent::Reload => is_all_due = true,
                ViewEvent::Changes(command) => {
                    let table = metadata.mirror().table();
                    for change in &command.changes {
                        has_removal |=
                            matches!(change, Change::TopicRemoved(_) | Change::PartitionRemoved(_));
                        self.note_change(&table, change);
                    }
                }
            }
        }
        if is_all_due {
            self.all_due_at = Instant::now() + FALLBACK;
            self.due.extend(catalog.queue_records().iter().map(|record| record.name.clone()));
            self.due.extend(coordinator.node.metrics().queues.series.all().into_keys());
        }
        is_all_due || has_removal || !self.due.is_empty()
    }

    fn note_change(&mut self, table: &MetaTable, change: &Change) {
        let topic = match change {
            Change::Group(group) if !group.is_temporary() => return self.due.extend([group.name.clone()]),
            Change::GroupRemoved(name) => return self.due.extend([name.clone()]),
            Change::Topic(topic) => Some(&topic.name),
            Change::TopicControl(control) => table.topic(control.topic).map(|topic| &topic.name),
            // Its log start may have moved.
            Change::Partition(partition) => table.topic(partition.id.topic).map(|topic| &topic.name),
            _ => None,
        };
        if let Some(topic) = topic {
            self.due.extend(self.coordinator.metadata.all_readers(table, topic.as_str()));
        }
    }

    /// The stored queues that are due, whichever broker coordinates them.
    pub(crate) fn due_records(&self) -> Vec<Arc<GroupRecord>> {
        self.due.iter().filter_map(|name| self.coordinator.catalog.stored_record(name)).collect()
    }

    /// Inspects the queues that are due. One stays due while it is behind, closing or not ready.
    pub(crate) async fn inspect(&mut self) -> Result<(), RequestError> {
        let coordinator = self.coordinator.clone();
        let records = self.due_records();
        let mut by_partition = BTreeMap::<u32, Vec<(GroupName, Vec<PartitionId>)>>::new();
        let mut unfinished = BTreeSet::new();
        if !records.is_empty() {
            let topic = state_topic::get(&coordinator.metadata, &step_context()).await?;
            for record in records {
                let index = state_topic::partition_of(&topic, &record.name).index;
                let is_restored = coordinator.groups.restoring.check(&record.name).is_ok();
                if !is_restored || record.config.settings.get(keys::CLOSING).is_some() {
                    unfinished.insert(record.name.clone());
                }
                if is_restored && self.handles.contains_key(&index) {
                    let queue = Definition::of(&coordinator.catalog, record);
                    by_partition
                        .entry(index)
                        .or_default()
                        .push((queue.name().clone(), queue.partitions().collect()));
                }
            }
        }
        let ids = by_partition.values().flatten().flat_map(|(_, ids)| ids).copied().collect();
        let extents = Arc::new(coordinator.extents(ids).await);
        // A queue that gets no counts is deleted, or coordinated elsewhere.
        let inspected = std::mem::replace(&mut self.due, unfinished);
        let mut counts: BTreeMap<_, _> = inspected.into_iter().map(|name| (name, None)).collect();
        for (index, queues) in by_partition {
            let Some(handle) = self.handles.get(&index) else { continue };
            let names: Vec<GroupName> = queues.iter().map(|(name, _)| name.clone()).collect();
            let known = extents.clone();
            let inspected = handle.query(step_context().deadline, move |machine| {
                let inspect = |(name, ids)| inspect_queue(&machine.store, name, ids, &known);
                queues.into_iter().map(inspect).collect::<Vec<_>>()
            });
            let Ok(inspected) = inspected.await else {
                // The coordinator is busy or moving.
                self.due.extend(names);
                continue;
            };
            for found in inspected {
                if !found.behind.is_empty() || found.partitions.iter().any(|id| !extents.contains_key(id)) {
                    self.due.insert(found.name.clone());
                }
                coordinator.act_on(handle, &found);
                let near_limit = coordinator.near_limit(&found);
                counts.insert(found.name, Some(Counted { near_limit, ..found.counted }));
            }
        }
        coordinator.update_figures(counts);
        Ok(())
    }
}

fn inspect_queue(store: &Store, name: GroupName, partitions: Vec<PartitionId>, extents: &Extents) -> Found {
    let known = || partitions.iter().filter_map(|id| extents.get_key_value(id));
    let is_behind = |(id, extent): &(&PartitionId, &Range<u64>)| {
        let is_current = |p: &PartitionQueue| {
            p.cursor() >= extent.end && p.first().is_none_or(|first| first >= extent.start)
        };
        !store.partition(&name, **id).is_some_and(is_current)
    };
    let behind = known().filter(is_behind).map(|(id, extent)| (*id, extent.start)).collect();
    let accounts = counts::accounts(store.queue(&name), known().map(|(id, extent)| (*id, extent.end)));
    let consumers = store.queue(&name).map_or(0, Queue::consumer_count);
    let bytes = store.queue(&name).map_or(0, |queue| queue.length().bytes);
    let open = || store.queue(&name).into_iter().flat_map(|queue| queue.partitions.values());
    let stalled_since_ms = open().filter(|p| p.is_attempted()).filter_map(|p| p.stalled_since_ms()).min();
    let worst = open().filter(|p| !p.is_paused()).filter_map(|p| p.worst_message());
    let worst_failures = worst.map(|(_, failures)| failures.count).max().unwrap_or(0);
    let counted = Counted { accounts, consumers, near_limit: None, stalled_since_ms, worst_failures };
    Found { name, partitions, counted, bytes, behind }
}

impl Coordinator {
    async fn extents(&self, ids: BTreeSet<PartitionId>) -> Extents {
        let ids = Vec::from_iter(ids);
        let ranges = self.reads.partition_ranges(&step_context(), &ids).await;
        let table = self.metadata.mirror().table();
        let extent = |(id, range): (PartitionId, Result<_, RequestError>)| {
            let (start, end) = range.ok()?;
            // The mirror can show a new log start before the owner has applied it.
            let start = table.partition(id).map_or(start, |partition| partition.log_start.max(start));
            Some((id, unsigned(start)..unsigned(end)))
        };
        let extents: Extents = ids.into_iter().zip(ranges).filter_map(extent).collect();
        drop(table);
        self.machines.ends().note(extents.iter().map(|(id, extent)| (*id, extent.end)));
        extents
    }

    fn near_limit(&self, found: &Found) -> Option<Usage> {
        let options = self.catalog.stored_definition(&found.name).ok()?.options;
        if options.enforced_overflow()? == Overflow::DropHead {
            return None;
        }
        let (limit, messages) =
            (options.length_limit(), counts::waiting_messages(&found.counted.accounts.stats));
        let both = [
            Usage::count("messages", messages, limit.messages),
            Usage::bytes("size", found.bytes, limit.bytes),
        ];
        both.into_iter().find(Usage::is_near_limit)
    }

    fn act_on(self: &Arc<Self>, handle: &Handle<QueueMachine>, found: &Found) {
        let Found { name, partitions, counted, behind, .. } = found;
        self.node.metrics().queues.inspections.inc();
        for &(id, log_start) in behind {
            let activity = self.machines.activity_at(handle, name);
            self.feed(&activity, id);
            // A feed that is paused does not notice deleted records.
            if let Err(error) = activity.trim(id, log_start) {
                tracing::debug!(queue = %name, %error, "cannot drop deleted messages; will retry");
            }
        }
        if self.node.metrics().queues.series.get(name) != Some(*counted) {
            let trimmed = partitions.iter().filter(|id| self.catalog.deletes_on_ack(id.topic));
            self.calls.notify(trimmed.map(|id| (*id, None)));
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::coordinator::{machine::StateMachine, test_support::NOW};
    use tidemill_queue::Message;

    use super::*;
    use crate::{
        coordinator::test_support::SteppedQueue,
        machines::{machine::queue_time, reports::Report},
    };

    #[tokio::test(start_paused = true)]
    async fn a_queue_with_messages_is_visited_only_at_its_deadlines() {
        let SteppedQueue { hosted, mut machine, .. } = SteppedQueue::open();
        let delayed = |offset, delay_ms| Message { offset, delay_ms: Some(delay_ms), ..Message::default() };
        let messages = [Message::default(), delayed(1, 30_000), delayed(2, 3_600_000)];
        let partition = machine.store.partition_mut(hosted.name(), hosted.partition()).unwrap();
        partition.index(&messages, NOW.wall_ms, 3, &hosted.options(), queue_time(NOW));
        let mut tick = |ms: u64, jump_ms: i64| {
            let wall_ms = NOW.wall_ms + ms.cast_signed() + jump_ms;
            let changes = machine
                .tick(tidemill_group::Now { mono: Duration::from_millis(ms), wall_ms, jump: None }, false);
            (
                !changes.touched.is_empty(),
                machine.is_idle(),
                machine.store.queue(hosted.name()).unwrap().available(),
            )
        };
        let visits: Vec<u64> = (0..60_000).step_by(100).filter(|ms| tick(*ms, 0).0).collect();
        assert_eq!(visits, [0, 100, 30_000]);
        assert_eq!(tick(60_000, 0), (false, true, 2));
        assert_eq!(
            tick(61_000, 3_538_500),
            (true, false, 2),
            "the wall clock jumps to just before the deadline"
        );
        assert_eq!(tick(61_500, 3_538_500), (true, true, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_queue_that_was_reported_is_inspected() {
        let SteppedQueue { coordinator, hosted, .. } = SteppedQueue::open();
        let mut inspector = Inspector::new(coordinator.clone());
        let mut rounds_with_work = async |rounds: usize| {
            let mut count = 0;
            for _ in 0..rounds {
                count += usize::from(inspector.find_due());
                inspector.inspect().await.unwrap();
                tokio::time::advance(Duration::from_secs(2)).await;
            }
            count
        };
        assert_eq!(rounds_with_work(1).await, 1);
        assert_eq!(rounds_with_work(30).await, 0);
        coordinator.machines.reports().add(hosted.name(), Report::Changed);
        assert_eq!(rounds_with_work(30).await, 1);
    }
}
