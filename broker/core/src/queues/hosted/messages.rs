//! The messages of a temporary queue, and the memory that they take.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidemill_queue::PartitionQueue;
use tidemill_record::{Header, Record};

use crate::{
    api,
    memory::{Pool, Share},
    queues::records,
};

/// The memory of a queue without messages, besides its name and settings.
const QUEUE_BYTES: u64 = 3 << 10;
/// The memory of a message in the queue's map and index.
const MESSAGE_BYTES: u64 = 112;
/// A queue that holds this fraction of the pool takes no further message.
const QUEUE_DIVISOR: u64 = 4;
/// The last quarter of the pool is for queues that hold at most this fraction of it. A few queues that nobody reads then do
/// not stop the others.
const SMALL_QUEUE_DIVISOR: u64 = 64;

fn size(record: &Record) -> u64 {
    MESSAGE_BYTES + records::size(record) as u64
}

/// Copies the bytes, because they may be slices of a much larger buffer.
pub(in crate::queues) fn copy(record: api::Record, now_ms: i64) -> Record {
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

pub(in crate::queues) struct Messages {
    records: BTreeMap<u64, Record>,
    /// The offset of the next message.
    end: u64,
    /// The memory of the queue and its records.
    bytes: u64,
    pool: Pool,
    /// `None` once the queue has ended.
    share: Option<Share>,
}

impl Messages {
    /// For a queue whose name and settings take `definition_bytes`. `None` if the pool has no room for it.
    pub(in crate::queues) fn new(pool: &Pool, definition_bytes: usize) -> Option<Self> {
        // The queue, its record in the mirror, and its options each have a copy.
        let bytes = QUEUE_BYTES + 3 * definition_bytes as u64;
        if bytes > pool.room() {
            return None;
        }
        let mut share = Share::new(pool.clone());
        share.set(bytes);
        Some(Self { records: BTreeMap::new(), end: 0, bytes, pool: pool.clone(), share: Some(share) })
    }

    pub(in crate::queues) fn get(&self, offset: u64) -> Option<Record> {
        self.records.get(&offset).cloned()
    }

    pub(in crate::queues) fn end(&self) -> u64 {
        self.end
    }

    /// Whether the queue has ended.
    pub(in crate::queues) fn is_closed(&self) -> bool {
        self.share.is_none()
    }

    /// Frees all memory, even if requests still refer to the queue.
    pub(in crate::queues) fn close(&mut self) {
        (self.records, self.share) = (BTreeMap::new(), None);
    }

    /// Adds a message at [`Self::end`], unless there is no room for it.
    pub(in crate::queues) fn push(&mut self, record: Record) -> bool {
        let (size, capacity, used) = (size(&record), self.pool.used() + self.pool.room(), self.pool.used());
        let is_small = self.bytes + size <= capacity / SMALL_QUEUE_DIVISOR;
        let limit = if is_small { capacity } else { capacity - capacity / 4 };
        if self.is_closed() || self.bytes >= capacity / QUEUE_DIVISOR || used + size > limit {
            return false;
        }
        self.records.insert(self.end, record);
        self.end += 1;
        self.resize(self.bytes + size);
        true
    }

    /// Frees the messages that have left `partition`. It looks at `likely` first, and then at the oldest ones.
    pub(in crate::queues) fn free(&mut self, partition: &PartitionQueue, likely: &[u64]) {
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
            self.resize(self.bytes - size(&record));
        }
    }

    fn resize(&mut self, bytes: u64) {
        self.bytes = bytes;
        if let Some(share) = &mut self.share {
            share.set(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_queue::{Message, Now, Options, Store};
    use tidemill_types::{GroupName, PartitionId, TopicId};

    use super::*;

    /// A record that takes `bytes` of the pool.
    fn record(bytes: usize) -> Record {
        let value = Some(Bytes::from(vec![0; bytes - 304]));
        copy(api::Record { value, ..api::Record::default() }, 1)
    }

    fn fill(messages: &mut Messages, bytes: usize) -> u64 {
        while messages.push(record(bytes)) {}
        messages.end()
    }

    #[test]
    fn full_queues_leave_room_for_small_ones() {
        let pool = Pool::fixed(1 << 20);
        let mut queues: Vec<Messages> = (0..5).map(|_| Messages::new(&pool, 0).unwrap()).collect();
        let held: Vec<u64> = queues[..4].iter_mut().map(|queue| fill(queue, 32 << 10)).collect();
        assert_eq!(held, [8, 8, 7, 0]);
        assert_eq!(fill(&mut queues[4], 1 << 10), 17);
        assert_eq!(fill(&mut queues[3], 1 << 10), 13, "only its part of the last quarter");
        queues[0].close();
        assert!(!queues[0].push(record(1 << 10)));
        drop(queues);
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn messages_are_freed_however_they_leave() {
        let (name, id) = (GroupName::new("q").unwrap(), PartitionId { topic: TopicId(1), index: 0 });
        let (pool, mut store, now) = (Pool::fixed(1 << 20), Store::default(), Now::default());
        let mut messages = Messages::new(&pool, 0).unwrap();
        store.open(&name, id, false, (0, 0), now);
        let partition = store.partition_mut(&name, id).unwrap();
        let indexed: Vec<Message> = (0..4).map(|offset| Message { offset, ..Message::default() }).collect();
        assert!(indexed.iter().all(|_| messages.push(record(1_000))));
        partition.index(&indexed, 0, 4, &Options::default(), now);

        partition.discard(&[2], now);
        partition.purge(1, now);
        messages.free(partition, &[2, 3]);
        assert_eq!([0, 1, 2, 3].map(|offset| messages.get(offset).is_some()), [false, true, false, true]);
        assert_eq!(pool.used(), QUEUE_BYTES + 2_000);
    }
}
