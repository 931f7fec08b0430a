//! The messages of a temporary queue, and the memory that they take.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use tidemill_broker_base::{
    api,
    full::Full,
    memory::{Charge, Holder, Pools},
};
use tidemill_queue::PartitionQueue;
use tidemill_record::{Header, Record};

use crate::records;

/// The memory of a queue without messages, besides its name and settings.
const QUEUE_BYTES: usize = 3 << 10;
/// The memory of a message in the queue's map and index.
const MESSAGE_BYTES: usize = 112;
/// A queue counts as unread once it has refused messages for this long, and none has left.
const UNREAD_AFTER: Duration = Duration::from_secs(10);

fn size(record: &Record) -> usize {
    MESSAGE_BYTES + records::size(record)
}

/// Copies the bytes, because they may be slices of a much larger buffer.
pub(crate) fn copy(record: api::Record, now_ms: i64) -> Record {
    let copy = |bytes: Option<Bytes>| bytes.as_deref().map(Bytes::copy_from_slice);
    let header = |header: api::Header| Header { key: Bytes::from(header.key), value: copy(header.value) };
    Record {
        offset_delta: 0,
        timestamp: if record.timestamp_ms == 0 { now_ms } else { record.timestamp_ms },
        headers: record.headers.into_iter().map(header).collect(),
        key: copy(record.key),
        value: copy(record.value),
    }
}

pub(crate) struct Messages {
    records: BTreeMap<u64, Record>,
    /// The offset of the next message.
    end: u64,
    /// When it first refused a message since the last one left.
    full_since: Option<Duration>,
    /// The memory of the records.
    charge: Charge,
    /// The memory of the queue. `None` once it has ended.
    definition: Option<Charge>,
}

impl Messages {
    /// For a queue whose name and settings take `definition_bytes`. `None` if there is no room for it, or the connection that
    /// declares it has too many. Messages have their own pool, so that unread ones cannot stop declarations.
    pub(crate) fn new(pools: &Pools, declarer: Option<&Holder>, definition_bytes: usize) -> Option<Self> {
        // The queue, its record in the mirror, and its options each have a copy.
        let definition =
            Some(pools.temporary_queues.try_charge(declarer, QUEUE_BYTES + 3 * definition_bytes)?);
        let charge = pools.temporary_messages.empty(Some(&Holder::default()));
        Some(Self { records: BTreeMap::new(), end: 0, full_since: None, charge, definition })
    }

    pub(crate) fn get(&self, offset: u64) -> Option<Record> {
        self.records.get(&offset).cloned()
    }

    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// Whether the queue has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.definition.is_none()
    }

    /// Frees all memory, even if requests still refer to the queue.
    pub(crate) fn close(&mut self) {
        (self.records, self.charge, self.definition) = (BTreeMap::new(), Charge::default(), None);
    }

    /// Adds messages from [`Self::end`] on, or none if they exceed the queue's fair part of the memory. An empty queue takes a
    /// single message of any size that the pool has room for.
    pub(crate) fn push(&mut self, records: Vec<Record>, now: Duration) -> Result<(), Full> {
        let bytes = self.charge.bytes() + records.iter().map(size).sum::<usize>();
        let resize = if records.len() == 1 { Charge::try_resize } else { Charge::try_resize_spare };
        if self.is_closed() || !resize(&mut self.charge, bytes) {
            let is_unread = now >= self.full_since.get_or_insert(now).saturating_add(UNREAD_AFTER);
            return Err(if is_unread { Full::Unread } else { Full::Memory });
        }
        for record in records {
            self.records.insert(self.end, record);
            self.end += 1;
        }
        Ok(())
    }

    /// Frees the messages that have left `partition`. It looks at `likely` first, and then at the oldest ones.
    pub(crate) fn free(&mut self, partition: &PartitionQueue, likely: &[u64]) {
        for offset in likely.iter().filter(|offset| !partition.contains(**offset)) {
            self.remove(*offset);
        }
        let counts = partition.counts();
        let live = counts.available + counts.in_flight + counts.delayed + counts.moving;
        let surplus = self.records.len().saturating_sub(usize::try_from(live).unwrap_or(usize::MAX));
        let gone = self.records.keys().filter(|offset| !partition.contains(**offset)).take(surplus);
        for offset in gone.copied().collect::<Vec<_>>() {
            self.remove(offset);
        }
    }

    fn remove(&mut self, offset: u64) {
        if let Some(record) = self.records.remove(&offset) {
            self.full_since = None;
            self.charge.set(self.charge.bytes() - size(&record));
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::{config::BrokerConfig, memory::Memory};
    use tidemill_queue::{Message, Now, Options, Store};
    use tidemill_types::{GroupName, PartitionId, TopicId};

    use super::*;

    /// A record that takes `bytes` of the pool.
    fn record(bytes: usize) -> Record {
        let with = |len| copy(api::Record { value: Some(vec![0; len].into()), ..api::Record::default() }, 1);
        with(bytes + 1 - size(&with(1)))
    }

    fn memory(memory_bytes: u64) -> Memory {
        Memory::new(&BrokerConfig { memory_bytes, ..BrokerConfig::default() })
    }

    fn used(memory: &Memory) -> u64 {
        memory.pools().temporary_queues.used() + memory.pools().temporary_messages.used()
    }

    /// A new queue with as many messages as it takes.
    fn full(memory: &Memory, bytes: usize) -> Messages {
        let (mut messages, record) =
            (Messages::new(memory.pools(), Some(&Holder::default()), 0).unwrap(), record(bytes));
        while messages.push(vec![record.clone()], Duration::ZERO).is_ok() {}
        messages
    }

    #[test]
    fn a_queue_takes_a_quarter_of_the_budget() {
        assert!(full(&memory(256 << 20), 11 << 10).end() > 6_000);
    }

    #[test]
    fn unread_queues_leave_room_for_declarations_and_replies() {
        let memory = memory(64 << 20);
        let mut unread: Vec<Messages> = (0..64).map(|_| full(&memory, 10 << 10)).collect();
        let replies: Vec<Messages> = (0..20).map(|_| full(&memory, 1 << 10)).collect();
        assert!(replies.iter().all(|queue| queue.end() >= 10));
        unread[0].close();
        assert!(unread[0].push(vec![record(1 << 10)], Duration::ZERO).is_err());
        drop((unread, replies));
        assert_eq!(used(&memory), 0);
    }

    #[test]
    fn a_connection_that_leaks_queues_leaves_room_for_others() {
        let (memory, greedy) = (memory(64 << 20), Holder::default());
        let _leaked: Vec<Messages> =
            std::iter::from_fn(|| Messages::new(memory.pools(), Some(&greedy), 0)).collect();
        assert!(Messages::new(memory.pools(), Some(&Holder::default()), 0).is_some());
    }

    #[test]
    fn a_full_queue_counts_as_unread_until_a_message_leaves() {
        let mut messages = full(&memory(64 << 20), 10 << 10);
        let offer = |messages: &mut Messages, now| messages.push(vec![record(1 << 20)], now);
        assert_eq!(offer(&mut messages, UNREAD_AFTER / 2), Err(Full::Memory));
        assert_eq!(offer(&mut messages, UNREAD_AFTER), Err(Full::Unread));
        messages.remove(0);
        assert_eq!(offer(&mut messages, UNREAD_AFTER), Err(Full::Memory));
    }

    #[test]
    fn messages_are_freed_however_they_leave() {
        let (name, id) = (GroupName::new("q").unwrap(), PartitionId { topic: TopicId(1), index: 0 });
        let (memory, mut store, now) = (memory(64 << 20), Store::default(), Now::default());
        let mut messages = Messages::new(memory.pools(), None, 0).unwrap();
        store.open(&name, id, false, (0, 0), now);
        let partition = store.partition_mut(&name, id).unwrap();
        let indexed: Vec<Message> = (0..4).map(|offset| Message { offset, ..Message::default() }).collect();
        assert!(indexed.iter().all(|_| messages.push(vec![record(1_000)], Duration::ZERO).is_ok()));
        partition.index(&indexed, 0, 4, &Options::default(), now);

        partition.discard(&[2], now);
        partition.purge(1, now, Options::default().permit(tidemill_types::gate::Cause::Request).unwrap());
        messages.free(partition, &[2, 3]);
        assert_eq!([0, 1, 2, 3].map(|offset| messages.get(offset).is_some()), [false, true, false, true]);
        assert_eq!(used(&memory), QUEUE_BYTES as u64 + 2_000);
    }
}
