//! Publishing in a transaction that the client controls.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, future::BoxFuture, stream};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{Decision, EndTransaction, Flow, OpenTransaction, Published, Record},
    deadline::Deadline,
    error::RequestError,
    metadata::Topic,
    routing::RetryPolicy,
};
use tidemill_record::{BatchOptions, ProducerFields, Provenance};
use tidemill_types::{ErrorCode, Offset, PartitionId};

use super::{
    Routed, Routing,
    duplicates::{Comparison, Destination, Verdict, cannot_compare},
};
use crate::{
    messages::{
        Messages,
        submission::{Batch, Submission},
    },
    produce::LengthCheck,
};

/// Partitions that one request writes to at the same time.
pub(super) const CONCURRENT_PARTITIONS: usize = 64;
/// Longer than an owner waits for memory or a takeover by default, so that its own error arrives.
pub(super) const ATTEMPT: Duration = Duration::from_secs(10);
/// How long a failed request tries to abort its transaction.
const ABORT_TIMEOUT: Duration = Duration::from_secs(5);

impl Messages {
    /// Like [`Self::publish`], but adds the records to a transaction and succeeds or fails as a whole. Returns the transaction
    /// for the next request.
    ///
    /// # Errors
    /// An invalid request changes nothing. Any later failure aborts the transaction if its coordinator can be reached.
    pub fn publish_in_transaction<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
        partition: Option<u32>,
        mut transaction: OpenTransaction,
    ) -> BoxFuture<'a, Result<(Vec<Published>, OpenTransaction), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Write, Resource::Transaction(transaction.id.as_str()))?;
            let default_key = default_key(&transaction);
            let routing = Routing { partition, default_key: Some(&default_key), ..Routing::default() };
            let routed = self
                .route_records(ctx, topic, records, routing, LengthCheck::Needed, Provenance::Client)
                .await?;
            let cause = match write_all(self, routed, &mut transaction).await {
                Ok(results) => return Ok((results, transaction)),
                Err(cause) => cause,
            };
            // Some of the records may be written, and a commit would make those visible without the rest.
            let aborted = abort(self, ctx, &transaction).await;
            if !cause.code().retryable() {
                return Err(cause);
            }
            let why = format!("{cause} ({})", cause.code());
            Err(match aborted {
                Ok(()) => RequestError::new(
                    ErrorCode::TransactionAborted,
                    format!("the transaction was aborted: {why}"),
                ),
                Err(_) => RequestError::outcome_unknown(format!(
                    "some records may be written, so abort the transaction: {why}"
                )),
            })
        })
    }
}

/// Chooses the partition of records without a key. It changes with every request, and a repeated request goes to the same
/// partition, whose sequence numbers then reveal it.
fn default_key(transaction: &OpenTransaction) -> Vec<u8> {
    let written: i64 = transaction.sequences.values().copied().map(i64::from).sum();
    [transaction.producer.id, transaction.producer.epoch.into(), written].map(i64::to_be_bytes).concat()
}

/// Has its own deadline, because that of the request has often just passed.
pub(super) async fn abort(
    messages: &Arc<Messages>,
    ctx: &RequestContext,
    transaction: &OpenTransaction,
) -> Result<(), RequestError> {
    let (id, producer) = (transaction.id.clone(), transaction.producer);
    let end = EndTransaction {
        id,
        producer,
        decision: Decision::Abort,
        wait_for_markers: false,
        flow: Flow::Implicit,
    };
    messages
        .transactions
        .end_transaction(&ctx.with_deadline(Deadline::within(ABORT_TIMEOUT)), end)
        .await
        .map(drop)
}

/// Writes every record and advances the transaction's sequence numbers, or stops at the first failure.
pub(super) async fn write_all(
    messages: &Messages,
    mut routed: Routed,
    transaction: &mut OpenTransaction,
) -> Result<Vec<Published>, RequestError> {
    loop {
        let Routed { ctx, topic, parts, .. } = &routed;
        let mut writes = Vec::with_capacity(parts.len());
        for (&index, submission) in parts {
            let id = PartitionId { topic: topic.id, index };
            let base_sequence = transaction.sequences.get(&id).copied().unwrap_or(0);
            let producer = ProducerFields {
                id: transaction.producer.id,
                epoch: transaction.producer.epoch,
                base_sequence,
            };
            writes.push(write_partition(messages, ctx, topic, id, submission.clone(), producer).boxed());
        }
        let next: BTreeMap<_, _> =
            stream::iter(writes).buffer_unordered(CONCURRENT_PARTITIONS).boxed().try_collect().await?;
        transaction.sequences.extend(next);
        if let Some(results) = routed.finish(messages).await? {
            let failure = results.iter().find_map(|result| result.offset.as_ref().err()).cloned();
            return failure.map_or(Ok(results), Err);
        }
    }
}

/// Returns the partition's next sequence number.
async fn write_partition(
    messages: &Messages,
    ctx: &RequestContext,
    topic: &Topic,
    id: PartitionId,
    submission: Arc<Submission>,
    mut producer: ProducerFields,
) -> Result<(PartitionId, i32), RequestError> {
    let mut queue = VecDeque::from([submission]);
    while let Some(batch) = Batch::fill(&mut queue, topic.max_batch) {
        let options =
            BatchOptions { producer: Some(producer), transactional: true, ..BatchOptions::default() };
        let bytes = batch
            .encode_with(&options)
            .map_err(|e| RequestError::internal("encode a batch", &e.to_string()))?;
        let attempt =
            |in_doubt: bool| write_batch(messages, ctx, (topic, id), &batch, bytes.clone(), in_doubt);
        let base = match RetryPolicy::IDEMPOTENT.run(ctx.deadline, messages.node.stopping(), attempt).await {
            Err(error) if error.is_outdated() => {
                batch.fail(&error);
                break;
            }
            written => written?,
        };
        producer.base_sequence =
            producer.next_sequence(i32::try_from(batch.records() - 1).unwrap_or(i32::MAX));
        batch.succeed(base);
    }
    Ok((id, producer.base_sequence))
}

/// Sends a batch once. `in_doubt` says whether an earlier attempt may have written it.
async fn write_batch(
    messages: &Messages,
    ctx: &RequestContext,
    (topic, id): (&Topic, PartitionId),
    batch: &Batch,
    bytes: Bytes,
    in_doubt: bool,
) -> Result<Option<Offset>, RequestError> {
    let attempt = ctx.with_deadline(ctx.deadline.at_most(ATTEMPT));
    let written =
        match messages.writes.append_at_owner(&attempt, &topic.name, id, bytes, batch.routed_over).await {
            Ok(written) => written,
            // The partition would remember this request's own batch, because that is its producer's last.
            Err(e) if matches!(e.code(), ErrorCode::DuplicateSequence | ErrorCode::OutOfOrderSequence) => {
                return Err(reused());
            }
            Err(e) => return Err(e),
        };
    let base = (written.base_offset.0 >= 0).then_some(written.base_offset);
    if !written.duplicate {
        return Ok(base);
    }
    // A duplicate is ours only if an earlier attempt may have arrived, and has the same records. Otherwise the partition would
    // silently drop new records because the client reused old sequence numbers.
    let base = base.filter(|_| in_doubt).ok_or_else(reused)?;
    let (ctx, sent) = (RequestContext::system(attempt.deadline), batch.iter().cloned().collect::<Vec<_>>());
    let mut comparison = Comparison::new(Destination { messages, ctx: &ctx, topic, id }, &sent);
    Box::pin(comparison.compare_at(0..sent.len(), base)).await.map_err(cannot_compare)?;
    match comparison.verdict() {
        Verdict::Same => Ok(Some(base)),
        Verdict::Different => Err(reused()),
        Verdict::Deleted | Verdict::NotFound => {
            Err(RequestError::outcome_unknown("the records were deleted before they could be compared"))
        }
    }
}

fn reused() -> RequestError {
    let why = "it was already used for another Publish, so the transaction must be aborted";
    RequestError::field(
        ErrorCode::OutOfOrderSequence,
        "transaction",
        why,
        "the value that the previous Publish returned",
    )
}
