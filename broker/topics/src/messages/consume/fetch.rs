//! One fetch from one owner, charged to the memory budget.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::{Patience, ReadTurn, RequestContext},
    api::{FetchPartition, FetchRequest, FetchedPartition, Isolation},
    deadline::Deadline,
    error::RequestError,
    memory::Charge,
    routing::Target,
};
use tidemill_partition_log::{Gap, GapKind, StoredBatch};
use tidemill_record::{Compression, Limits};
use tidemill_types::{ErrorCode, GroupName, Offset, PartitionId, RecordFilter, growth::Growths};

use super::chunk::{Chunk, codec_of, is_compressed};
use crate::{
    fetch::{Fetch, originals},
    messages::Messages,
};

const MAX_BYTES: u32 = 1 << 20;
/// A partition that a stream gains waits this long at most for the running fetch from its owner.
const MAX_WAIT_MS: u32 = 500;
const TIMEOUT: Duration = Duration::from_secs(10);
/// How much one fetch decompresses, unless a single batch needs more.
const DECOMPRESS_BYTES: usize = 8 << 20;

/// A partition to read, with its topic's name and the first offset.
pub(super) type Wanted = (PartitionId, Arc<str>, Offset);

/// How a fetch reads.
pub(super) struct FetchTerms {
    pub(super) isolation: Isolation,
    /// The consumer group whose redriven records are included.
    pub(super) group: Option<GroupName>,
    /// `None` keeps every record.
    pub(super) filter: Option<Arc<RecordFilter>>,
    /// A partition's batches are not opened if all of them have one of these compressions. It must be empty with a filter.
    pub(super) stored_codecs: Vec<Compression>,
    pub(super) max_bytes: u32,
    /// The limit for each partition; 0 selects the default.
    pub(super) partition_bytes: u32,
    pub(super) max_wait_ms: u32,
}

impl FetchTerms {
    /// A long poll for decoded records.
    pub(super) fn new(isolation: Isolation) -> Self {
        Self {
            isolation,
            group: None,
            filter: None,
            stored_codecs: Vec::new(),
            max_bytes: MAX_BYTES,
            partition_bytes: 0,
            max_wait_ms: MAX_WAIT_MS,
        }
    }

    fn keeps_stored(&self, batch: &StoredBatch) -> bool {
        codec_of(batch).is_some_and(|codec| self.stored_codecs.contains(&codec))
    }
}

#[derive(Default)]
pub(super) struct Fetched {
    pub(super) chunks: Vec<Chunk>,
    /// Covers `chunks` and the responses that are made from them.
    pub(super) charge: Arc<Charge>,
    /// Partitions to try again later.
    pub(super) failed: Vec<(PartitionId, RequestError)>,
    /// Partitions that had more records than the fetch has taken.
    pub(super) behind: BTreeSet<PartitionId>,
    /// Partitions that have returned nothing because of an open transaction, each with its first offset.
    pub(super) hidden: Vec<(PartitionId, Offset)>,
}

/// # Errors
/// A partition cannot be read, and a retry would not help.
pub(super) async fn fetch(
    messages: &Arc<Messages>,
    ctx: &RequestContext,
    target: &Target,
    wanted: &[Wanted],
    terms: &FetchTerms,
) -> Result<Fetched, RequestError> {
    let mut turn = ReadTurn::wait(ctx, Patience::Unlimited).await?;
    let mut charge = messages.consume_budget.empty(None);
    let mut allowance = DECOMPRESS_BYTES;
    // A long poll holds no memory. If there is no room for what it returns, the data is dropped and fetched again.
    loop {
        let (parts, fetched) = turn.long_poll(read(messages, ctx, target, wanted, terms)).await?;
        if ctx.principal.is_overdrawn() {
            return Ok(fetched);
        }
        let batches = || parts.iter().flat_map(|(_, batches)| batches);
        let stored: usize = parts.iter().map(|(chunk, _)| chunk.stored_bytes()).sum();
        // Twice: a front copies the records into its response.
        let raw = 2 * (stored + batches().map(|b| b.bytes.len()).sum::<usize>());
        let compressed = batches().any(is_compressed);
        let needed = if compressed { raw + 2 * allowance } else { raw };
        if !charge.try_resize(needed) {
            drop(parts);
            charge.set(0);
            charge.grow(needed).await;
            continue;
        }
        let (chunks, used) = if compressed || (terms.filter.is_some() && raw > 0) {
            let filter = terms.filter.clone();
            let opened =
                tidemill_runtime::work::blocking(move || open(parts, allowance, filter.as_deref())).await;
            opened.map_err(|e| RequestError::internal("decompress records", &e.to_string()))?
        } else {
            open(parts, allowance, None)
        };
        let Some(used) = used else {
            allowance = Limits::DEFAULT.inflated;
            continue;
        };
        charge.set(raw + 2 * used);
        ctx.principal.charge_read(used.max(raw / 2));
        return Ok(Fetched { chunks, charge: Arc::new(charge), ..fetched });
    }
}

/// Returns the chunks and the decompressed bytes, or `None` for those if not even the first compressed batch fits.
fn open(
    parts: Vec<(Chunk, Vec<StoredBatch>)>,
    allowance: usize,
    filter: Option<&RecordFilter>,
) -> (Vec<Chunk>, Option<usize>) {
    let mut left = allowance;
    let mut chunks = Vec::with_capacity(parts.len());
    for (mut chunk, batches) in parts {
        if !chunk.open(&batches, &mut left) && left == allowance {
            return (Vec::new(), None);
        }
        if let Some(filter) = filter {
            chunk.select(filter);
        }
        chunks.push(chunk);
    }
    (chunks, Some(allowance - left))
}

type Parts = Vec<(Chunk, Vec<StoredBatch>)>;

/// Returns the batches to open, and a result that has no chunks yet.
async fn read(
    messages: &Arc<Messages>,
    ctx: &RequestContext,
    target: &Target,
    wanted: &[Wanted],
    terms: &FetchTerms,
) -> Result<(Parts, Fetched), RequestError> {
    let partition = |(id, topic, offset): &Wanted| FetchPartition {
        topic: topic.to_string(),
        topic_id: Some(id.topic),
        partition: id.index,
        offset: *offset,
        max_bytes: terms.partition_bytes,
        ..FetchPartition::default()
    };
    let partitions = wanted.iter().map(partition).collect();
    let request = FetchRequest {
        partitions,
        max_bytes: ctx.principal.read_limit(terms.max_bytes),
        max_wait_ms: terms.max_wait_ms,
        isolation: terms.isolation,
        ..FetchRequest::default()
    };
    let ctx = ctx.with_deadline(Deadline::within(TIMEOUT));
    // This needs no guard against a change of owner: the stream fetches from the new one regardless.
    let found = match messages.router.call(&ctx, target, Fetch(request), &messages.reads).await {
        Ok(found) => found,
        Err(e) if e.code().retryable() => {
            let failed = wanted.iter().map(|w| (w.0, e.clone())).collect();
            return Ok((Vec::new(), Fetched { failed, ..Fetched::default() }));
        }
        Err(e) => return Err(e),
    };
    let (mut parts, mut fetched) = (Vec::new(), Fetched::default());
    for ((id, topic, from), mut found) in wanted.iter().zip(found) {
        if found.grown_to > 0 && found.grown_to > messages.metadata.with_growths(id.topic, Growths::count) {
            fetched
                .failed
                .push((*id, RequestError::not_ready("it has not seen the topic's latest growth yet")));
            continue;
        }
        messages.reads.hide_redriven(&mut found, terms.group.as_ref());
        let end = match terms.isolation {
            Isolation::ReadCommitted => found.last_stable_offset,
            Isolation::ReadUncommitted => found.high_watermark,
        };
        if found.error.is_none() && found.next_offset < end {
            fetched.behind.insert(*id);
        }
        if found.error.is_none() && end <= *from && end < found.high_watermark {
            fetched.hidden.push((*id, end));
        }
        let FetchedPartition { error, batches, next_offset, gap, log_start, .. } = found;
        let chunk = |end, gap| Chunk::new(*id, topic.clone(), *from, end, gap);
        let redriven = terms.group.as_ref().map(|_| originals(&batches)).unwrap_or_default();
        match error {
            None if next_offset <= *from && gap.is_none() && batches.is_empty() => {}
            None if !batches.is_empty() && batches.iter().all(|batch| terms.keeps_stored(batch)) => {
                parts
                    .push((chunk(next_offset, gap).with_redriven(redriven).with_stored(batches), Vec::new()));
            }
            None => parts.push((chunk(next_offset, gap).with_redriven(redriven), batches)),
            Some(e) if e.code() == ErrorCode::Trimmed && log_start > *from => {
                let gap = Gap { kind: GapKind::Trimmed, from: *from, to: log_start };
                parts.push((chunk(log_start, Some(gap)), Vec::new()));
            }
            Some(e) if is_permanent(messages, &ctx, *id, &e).await => return Err(e),
            Some(e) => fetched.failed.push((*id, e)),
        }
    }
    Ok((parts, fetched))
}

/// A deleted topic is not an error: the stream waits for a topic of that name to return.
async fn is_permanent(
    messages: &Arc<Messages>,
    ctx: &RequestContext,
    id: PartitionId,
    e: &RequestError,
) -> bool {
    match e.code() {
        ErrorCode::UnknownTopic
        | ErrorCode::TopicTombstoned
        | ErrorCode::UnknownPartition
        | ErrorCode::Trimmed => false,
        // The owner may already serve a new topic of the same name.
        ErrorCode::OffsetOutOfRange => {
            messages.metadata.refresh_metadata(ctx).await.is_ok()
                && messages.metadata.live_topic_name(id.topic).is_some()
        }
        code => !code.retryable(),
    }
}
