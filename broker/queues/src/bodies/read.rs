//! Reads records from a queue's partitions, wherever they are, and keeps recent ones for delivery.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::RequestContext,
    api::{FetchPartition, FetchRequest},
    error::RequestError,
    limits,
    metadata::{Topic, name_of},
};
use tidemill_broker_topics::fetch::Fetch;
use tidemill_partition_log::{GapKind, StoredBatch};
use tidemill_record::{BatchHeader, Record};
use tidemill_types::{ErrorCode, PartitionId};

use super::{
    Bodies,
    chunk::{Chunk, is_compressed},
    storage::Lookup,
};
use crate::{
    machines::activity::Activity,
    records::{signed, unsigned},
};

/// How long the other reads of a queue wait for one that may bring their records too. It may be waiting for the bucket.
const SHARED_READ: Duration = Duration::from_millis(100);

/// The result of a read.
pub(crate) struct Read {
    pub(crate) chunks: Vec<Arc<Chunk>>,
    /// Where the next read continues.
    pub(crate) next: u64,
    pub(crate) log_start: u64,
    /// Whether there are committed records after `next`.
    pub(crate) has_more: bool,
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
                bytes += chunk.bytes;
                chunks.push(Arc::new(chunk));
            }
            // No retry can help, and it must not stop the queue.
            Err(error) => {
                tracing::error!(partition = %id, offset = %batch.base_offset, %error, "queues skip a malformed batch");
                let from = unsigned(batch.base_offset);
                let delta = BatchHeader::parse(&batch.bytes).map_or(0, |header| header.last_offset_delta);
                chunks.push(Arc::new(Chunk::unreadable(from, from + u64::from(delta.unsigned_abs()) + 1)));
            }
        }
    }
    (chunks, None)
}

impl Bodies {
    /// Reads committed records from `offset` on, and waits up to `wait` for the first.
    pub(crate) async fn read_records(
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
        let fetch = self.router.call(&own, &route.0, Fetch(request), &self.reads);
        let fetched = self.router.while_owner(ctx, &route, fetch).await?.pop();
        let fetched = fetched.ok_or_else(|| RequestError::internal("fetch", "the response is empty"))?;
        if let Some(error) = fetched.error {
            return match error.details().log.map(|(start, _)| unsigned(start)) {
                Some(start) if error.code() == ErrorCode::Trimmed => {
                    Ok(Read { chunks: Vec::new(), next: start.max(offset), log_start: start, has_more: true })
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
            self.cache.insert(id, chunk, offset);
        }
        if let Some(lost) = fetched.gap.filter(|gap| gap.kind == GapKind::DataLoss) {
            chunks.insert(0, Arc::new(Chunk::unreadable(unsigned(lost.from), unsigned(lost.to))));
        }
        let next = rest.unwrap_or(unsigned(fetched.next_offset)).max(offset);
        let has_more = next < unsigned(fetched.last_stable_offset);
        Ok(Read { chunks, next, log_start: unsigned(fetched.log_start), has_more })
    }

    /// The record of a message, or `None` if the partition no longer has it.
    pub(crate) async fn body(
        &self,
        ctx: &RequestContext,
        activity: &Activity,
        (topic, id): (&Topic, PartitionId),
        offset: u64,
    ) -> Result<Option<Record>, RequestError> {
        if let Lookup::Known(record) = self.look_up(&activity.storage, id, offset) {
            return Ok(record);
        }
        let reading = ctx.deadline.bound(activity.reading.lock()).await?;
        if let Some(record) = self.cache.get(id, offset) {
            return Ok(Some(record));
        }
        let max_bytes = self.cache.read_bytes(id, offset);
        let mut fetch = Box::pin(self.read_records(ctx, (topic, id), offset, max_bytes, Duration::ZERO));
        let early = tokio::time::timeout(SHARED_READ, &mut fetch).await;
        drop(reading);
        let read = match early {
            Ok(read) => read?,
            Err(_) => fetch.await?,
        };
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
        Ok(read.chunks.iter().find_map(|chunk| chunk.get(offset)))
    }
}
