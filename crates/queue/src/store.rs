//! All queues of one coordinator.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    time::Duration,
};

use tidemill_types::{GroupName, PartitionId, TopicId};

use crate::{
    Event, Grant, GrantRequest, Now, Options, PartitionQueue, Record, Rules,
    consumers::Consumers,
    event::{Cause, Change, Header, Part},
};

/// A record takes no further event once it has this many bytes.
const RECORD_BYTES: usize = 512 << 10;

/// Stands for the partitions that a queue no longer reads. It has their counts, those of refused messages, and no messages.
/// No topic has its ID.
pub const RETIRED: PartitionId = PartitionId { topic: TopicId(0), index: 0 };

/// Stands for a queue's consumers in a [`Record`]. No topic has its ID.
pub const CONSUMERS: PartitionId = PartitionId { topic: TopicId(0), index: 1 };

/// The state of one queue.
#[derive(Clone, Debug, Default)]
#[cfg_attr(feature = "test-util", derive(Hash))]
pub struct Queue {
    /// The partitions that it has opened. They are boxed because most queues have one, and a map allocates room for eleven.
    pub partitions: BTreeMap<PartitionId, Box<PartitionQueue>>,
    /// The partition that was served last.
    served: Option<PartitionId>,
    pub(crate) consumers: Consumers,
}

impl Queue {
    /// Applies the passing of time to every partition.
    pub fn advance(&mut self, options: &Options, now: Now) {
        self.partitions.values_mut().for_each(|p| p.advance(options, now));
    }

    /// Stops or continues new leases, and returns whether that is a change. It is not stored, so call it again after a replay
    /// and after opening a partition.
    pub fn set_paused(&mut self, paused: bool) -> bool {
        let mut is_changed = false;
        for partition in self.partitions.values_mut() {
            is_changed |= std::mem::replace(&mut partition.paused, paused) != paused;
        }
        is_changed
    }

    /// Whether the passing of time cannot change it, so that [`Store::sweep`] may skip it.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.partitions.values().all(|p| p.is_empty()) && !self.consumers.has_timer()
    }

    /// Whether [`Self::receive`] has something to do.
    #[must_use]
    pub fn is_ready(&self, options: &Options) -> bool {
        self.partitions.values().any(|p| p.next_priority(options).is_some())
    }

    /// Leases messages, highest priority first, from each partition in turn. A repeated attempt gets its earlier leases. A
    /// message that keeps failing is leased alone.
    pub fn receive(
        &mut self,
        request: GrantRequest,
        options: &Options,
        now: Now,
    ) -> Vec<(PartitionId, Grant)> {
        self.advance(options, now);
        self.note_receive(options, now);
        self.end_waiting_receive(request.max);
        let mut grants = Vec::new();
        for (id, partition) in &mut self.partitions {
            grants.extend(partition.repeat(request, now).into_iter().map(|grant| (*id, grant)));
        }
        if !grants.is_empty() {
            return grants;
        }
        while grants.len() < request.max {
            let served = self.served;
            let Some((id, partition)) = self.next_partition(options) else { break };
            let alone = partition.next_goes_alone(options);
            if alone && !grants.is_empty() {
                // The partition keeps its turn, so the next request begins with this message.
                self.served = served;
                break;
            }
            let rest = GrantRequest { max: request.max - grants.len(), ..request };
            grants.extend(partition.grant(rest, options, now).into_iter().map(|grant| (id, grant)));
            if alone && !grants.is_empty() {
                break;
            }
        }
        grants
    }

    fn snapshot_size(&self) -> u64 {
        self.partitions.values().map(|p| p.snapshot_size()).sum::<u64>() + self.consumers.snapshot_size()
    }

    /// Takes the events that are not stored yet. Those of the consumers come first, so that every stored lease has a holder.
    fn drain(&mut self, name: &GroupName, records: &mut Vec<Record>) {
        pack(name, CONSUMERS, self.consumers.take_journal(), records);
        for (id, partition) in &mut self.partitions {
            pack(name, *id, partition.take_journal(), records);
        }
    }

    pub(crate) fn next_partition(&mut self, options: &Options) -> Option<(PartitionId, &mut PartitionQueue)> {
        let served = self.served;
        let ready =
            self.partitions.iter_mut().filter_map(|(id, p)| Some((p.next_priority(options)?, *id, p)));
        let (_, id, partition) =
            ready.min_by_key(|(priority, id, _)| (std::cmp::Reverse(*priority), Some(*id) <= served, *id))?;
        self.served = Some(id);
        Some((id, partition.as_mut()))
    }
}

/// The queues that a sweep visits: those that were not idle at the last one, or may have changed since.
#[derive(Clone, Debug, Default)]
struct Busy(BTreeSet<GroupName>);

impl Busy {
    fn add(&mut self, name: &GroupName) {
        if !self.0.contains(name) {
            self.0.insert(name.clone());
        }
    }
}

/// It only saves work, so it does not distinguish states.
#[cfg(feature = "test-util")]
impl std::hash::Hash for Busy {
    fn hash<H: std::hash::Hasher>(&self, _: &mut H) {}
}

/// The queues whose state is stored in one partition of the state topic.
#[derive(Clone, Debug, Default)]
#[cfg_attr(feature = "test-util", derive(Hash))]
pub struct Store {
    rules: Rules,
    queues: BTreeMap<GroupName, Queue>,
    busy: Busy,
    /// The snapshot that is being replayed. Its records are consecutive in the log.
    restoring: Option<PartitionQueue>,
}

impl Store {
    /// An empty store.
    #[must_use]
    pub fn new(rules: Rules) -> Self {
        Self { rules, ..Self::default() }
    }

    /// Applies a stored record. Events of an unknown partition are ignored, because its snapshot follows them.
    pub fn replay(&mut self, record: Record) {
        let Record { queue: name, partition: id, events } = record;
        self.busy.add(&name);
        for Event(change) in events {
            let complete = match change {
                Change::Opened(header) => Some(PartitionQueue::new(header, self.rules)),
                Change::Snapshot(part) => self.restore(part),
                Change::Closed => {
                    self.close(&name, id);
                    None
                }
                Change::Consumers(change) => {
                    if let Some(queue) = self.queues.get_mut(&name) {
                        queue.consumers.apply(&change);
                    }
                    None
                }
                change => {
                    if let Some(partition) = self.partition_mut(&name, id) {
                        partition.apply(&change, Duration::ZERO);
                    }
                    None
                }
            };
            if let Some(partition) = complete {
                self.queues.entry(name.clone()).or_default().partitions.insert(id, Box::new(partition));
            }
        }
    }

    fn restore(&mut self, part: Part) -> Option<PartitionQueue> {
        if let Part::Begin(header) = &part {
            self.restoring = Some(PartitionQueue::new(header.clone(), self.rules));
        }
        let is_last = part == Part::End;
        self.restoring.as_mut()?.restore(part);
        self.restoring.take_if(|_| is_last)
    }

    /// Ends the replay, and gives every lease its full duration.
    pub fn start(&mut self, now: Now) {
        self.restoring = None;
        self.queues.values_mut().flat_map(|q| q.partitions.values_mut()).for_each(|p| p.start(now));
        self.queues.values_mut().for_each(|queue| queue.resume_consumers(now));
    }

    /// Opens a partition at offset `start`, unless it is open. The metadata at `revision` lists it for the queue.
    pub fn open(
        &mut self,
        name: &GroupName,
        id: PartitionId,
        fifo: bool,
        (start, revision): (u64, u64),
        now: Now,
    ) {
        // Receipts of an earlier queue with the same name must not match.
        let next_token = now.wall_ms.max(0).unsigned_abs() << 10;
        let header = Header { fifo, revision, cursor: start, next_token, ..Header::default() };
        self.busy.add(name);
        let partitions = &mut self.queues.entry(name.clone()).or_default().partitions;
        partitions.entry(id).or_insert_with(|| Box::new(PartitionQueue::open(header, self.rules)));
    }

    /// Takes over the snapshots of another cluster, each record with the end of its restored partition. Partitions that are open
    /// keep their state. Returns the records that store the others.
    pub fn adopt(&mut self, saved: Vec<(Record, u64)>, now: Now) -> Vec<Record> {
        let (mut source, mut ends, mut records) = (Self::new(self.rules), BTreeMap::new(), Vec::new());
        for (record, end) in saved {
            ends.insert(record.partition, end);
            source.replay(record);
        }
        for (name, queue) in source.queues {
            for (id, partition) in queue.partitions {
                if self.partition(&name, id).is_some() {
                    continue;
                }
                let mut partition = partition.restored(ends.get(&id).copied().unwrap_or(u64::MAX));
                partition.start(now);
                pack(&name, id, partition.snapshot(), &mut records);
                self.busy.add(&name);
                self.queues.entry(name.clone()).or_default().partitions.insert(id, Box::new(partition));
            }
        }
        records
    }

    /// Forgets a partition, and returns the record that stores this.
    pub fn close(&mut self, name: &GroupName, id: PartitionId) -> Option<Record> {
        let partitions = &mut self.queues.get_mut(name)?.partitions;
        partitions.remove(&id)?;
        if partitions.is_empty() {
            self.queues.remove(name);
        }
        Some(Record { queue: name.clone(), partition: id, events: vec![Event(Change::Closed)] })
    }

    /// [`Self::close`] for a queue that continues. If the partition stores its tally, its counts go to [`RETIRED`], and its
    /// messages count as `deleted` or else as purged.
    pub fn retire(&mut self, name: &GroupName, id: PartitionId, deleted: bool) -> Vec<Record> {
        let mut sum = match self.partition(name, RETIRED) {
            Some(sum) => sum.clone(),
            None => PartitionQueue::new(Header::default(), self.rules),
        };
        let Some(closed) =
            self.partition(name, id).filter(|p| p.stores_tally() && p.counts().tally.accepted > 0)
        else {
            return self.close(name, id).into_iter().collect();
        };
        sum.absorb(closed, if deleted { Cause::Deleted } else { Cause::Purged });
        let mut records: Vec<Record> = self.close(name, id).into_iter().collect();
        pack(name, RETIRED, sum.snapshot(), &mut records);
        self.queues.entry(name.clone()).or_default().partitions.insert(RETIRED, Box::new(sum));
        records
    }

    /// Counts messages as accepted and dropped that the queue had no room for, and whose senders were not told. They belong to
    /// no partition, so they go to [`RETIRED`]. Returns the records that store this.
    pub fn count_refused(&mut self, name: &GroupName, messages: u64) -> Vec<Record> {
        let mut records = Vec::new();
        let Some(partitions) = self.queues.get_mut(name).map(|queue| &mut queue.partitions) else {
            return records;
        };
        let Some(open) = partitions.values().next_back().filter(|p| p.stores_tally()) else { return records };
        let mut sum = match partitions.get(&RETIRED) {
            Some(sum) => sum.clone(),
            None => Box::new(PartitionQueue::new(Header::default(), self.rules)),
        };
        sum.count_refused(open, messages);
        pack(name, RETIRED, sum.snapshot(), &mut records);
        partitions.insert(RETIRED, sum);
        records
    }

    /// Whether the state under this name is that of a queue with another [ID](Options::id).
    #[must_use]
    pub fn belongs_to_another(&self, name: &GroupName, queue_id: u64) -> bool {
        let first = self.queues.get(name).and_then(|queue| queue.partitions.values().next());
        first.is_some_and(|partition| partition.queue_id() != queue_id)
    }

    /// A queue that has an open partition.
    #[must_use]
    pub fn queue(&self, name: &GroupName) -> Option<&Queue> {
        self.queues.get(name)
    }

    /// The same, to run operations on. Store [`Self::drain`] before responding.
    pub fn queue_mut(&mut self, name: &GroupName) -> Option<&mut Queue> {
        let queue = self.queues.get_mut(name)?;
        self.busy.add(name);
        Some(queue)
    }

    /// One open partition.
    #[must_use]
    pub fn partition(&self, name: &GroupName, id: PartitionId) -> Option<&PartitionQueue> {
        self.queues.get(name)?.partitions.get(&id).map(Box::as_ref)
    }

    /// The same, to run operations on.
    pub fn partition_mut(&mut self, name: &GroupName, id: PartitionId) -> Option<&mut PartitionQueue> {
        self.queue_mut(name)?.partitions.get_mut(&id).map(Box::as_mut)
    }

    /// All queues in order of name.
    pub fn queues(&self) -> impl Iterator<Item = (&GroupName, &Queue)> {
        self.queues.iter()
    }

    /// Takes the events of a queue that are not stored yet.
    pub fn drain(&mut self, name: &GroupName) -> Vec<Record> {
        let mut records = Vec::new();
        if let Some(queue) = self.queues.get_mut(name) {
            queue.drain(name, &mut records);
        }
        records
    }

    /// Whether the next sweep has no queue to visit.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.busy.0.is_empty()
    }

    /// Makes the next sweep visit every queue.
    pub fn wake_all(&mut self) {
        self.busy.0.extend(self.queues.keys().cloned());
    }

    /// Runs `visit` on every queue that is not [idle](Queue::is_idle) or was used since the last sweep, and takes all events
    /// that are not stored yet.
    pub fn sweep(&mut self, mut visit: impl FnMut(&GroupName, &mut Queue)) -> Vec<Record> {
        let mut records = Vec::new();
        self.busy.0.retain(|name| {
            let Some(queue) = self.queues.get_mut(name) else { return false };
            visit(name, queue);
            queue.drain(name, &mut records);
            !queue.is_idle()
        });
        records
    }

    /// The approximate size of a snapshot in bytes.
    #[must_use]
    pub fn snapshot_size(&self) -> u64 {
        self.queues.values().map(Queue::snapshot_size).sum()
    }

    /// Snapshots of the queues after `after`, whole ones of about `max_bytes` together, and the last of them unless no
    /// other follows. All earlier events must have been taken.
    #[must_use]
    pub fn snapshot(&self, after: Option<&GroupName>, max_bytes: usize) -> (Vec<Record>, Option<GroupName>) {
        let (records, next) = self.snapshot_records(after, max_bytes);
        (records.collect(), next)
    }

    /// [`Self::snapshot`], with each record created when it is needed. Store all of them before any other record.
    #[must_use]
    pub fn snapshot_records(
        &self,
        after: Option<&GroupName>,
        max_bytes: usize,
    ) -> (Box<dyn Iterator<Item = Record> + Send + '_>, Option<GroupName>) {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut queues = self.queues.range::<GroupName, _>((from, Bound::Unbounded)).peekable();
        let (mut included, mut bytes, mut next) = (Vec::new(), 0, None);
        while let Some((name, queue)) = queues.next() {
            bytes += queue.snapshot_size();
            included.push((name, queue));
            if bytes >= max_bytes as u64 && queues.peek().is_some() {
                next = Some(name.clone());
                break;
            }
        }
        let records = included.into_iter().flat_map(|(name, queue)| {
            let partitions = queue.partitions.iter().flat_map(move |(id, partition)| {
                let mut events = partition.snapshot_events();
                std::iter::from_fn(move || next_record(name, *id, &mut events))
            });
            // Last, because a replay ignores the consumers of a queue without partitions.
            partitions.chain(next_record(name, CONSUMERS, &mut queue.consumers.snapshot().into_iter()))
        });
        (Box::new(records), next)
    }
}

/// Takes the events of a snapshot that fit one record.
fn next_record(
    name: &GroupName,
    partition: PartitionId,
    rest: &mut impl Iterator<Item = Event>,
) -> Option<Record> {
    let (mut events, mut bytes) = (Vec::new(), 0);
    while bytes < RECORD_BYTES
        && let Some(event) = rest.next()
    {
        bytes += event.size();
        events.push(event);
    }
    (!events.is_empty()).then(|| Record { queue: name.clone(), partition, events })
}

fn pack(name: &GroupName, partition: PartitionId, events: Vec<Event>, records: &mut Vec<Record>) {
    let (mut bytes, mut after_release) = (RECORD_BYTES, false);
    for event in events {
        // A lease that is replaced must not be lost if the log ends after this record.
        let replaces_lease = after_release && matches!(event.0, Change::Extended { .. });
        after_release = matches!(event.0, Change::Released { .. });
        if bytes >= RECORD_BYTES && !replaces_lease {
            records.push(Record { queue: name.clone(), partition, events: Vec::new() });
            bytes = 0;
        }
        bytes += event.size();
        if let Some(record) = records.last_mut() {
            record.events.push(event);
        }
    }
}
