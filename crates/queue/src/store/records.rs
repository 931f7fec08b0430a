//! The stored form of the queues: their events and snapshots as records, and the replay of those.

use std::{collections::BTreeMap, ops::Bound, time::Duration};

use tidemill_types::{GroupName, PartitionId};

use super::{CONSUMERS, RETIRED, Store};
use crate::{
    Event, Now, PartitionQueue, Queue, Record,
    event::{Change, Part},
};

/// A record takes no further event once it has this many bytes.
const RECORD_BYTES: usize = 512 << 10;

impl Queue {
    fn snapshot_size(&self) -> u64 {
        self.partitions.values().map(|p| p.snapshot_size()).sum::<u64>() + self.consumers.snapshot_size()
    }

    /// Takes the events that are not stored yet. Those of the consumers come first, so that every stored lease has a holder.
    pub(super) fn drain(&mut self, name: &GroupName, records: &mut Vec<Record>) {
        pack(name, CONSUMERS, self.consumers.take_journal(), records);
        for (id, partition) in &mut self.partitions {
            pack(name, *id, partition.take_journal(), records);
        }
    }
}

impl Store {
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

    /// Makes the state under `name` that of the queue with this ID, which the metadata has at `revision`. Returns the records that
    /// store this, or `None` if there is no such state, or if only one of the two is FIFO.
    pub fn rebind(
        &mut self,
        name: &GroupName,
        queue_id: u64,
        fifo: bool,
        revision: u64,
    ) -> Option<Vec<Record>> {
        let queue = self.queues.get_mut(name)?;
        if queue.partitions.iter().any(|(id, partition)| *id != RETIRED && partition.is_fifo() != fifo) {
            return None;
        }
        let mut records = Vec::new();
        queue.drain(name, &mut records);
        for (id, partition) in &mut queue.partitions {
            partition.rebind(queue_id, revision);
            pack(name, *id, partition.snapshot(), &mut records);
        }
        self.busy.add(name);
        Some(records)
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

pub(super) fn pack(name: &GroupName, partition: PartitionId, events: Vec<Event>, records: &mut Vec<Record>) {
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
