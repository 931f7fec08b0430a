//! Reads records from a queue's partitions, wherever they are, and keeps recent ones for delivery.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_partition_log::{GapKind, StoredBatch};
use tidemill_record::{BatchError, BatchHeader, Compression, Limits, Record};
use tidemill_types::{ErrorCode, Offset, PartitionId};

use super::{Queues, activity::Activity};
use crate::{
    access::RequestContext,
    api::{FetchPartition, FetchRequest},
    error::RequestError,
    limits,
    metadata::{Topic, name_of},
};

const LIMITS: Limits = Limits { batch: limits::MAX_PRODUCE_BYTES, ..Limits::DEFAULT };
/// Bytes that are read for a message that is not cached. Those after it are usually delivered next.
const READ_AHEAD_BYTES: u32 = 256 << 10;
/// Memory that a record or a header takes besides its bytes.
const ITEM_OVERHEAD: usize = 112;

/// A decoded batch.
pub(super) struct Chunk {
    pub(super) append_ms: i64,
    /// The offset after it.
    pub(super) end: u64,
    pub(super) records: Vec<(u64, Record)>,
    /// If set, the records from this offset to the end are lost or malformed.
    pub(super) unreadable_from: Option<u64>,
}

/// The result of a read.
pub(super) struct Read {
    pub(super) chunks: Vec<Arc<Chunk>>,
    /// Where the next read continues.
    pub(super) next: u64,
    pub(super) log_start: u64,
}

pub(super) fn unsigned(offset: Offset) -> u64 {
    u64::try_from(offset.0).unwrap_or(0)
}

pub(super) fn signed(offset: u64) -> Offset {
    Offset(i64::try_from(offset).unwrap_or(i64::MAX))
}

/// The bytes of a record's key, value and headers, with an allowance for each item.
pub(super) fn size(record: &Record) -> usize {
    let len = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers: usize = record.headers.iter().map(|h| ITEM_OVERHEAD + h.key.len() + len(&h.value)).sum();
    ITEM_OVERHEAD + len(&record.key) + len(&record.value) + headers
}

impl Chunk {
    pub(super) fn decode(batch: &StoredBatch) -> Result<Self, BatchError> {
        let (header, base) = (BatchHeader::parse(&batch.bytes)?, unsigned(batch.base_offset));
        let at = |delta: i32| base + u64::from(delta.unsigned_abs());
        let mut records = Vec::new();
        if !header.attributes.is_control() {
            for record in tidemill_record::records(&batch.bytes, &LIMITS)? {
                records.push(record.map(|record| (at(record.offset_delta), record))?);
            }
        }
        Ok(Self {
            append_ms: batch.append_time_ms,
            end: at(header.last_offset_delta) + 1,
            records,
            unreadable_from: None,
        })
    }

    fn unreadable(from: u64, end: u64) -> Arc<Self> {
        Arc::new(Self { append_ms: 0, end, records: Vec::new(), unreadable_from: Some(from) })
    }

    fn get(&self, offset: u64) -> Option<&Record> {
        self.records.binary_search_by_key(&offset, |(at, _)| *at).ok().map(|i| &self.records[i].1)
    }
}

/// The batches that were read last, by partition and end offset.
pub(super) struct BodyCache {
    capacity: usize,
    state: Mutex<Cached>,
}

#[derive(Default)]
struct Cached {
    chunks: BTreeMap<(PartitionId, u64), Arc<Chunk>>,
    /// The keys with their sizes, oldest first.
    order: VecDeque<((PartitionId, u64), usize)>,
    bytes: usize,
}

impl BodyCache {
    pub(super) fn new(bytes: u64) -> Self {
        Self { capacity: usize::try_from(bytes).unwrap_or(usize::MAX), state: Mutex::default() }
    }

    fn get(&self, id: PartitionId, offset: u64) -> Option<Record> {
        let state = self.state.lock();
        state.chunks.range((id, offset + 1)..=(id, u64::MAX)).next()?.1.get(offset).cloned()
    }

    /// Drops the chunks that end at or before `log_start`. Their bytes count until they would have been evicted.
    pub(super) fn forget(&self, id: PartitionId, log_start: u64) {
        self.state.lock().chunks.retain(|(partition, end), _| *partition != id || *end > log_start);
    }

    /// The newest chunk stays even if it is larger than the cache.
    fn insert(&self, id: PartitionId, chunk: &Arc<Chunk>) {
        let bytes = 2 * ITEM_OVERHEAD + chunk.records.iter().map(|(_, record)| size(record)).sum::<usize>();
        let mut state = self.state.lock();
        if state.chunks.contains_key(&(id, chunk.end)) {
            return;
        }
        while state.bytes + bytes > self.capacity
            && let Some((key, freed)) = state.order.pop_front()
        {
            state.chunks.remove(&key);
            state.bytes -= freed;
        }
        state.chunks.insert((id, chunk.end), chunk.clone());
        state.order.push_back(((id, chunk.end), bytes));
        state.bytes += bytes;
    }
}

/// Decodes batches until they take `max_bytes`. Returns the offset of the first that is left over.
fn decode(id: PartitionId, batches: &[StoredBatch], max_bytes: usize) -> (Vec<Arc<Chunk>>, Option<u64>) {
    let (mut chunks, mut bytes) = (Vec::new(), 0);
    for batch in batches {
        if bytes >= max_bytes {
            return (chunks, Some(unsigned(batch.base_offset)));
        }
        match Chunk::decode(batch) {
            Ok(chunk) => {
                bytes += chunk.records.iter().map(|(_, record)| size(record)).sum::<usize>();
                chunks.push(Arc::new(chunk));
            }
            // No retry can help, and it must not stop the queue.
            Err(error) => {
                tracing::error!(partition = %id, offset = %batch.base_offset, %error, "queues skip a malformed batch");
                let from = unsigned(batch.base_offset);
                let delta = BatchHeader::parse(&batch.bytes).map_or(0, |header| header.last_offset_delta);
                chunks.push(Chunk::unreadable(from, from + u64::from(delta.unsigned_abs()) + 1));
            }
        }
    }
    (chunks, None)
}

fn is_compressed(batch: &StoredBatch) -> bool {
    BatchHeader::parse(&batch.bytes)
        .is_ok_and(|h| !matches!(h.attributes.compression(), Ok(Compression::None)))
}

impl Queues {
    /// Reads committed records from `offset` on, and waits up to `wait` for the first.
    pub(super) async fn read_records(
        &self,
        ctx: &RequestContext,
        (topic, id): (&Topic, PartitionId),
        offset: u64,
        max_bytes: u32,
        wait: Duration,
    ) -> Result<Read, RequestError> {
        let partition = FetchPartition {
            topic: topic.name.to_string(),
            topic_id: Some(id.topic),
            partition: id.index,
            offset: signed(offset),
            max_bytes,
            ..FetchPartition::default()
        };
        let max_wait_ms = u32::try_from(wait.as_millis()).unwrap_or(limits::MAX_FETCH_WAIT_MS);
        let request = FetchRequest { partitions: vec![partition], max_wait_ms, ..FetchRequest::default() };
        let route =
            (self.router.owner_of(id).ok_or_else(|| RequestError::no_owner(&name_of(topic, id)))?, id);
        // The records go into a cache that all receivers share.
        let own = ctx.elevated();
        let fetch = self.router.call(&own, &route.0, request, &self.reads);
        let fetched = self.router.while_owner(ctx, &route, fetch).await?.pop();
        let fetched = fetched.ok_or_else(|| RequestError::internal("fetch", "the response is empty"))?;
        if let Some(error) = fetched.error {
            return match error.details().log.map(|(start, _)| unsigned(start)) {
                Some(start) if error.code() == ErrorCode::Trimmed => {
                    Ok(Read { chunks: Vec::new(), next: start.max(offset), log_start: start })
                }
                _ => Err(error),
            };
        }
        let (batches, max_bytes) = (fetched.batches, 4 * max_bytes as usize);
        let (mut chunks, rest) = if batches.iter().any(is_compressed) {
            let decoded = tidemill_runtime::work::blocking(move || decode(id, &batches, max_bytes)).await;
            decoded.map_err(|e| RequestError::internal("decode records", &e.to_string()))?
        } else {
            decode(id, &batches, usize::MAX)
        };
        for chunk in &chunks {
            self.bodies.insert(id, chunk);
        }
        if let Some(lost) = fetched.gap.filter(|gap| gap.kind == GapKind::DataLoss) {
            chunks.insert(0, Chunk::unreadable(unsigned(lost.from), unsigned(lost.to)));
        }
        let next = rest.unwrap_or(unsigned(fetched.next_offset)).max(offset);
        Ok(Read { chunks, next, log_start: unsigned(fetched.log_start) })
    }

    /// The record of a message, or `None` if the partition no longer has it.
    pub(super) async fn body(
        &self,
        ctx: &RequestContext,
        activity: &Activity,
        (topic, id): (&Topic, PartitionId),
        offset: u64,
    ) -> Result<Option<Record>, RequestError> {
        if let Some(record) = self.bodies.get(id, offset) {
            return Ok(Some(record));
        }
        let _reading =
            ctx.deadline.bound(activity.reading.lock()).await.map_err(|_| RequestError::deadline())?;
        if let Some(record) = self.bodies.get(id, offset) {
            return Ok(Some(record));
        }
        let read = self.read_records(ctx, (topic, id), offset, READ_AHEAD_BYTES, Duration::ZERO).await?;
        if read.next <= offset {
            return Err(RequestError::not_ready(&format!(
                "cannot read {} at offset {offset}",
                name_of(topic, id)
            )));
        }
        if read.log_start > offset {
            // The message counts as deleted, before the caller discards it as unreadable.
            activity.trim(id, read.log_start)?;
        }
        Ok(read.chunks.iter().find_map(|chunk| chunk.get(offset)).cloned())
    }
}
