//! Publishing that a client can repeat through any broker.
//!
//! Each request is one epoch of an idempotent producer, and starts at sequence 0 in every partition. The client therefore
//! needs no state per partition. A partition recognises a repeated request, and refuses an earlier one once it has a later one.

use std::{collections::VecDeque, num::NonZeroU32, sync::Arc};

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{ProducerId, Published, Record, RequestSequence},
    error::RequestError,
    metadata::{Topic, growths::outdated},
    names::user_topic_name,
};
use tidemill_record::{ProducerFields, Provenance};
use tidemill_types::{ErrorCode, Offset, PartitionId, growth::Growths, stable_hash};

use super::{
    Routing,
    duplicates::{Destination, cannot_compare},
    earlier::{Earlier, Share},
    sender::{ATTEMPT, LAST_EPOCH, RETRIES},
    total_failure,
};
use crate::{
    messages::{
        Messages,
        submission::{Batch, Submission},
    },
    produce::LengthCheck,
};

/// The first of the producer ids that the quorum never allocates.
const DERIVED_IDS: i64 = 1 << 62;

/// What became of the next records of a partition.
enum Step {
    /// This attempt has written the batch at this offset.
    Appended(Option<Offset>),
    /// An earlier attempt has written the same records at these offsets. They can be more or fewer than the batch has.
    Found(Vec<Option<Offset>>),
    /// All remaining records fail with this error, and trying again would not change that.
    Failed(RequestError),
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
    pub async fn sequence_for(
        &self,
        ctx: &RequestContext,
        topic: &Topic,
        previous: Option<RequestSequence>,
    ) -> Result<RequestSequence, RequestError> {
        let fields = previous.map(|previous| producer_fields("previous", previous)).transpose()?;
        let last = fields.map(|fields| ProducerId { id: fields.id, epoch: fields.epoch.into() });
        let next = self.writes.init_producer(&ctx.elevated(), last).await?;
        let sequence = next.epoch.unsigned_abs();
        // Not a counter of this broker, so that a repeated response names the same partition while the owners stay.
        let turn = next.id.unsigned_abs().wrapping_add(sequence.into());
        Ok(RequestSequence {
            producer: next.id,
            sequence,
            topic_id: topic.id,
            partitions: topic.count.get(),
            keyless_partition: self.metadata.local_partition(topic, turn),
        })
    }

    /// The topic with the number of partitions that every attempt of the request is routed over.
    pub async fn as_routed(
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
        if let Some(index) = request.keyless_partition.filter(|index| *index >= count.get()) {
            let allowed = format!("0 to {}, as the broker returned it", count.get() - 1);
            return Err(RequestError::invalid("publisher.keyless_partition", index, &allowed));
        }
        Ok(Topic { count, ..topic })
    }

    /// Like [`Self::publish`], except that repeating the request with the same sequence writes nothing twice. With
    /// `refusal`, the records that no earlier attempt has stored fail with that error.
    pub fn publish_sequenced<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
        (request, partition): (RequestSequence, Option<u32>),
        provenance: Provenance,
        refusal: Option<RequestError>,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        Box::pin(async move {
            let producer = producer_fields("publisher", request)?;
            let (key, refusal) = (default_key(request), refusal.as_ref());
            let (default_key, request) = (Some(&key[..]), Some(request));
            let routing = Routing { partition, default_key, request, refusal, is_pipelined: false };
            self.write_sequenced(ctx, topic, records, producer, routing, provenance).await
        })
    }

    /// Writes the request in `routing`, whose first batch in each partition has the fields `producer`.
    pub(super) async fn write_sequenced(
        &self,
        ctx: &RequestContext,
        topic: &str,
        records: Vec<Record>,
        producer: ProducerFields,
        routing: Routing<'_>,
        provenance: Provenance,
    ) -> Result<Vec<Published>, RequestError> {
        let mut routed =
            self.route_records(ctx, topic, records, routing, LengthCheck::Needed, provenance).await?;
        // The request is authorized and charged already.
        let ctx = RequestContext::system(routed.ctx.deadline);
        loop {
            let topic = &routed.topic;
            let producer = self.producer_for(topic, producer);
            // An earlier attempt may have routed the records again.
            let is_outdated =
                || (1..self.metadata.with_growths(topic.id, Growths::count)).contains(&routed.routed_over);
            let refusal =
                routed.refusal.clone().map(|refusal| if is_outdated() { outdated(topic) } else { refusal });
            let mut writes: Vec<BoxFuture<'_, ()>> = Vec::with_capacity(routed.parts.len());
            for (&index, submission) in &routed.parts {
                let id = PartitionId { topic: topic.id, index };
                let to = Destination { messages: self, ctx: &ctx, topic, id };
                let share =
                    Share { to, producer, records: submission.records(), is_pipelined: routing.is_pipelined };
                match &refusal {
                    Some(refusal) => writes.push(Box::pin(refuse_new(share, submission, refusal))),
                    None => writes.push(Box::pin(write_partition(share, submission, 0))),
                }
            }
            join_all(writes).await;
            if let Some(results) = routed.finish(self).await? {
                return total_failure(&results).map_or(Ok(results), Err);
            }
        }
    }

    /// The producer as which a request writes to `topic`. After a growth, each count has an id of its own, so that records which
    /// are routed again start at sequence 0 in their new partitions.
    pub(super) fn producer_for(&self, topic: &Topic, producer: ProducerFields) -> ProducerFields {
        let count = topic.count.get();
        if !self.metadata.with_growths(topic.id, |growths| growths.is_grown(count)) {
            return producer;
        }
        let hash = stable_hash(&[producer.id, count.into()].map(i64::to_be_bytes).concat());
        ProducerFields { id: DERIVED_IDS | (hash >> 2).cast_signed(), ..producer }
    }
}

/// Stands in for the key of records without one, so that every attempt of a request sends them to the same partition.
pub(super) fn default_key(request: RequestSequence) -> Vec<u8> {
    [request.producer, request.sequence.into()].map(i64::to_be_bytes).concat()
}

/// The producer fields of the request's first batch in each partition.
pub(super) fn producer_fields(field: &str, request: RequestSequence) -> Result<ProducerFields, RequestError> {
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

/// Confirms the records that an earlier attempt has stored, and fails the others. The outcomes are left in `submission`.
async fn refuse_new(share: Share<'_>, submission: &Submission, refusal: &RequestError) {
    let attempt = |_: bool| look_up(share, 0, None);
    match RETRIES.run(share.to.ctx.deadline, share.to.messages.node.stopping(), attempt).await {
        Ok(Some(Step::Found(offsets))) => submission.confirm(offsets),
        Ok(Some(Step::Failed(error))) | Err(error) => return submission.fail_rest(&error),
        Ok(_) => {}
    }
    submission.fail_rest(refusal);
}

/// Writes the records of one partition in order, from the index `next` on, and stops at the first failure. The outcomes are left
/// in `submission`, which has those of the earlier records.
pub(super) async fn write_partition(share: Share<'_>, submission: &Arc<Submission>, mut next: usize) {
    let Destination { messages, ctx, topic, .. } = share.to;
    let mut has_appended = false;
    loop {
        let mut queue = VecDeque::from([submission.clone()]);
        let Some(batch) = Batch::fill(&mut queue, topic.max_batch) else { return };
        let attempt = |_: bool| write_batch(share, next, &batch);
        match RETRIES.run(ctx.deadline, messages.node.stopping(), attempt).await {
            Ok(Step::Appended(base)) => {
                if !std::mem::replace(&mut has_appended, true) {
                    share.remember();
                }
                next += batch.records();
                batch.succeed(base);
            }
            Ok(Step::Found(offsets)) => {
                next += offsets.len();
                submission.confirm(offsets);
            }
            Err(error) if has_appended => return batch.fail(&error),
            // If this batch is in doubt, an earlier attempt may also have written those after it.
            Ok(Step::Failed(error)) | Err(error) => return submission.fail_rest(&error),
        }
    }
}

/// Sends the batch that starts with the record at `first` once.
async fn write_batch(share: Share<'_>, first: usize, batch: &Batch) -> Result<Step, RequestError> {
    let Destination { messages, ctx, topic, id } = share.to;
    let bytes = batch.encode(share.fields_at(first));
    let bytes = bytes.map_err(|e| RequestError::internal("encode a batch", &e.to_string()))?;
    let attempt = ctx.with_deadline(ctx.deadline.at_most(ATTEMPT));
    let appended = messages.writes.append_at_owner(&attempt, &topic.name, id, bytes, batch.routed_over).await;
    let (base, refusal) = match appended {
        Ok(written) => {
            let base = (written.base_offset.0 >= 0).then_some(written.base_offset);
            if !written.duplicate {
                return Ok(Step::Appended(base));
            }
            (base.filter(|_| first + batch.records() == share.records.len()), None)
        }
        Err(error) => match error.code() {
            ErrorCode::DuplicateSequence | ErrorCode::OutOfOrderSequence => (None, None),
            ErrorCode::ProducerFenced if share.is_pipelined => (None, Some(superseded())),
            ErrorCode::ProducerFenced => return Err(superseded()),
            _ if error.refuses_new_records() => (None, Some(error)),
            _ => return Err(error),
        },
    };
    let changed = || RequestError::not_ready("the partition's state of the publisher has just changed");
    Box::pin(look_up(share, first, base)).await?.ok_or_else(|| refusal.unwrap_or_else(changed))
}

/// What an earlier attempt has stored for the records from `first` on, if anything.
async fn look_up(share: Share<'_>, first: usize, base: Option<Offset>) -> Result<Option<Step>, RequestError> {
    Ok(match share.find(first, base).await.map_err(cannot_compare)? {
        Earlier::Same(offsets) => (!offsets.is_empty()).then_some(Step::Found(offsets)),
        Earlier::Different => Some(Step::Failed(reused())),
        Earlier::Superseded => return Err(superseded()),
        Earlier::Unknown => Some(Step::Failed(RequestError::outcome_unknown(
            "an earlier request with this publisher was written, but its records can no longer be compared with these",
        ))),
    })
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
