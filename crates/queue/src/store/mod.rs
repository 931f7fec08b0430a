//! All queues of one coordinator.

mod records;

use std::collections::{BTreeMap, BTreeSet};

use tidemill_types::{GroupName, PartitionId, TopicId};

use self::records::pack;
use crate::{
    Event, Now, PartitionQueue, Queue, Record, Rules,
    event::{Cause, Change, Header},
};

/// Stands for the partitions that a queue no longer reads. It has their counts, those of refused messages, and no messages.
/// No topic has its ID.
pub const RETIRED: PartitionId = PartitionId { topic: TopicId(0), index: 0 };

/// Stands for a queue's consumers in a [`Record`]. No topic has its ID.
pub const CONSUMERS: PartitionId = PartitionId { topic: TopicId(0), index: 1 };

/// The queues that a sweep visits: those that may have changed during or after the last one.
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
        self.busy.add(name);
        records
    }

    /// Whether the state under this name is that of a queue with another [ID](crate::Options::id).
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

    /// Makes the next sweep visit a queue, whose [timer](Queue::next_visit) has ended.
    pub fn wake(&mut self, name: &GroupName) {
        self.busy.add(name);
    }

    /// Makes the next sweep visit every queue.
    pub fn wake_all(&mut self) {
        self.busy.0.extend(self.queues.keys().cloned());
    }

    /// Runs `visit` on every queue that was used or woken since the last sweep, and takes all events that are not stored yet.
    /// A queue that had some is visited again, because one visit does only a limited amount of work.
    pub fn sweep(&mut self, mut visit: impl FnMut(&GroupName, &mut Queue)) -> Vec<Record> {
        let mut records = Vec::new();
        self.busy.0.retain(|name| {
            let Some(queue) = self.queues.get_mut(name) else { return false };
            visit(name, queue);
            let before = records.len();
            queue.drain(name, &mut records);
            records.len() > before
        });
        records
    }
}
