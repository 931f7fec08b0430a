//! Publishing that a client can repeat through any broker.
//!
//! Each request is one epoch of an idempotent producer, and starts at sequence 0 in every partition. The client therefore
//! needs no state per partition. A partition recognises a repeated request, and refuses an earlier one once it has a later one.

use std::{collections::VecDeque, num::NonZeroU32, sync::Arc};

use futures::future::{BoxFuture, join_all};
use tidemill_record::{ProducerFields, Provenance};
use tidemill_types::{ErrorCode, Offset, PartitionId};

use super::{
    Routed, Routing, duplicates, results,
    sender::{ATTEMPT, LAST_EPOCH, RETRIES, after},
    total_failure,
};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{ProducerId, Published, Record, RequestSequence},
    error::RequestError,
    messages::{
        Messages,
        submission::{Batch, Submission},
    },
    metadata::Topic,
    names::user_topic_name,
    produce::LengthCheck,
};

/// What a partition did with a batch.
enum Stored {
    /// The batch's records are at this offset.
    At(Option<Offset>),
    /// An earlier attempt wrote these sequence numbers, too many batches ago to compare the records.
    Earlier,
}

impl Messages {
    /// The sequence of a producer's next request to a topic, or of its first one.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, `INVALID_ARGUMENT` for an altered `previous`, or the quorum cannot allocate a producer id.
    pub fn next_sequence<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        previous: Option<RequestSequence>,
    ) -> BoxFuture<'a, Result<RequestSequence, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Write, Resource::Topic(topic))?;
            user_topic_name("topic", topic)?;
            let topic = self.metadata.existing_topic(ctx, "topic", topic).await?;
            self.sequence_for(ctx, &topic, previous).await
        })
    }

    /// [`Self::next_sequence`] for a request that is authorized.
    pub(crate) async fn sequence_for(
        &self,
        ctx: &RequestContext,
        topic: &Topic,
        previous: Option<RequestSequence>,
    ) -> Result<RequestSequence, RequestError> {
        let fields = previous.map(|previous| producer_fields("previous", previous)).transpose()?;
        let last = fields.map(|fields| ProducerId { id: fields.id, epoch: fields.epoch.into() });
        let next = self.writes.init_producer(&ctx.elevated(), last).await?;
        Ok(RequestSequence {
            producer: next.id,
            sequence: next.epoch.unsigned_abs(),
            topic_id: topic.id,
            partitions: topic.count.get(),
        })
    }

    /// The topic with the number of partitions that every attempt of the request is routed over.
    pub(crate) async fn as_routed(
        &self,
        ctx: &RequestContext,
        mut topic: Topic,
        request: RequestSequence,
    ) -> Result<Topic, RequestError> {
        producer_fields("publisher", request)?;
        if request.topic_id != topic.id || request.partitions > topic.count.get() {
            // The broker that issued the sequence may know of a change that this one has not seen.
            self.metadata.refresh_metadata(ctx).await?;
            topic = self.metadata.topic(&topic.name)?;
        }
        if request.topic_id != topic.id {
            // The topic was created again, so it has nothing of an earlier attempt.
            return Ok(topic);
        }
        let Some(count) = NonZeroU32::new(request.partitions).filter(|count| *count <= topic.count) else {
            let allowed = format!("1 to {}, as the broker returned it", topic.count);
            return Err(RequestError::invalid("publisher.partitions", request.partitions, &allowed));
        };
        Ok(Topic { count, ..topic })
    }

    /// Like [`Self::publish`], except that repeating the request with the same sequence writes nothing twice.
    pub(crate) fn publish_sequenced<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
        (request, partition): (RequestSequence, Option<u32>),
        provenance: Provenance,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        Box::pin(async move {
            let producer = producer_fields("publisher", request)?;
            let default_key = [request.producer, request.sequence.into()].map(i64::to_be_bytes).concat();
            let routing = Routing { partition, default_key: Some(&default_key), request: Some(request) };
            let Routed { ctx, topic, routes, parts, permits: _permits, .. } =
                self.route_records(ctx, topic, records, routing, LengthCheck::Needed, provenance).await?;
            let mut writes: Vec<BoxFuture<'_, ()>> = Vec::with_capacity(parts.len());
            for (&index, submission) in &parts {
                let id = PartitionId { topic: topic.id, index };
                writes.push(Box::pin(write_partition(self, &ctx, &topic, id, submission.clone(), producer)));
            }
            join_all(writes).await;
            let results = results(routes, &parts)?;
            total_failure(&results).map_or(Ok(results), Err)
        })
    }
}

/// The producer fields of the request's first batch in each partition.
fn producer_fields(field: &str, request: RequestSequence) -> Result<ProducerFields, RequestError> {
    if request.producer < 0 {
        let allowed = "an id that the broker returned";
        return Err(RequestError::invalid(&format!("{field}.id"), request.producer, allowed));
    }
    let Some(epoch) = i16::try_from(request.sequence).ok().filter(|epoch| *epoch <= LAST_EPOCH) else {
        let allowed = format!("0 to {LAST_EPOCH}, as the broker returned it");
        return Err(RequestError::invalid(&format!("{field}.sequence"), request.sequence, &allowed));
    };
    Ok(ProducerFields { id: request.producer, epoch, base_sequence: 0 })
}

/// Writes the batches of one partition in order, and stops at the first failure. The outcomes are left in `submission`.
async fn write_partition(
    messages: &Messages,
    ctx: &RequestContext,
    topic: &Topic,
    id: PartitionId,
    submission: Arc<Submission>,
    mut producer: ProducerFields,
) {
    let mut queue = VecDeque::from([submission]);
    // These count as written once a later batch shows that the request is the same as before.
    let mut earlier: Vec<Batch> = Vec::new();
    while let Some(batch) = Batch::fill(&mut queue, topic.max_batch) {
        let attempt = |_: bool| write_batch(messages, ctx, topic, id, &batch, producer);
        let stored = RETRIES.run(ctx.deadline, messages.node.stopping(), attempt).await;
        producer = after(producer, &batch);
        match stored {
            Ok(Stored::Earlier) => earlier.push(batch),
            Ok(Stored::At(base)) => {
                earlier.drain(..).for_each(|batch| batch.succeed(None));
                batch.succeed(base);
            }
            Err(error) => {
                let cause = format!("the record may have been written by an earlier attempt: {error}");
                let unknown = RequestError::outcome_unknown(cause);
                earlier.into_iter().for_each(|batch| batch.fail(&unknown));
                return batch.fail(&error);
            }
        }
    }
    // The last batch of a repeated request is always remembered.
    earlier.into_iter().for_each(|batch| batch.fail(&reused()));
}

/// Sends a batch once.
async fn write_batch(
    messages: &Messages,
    ctx: &RequestContext,
    topic: &Topic,
    id: PartitionId,
    batch: &Batch,
    producer: ProducerFields,
) -> Result<Stored, RequestError> {
    let bytes =
        batch.encode(producer).map_err(|e| RequestError::internal("encode a batch", &e.to_string()))?;
    // The request is authorized and charged already, and its sender may not be allowed to read.
    let ctx = RequestContext::system(ctx.deadline.at_most(ATTEMPT));
    let written = match messages.writes.append_at_owner(&ctx, &topic.name, id, bytes).await {
        Ok(written) => written,
        Err(error) => {
            return match error.code() {
                ErrorCode::DuplicateSequence => Ok(Stored::Earlier),
                ErrorCode::OutOfOrderSequence => Err(reused()),
                ErrorCode::ProducerFenced => Err(superseded()),
                _ => Err(error),
            };
        }
    };
    let base = written.base_offset;
    if written.duplicate && base.0 < 0 {
        return Ok(Stored::Earlier);
    }
    if written.duplicate && duplicates::differs(messages, &ctx, topic, id, base, batch).await? {
        return Err(reused());
    }
    Ok(Stored::At((base.0 >= 0).then_some(base)))
}

fn reused() -> RequestError {
    let why = "it was already used for other records, so these were not written";
    let allowed = "the same publisher for an unchanged request, and the next one for any other";
    RequestError::field(ErrorCode::OutOfOrderSequence, "publisher", why, allowed)
}

fn superseded() -> RequestError {
    let why = "the partition has a later request of this publisher";
    RequestError::field(ErrorCode::ProducerFenced, "publisher", why, "the one that was returned last")
}
