//! The records that were read last, kept for their delivery.
//!
//! Each partition that is being read gets an equal part. Reads shrink to that part, and only an excerpt of a larger batch is
//! kept, so that partitions do not evict each other's records before they are delivered.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_broker_base::memory::Pool;
use tidemill_record::{Header, Record};
use tidemill_types::PartitionId;

use super::chunk::Chunk;
use crate::records::size;

/// The memory of an entry besides its records.
const ENTRY_BYTES: usize = 384;
/// A partition counts as being read while it has this many bytes in the cache.
const ACTIVE_BYTES: usize = 32 << 10;
/// Even one partition can be read in several places, for several queues or priorities.
const MIN_PARTS: usize = 4;
/// The range of bytes that are read for a message that is not cached.
const MIN_READ_BYTES: u32 = 16 << 10;
const MAX_READ_BYTES: u32 = 256 << 10;
/// A message continues an entry if it is at most this many offsets after it.
const NEARBY: u64 = 64;

#[derive(Clone)]
enum Entry {
    Whole(Arc<Chunk>),
    /// Copies of consecutive records of a chunk.
    Excerpt(Arc<[(u64, Record)]>),
}

impl Entry {
    fn get(&self, offset: u64) -> Option<Record> {
        match self {
            Self::Whole(chunk) => chunk.get(offset),
            Self::Excerpt(records) => {
                records.binary_search_by_key(&offset, |(at, _)| *at).ok().map(|i| records[i].1.clone())
            }
        }
    }
}

pub(super) struct BodyCache {
    capacity: usize,
    pool: Pool,
    state: Mutex<Cached>,
}

#[derive(Default)]
struct Cached {
    /// By partition and end offset.
    entries: BTreeMap<(PartitionId, u64), Entry>,
    /// The keys with their sizes, oldest first.
    order: VecDeque<((PartitionId, u64), usize)>,
    bytes: usize,
    bytes_of: BTreeMap<PartitionId, usize>,
    /// The partitions that have [`ACTIVE_BYTES`].
    active: usize,
}

impl Cached {
    fn account(&mut self, id: PartitionId, added: usize, freed: usize) {
        let before = self.bytes_of.remove(&id).unwrap_or(0);
        let after = before + added - freed;
        if after > 0 {
            self.bytes_of.insert(id, after);
        }
        self.active = self.active + usize::from(after >= ACTIVE_BYTES) - usize::from(before >= ACTIVE_BYTES);
        self.bytes = self.bytes + added - freed;
    }

    /// The bytes for one partition. Half of the cache is left for entries that are used up, and for further partitions.
    fn part(&self, capacity: usize) -> usize {
        capacity / (2 * self.active).max(MIN_PARTS)
    }
}

/// A record that shares no buffer with its batch.
fn detached(record: &Record) -> Record {
    let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    let header = |h: &Header| Header { key: copy(&h.key), value: h.value.as_ref().map(copy) };
    Record {
        offset_delta: record.offset_delta,
        timestamp: record.timestamp,
        key: record.key.as_ref().map(copy),
        value: record.value.as_ref().map(copy),
        headers: record.headers.iter().map(header).collect(),
    }
}

/// The records from `from` on that fit `max_bytes`, with their end and their size.
fn excerpt(chunk: &Chunk, from: u64, max_bytes: usize) -> Option<(Entry, u64, usize)> {
    let (mut records, mut bytes) = (Vec::new(), 0);
    for (offset, record) in chunk.records_from(from) {
        if bytes + size(&record) > max_bytes {
            break;
        }
        bytes += size(&record);
        records.push((offset, detached(&record)));
    }
    let end = records.last()?.0 + 1;
    Some((Entry::Excerpt(records.into()), end, bytes))
}

impl BodyCache {
    pub(super) fn new(pool: Pool) -> Self {
        Self {
            capacity: usize::try_from(pool.capacity()).unwrap_or(usize::MAX),
            pool,
            state: Mutex::default(),
        }
    }

    pub(super) fn get(&self, id: PartitionId, offset: u64) -> Option<Record> {
        // Excerpts from elsewhere in the same batch can end before the entry that has the record.
        let mut after = offset;
        for _ in 0..MIN_PARTS {
            let state = self.state.lock();
            let ((_, end), entry) = state.entries.range((id, after + 1)..=(id, u64::MAX)).next()?;
            let (end, entry) = (*end, entry.clone());
            drop(state);
            if let Some(record) = entry.get(offset) {
                return Some(record);
            }
            after = end;
        }
        None
    }

    /// How many bytes to read for a message that is not cached. If it continues earlier ones, those after it are usually next.
    pub(super) fn read_bytes(&self, id: PartitionId, offset: u64) -> u32 {
        let state = self.state.lock();
        if state.entries.range((id, offset.saturating_sub(NEARBY))..=(id, offset)).next().is_none() {
            return MIN_READ_BYTES;
        }
        u32::try_from(state.part(self.capacity) / 2).unwrap_or(u32::MAX).clamp(MIN_READ_BYTES, MAX_READ_BYTES)
    }

    /// Drops the entries that end at or before `log_start`. Their bytes count until they would have been evicted.
    pub(super) fn forget(&self, id: PartitionId, log_start: u64) {
        self.state.lock().entries.retain(|(partition, end), _| *partition != id || *end > log_start);
    }

    /// Frees everything of the partitions that were deleted.
    pub(super) fn sweep(&self, exists: impl Fn(PartitionId) -> bool) {
        let partitions: Vec<PartitionId> = self.state.lock().bytes_of.keys().copied().collect();
        let deleted: BTreeSet<PartitionId> = partitions.into_iter().filter(|id| !exists(*id)).collect();
        if deleted.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        for (key, bytes) in std::mem::take(&mut state.order) {
            if deleted.contains(&key.0) {
                state.entries.remove(&key);
                state.account(key.0, 0, bytes);
            } else {
                state.order.push_back((key, bytes));
            }
        }
        // This only reports the lower use. The next insertion applies the limit.
        let _limit = self.pool.fit_cache(state.bytes as u64);
    }

    /// Keeps a chunk that was read for the offsets from `from` on.
    pub(super) fn insert(&self, id: PartitionId, chunk: &Arc<Chunk>, from: u64) {
        let part = self.state.lock().part(self.capacity);
        let kept = match chunk.bytes <= part {
            true => Some((Entry::Whole(chunk.clone()), chunk.end, chunk.bytes)),
            false => excerpt(chunk, from, part / 2),
        };
        let Some((entry, end, bytes)) = kept else { return };
        let (mut state, bytes) = (self.state.lock(), ENTRY_BYTES + bytes);
        if matches!(state.entries.get(&(id, end)), Some(Entry::Whole(_))) {
            return;
        }
        let limit = self.pool.fit_cache((state.bytes + bytes) as u64);
        while (state.bytes + bytes) as u64 > limit
            && let Some((key, freed)) = state.order.pop_front()
        {
            state.entries.remove(&key);
            state.account(key.0, 0, freed);
        }
        state.entries.insert((id, end), entry);
        state.order.push_back(((id, end), bytes));
        state.account(id, bytes, 0);
    }
}

#[cfg(test)]
mod tests {
    use tidemill_partition_log::StoredBatch;
    use tidemill_record::{BatchBuilder, Compression, Limits};
    use tidemill_types::{Offset, TopicId};

    use super::*;

    fn chunk(records: u64) -> Arc<Chunk> {
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        for offset in 0..records {
            builder.append(1, None, Some(offset.to_string().as_bytes()), &[]).unwrap();
        }
        let bytes = builder.finish(Compression::None, None).unwrap();
        Arc::new(Chunk::decode(&StoredBatch { base_offset: Offset(0), append_time_ms: 1, bytes }).unwrap())
    }

    /// Delivers 1,000 messages from each partition, one from each in turn, and returns the number of reads.
    fn reads(cache: &BodyCache, partitions: u32, chunk: &Arc<Chunk>) -> u32 {
        let mut reads = 0;
        for offset in 0..1_000 {
            for index in 0..partitions {
                let id = PartitionId { topic: TopicId(1), index };
                let record = cache.get(id, offset).or_else(|| {
                    reads += 1;
                    cache.insert(id, chunk, offset);
                    chunk.get(offset)
                });
                assert_eq!(record.unwrap().value.unwrap(), offset.to_string());
                assert!(cache.state.lock().bytes <= cache.capacity);
            }
        }
        reads
    }

    #[test]
    fn a_deleted_partition_leaves_nothing_in_the_cache() {
        let (cache, chunk) = (BodyCache::new(Pool::fixed(2 << 20)), chunk(1));
        let [kept, deleted] = [1, 2].map(|topic| PartitionId { topic: TopicId(topic), index: 0 });
        cache.insert(kept, &chunk, 0);
        cache.insert(deleted, &chunk, 0);
        cache.sweep(|id| id == kept);
        assert_eq!([kept, deleted].map(|id| cache.get(id, 0).is_some()), [true, false]);
        let state = cache.state.lock();
        assert_eq!((state.order.len(), state.bytes_of.len(), state.bytes), (1, 1, ENTRY_BYTES + chunk.bytes));
    }

    #[test]
    fn small_records_are_cached_in_their_encoded_size() {
        let chunk = chunk(20_000);
        assert!(chunk.bytes < 20_000 * 18, "{}", chunk.bytes);
        assert_eq!(reads(&BodyCache::new(Pool::fixed(2 << 20)), 1, &chunk), 1);
        assert_eq!((chunk.get(19_999).unwrap().value.unwrap(), chunk.get(20_000)), ("19999".into(), None));
    }

    #[test]
    fn partitions_whose_batches_exceed_the_cache_are_not_read_for_each_message() {
        let reads = reads(&BodyCache::new(Pool::fixed(2 << 20)), 16, &chunk(20_000));
        assert!(reads < 160, "{reads} reads for 16,000 messages");
    }
}
