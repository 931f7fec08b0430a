//! Publishing: validate the whole request, split it by partition, and queue each part for that partition's sender.

mod atomic;
mod content;
mod duplicates;
mod earlier;
mod fingerprint;
mod gate;
mod outputs;
mod pipelined;
mod producers;
mod recent;
mod routed;
mod runs;
mod sender;
mod sequenced;
mod split;
mod transactional;
mod turns;
mod window;

use std::{
    collections::BTreeMap,
    num::NonZeroU32,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{Published, Record, RecordRef, RequestSequence},
    error::RequestError,
    limits,
    memory::Charge,
    metadata::{Topic, UsagePath},
    metrics::usage::{Direction, Place, UsageMeter},
    names::user_topic_name,
    routing::{leaves_doubt, with_retry_deadline},
};
use tidemill_record::{BatchBuilder, HEADER_BYTES, Limits, Provenance, partition_for_key};
use tidemill_types::{ErrorCode, PartitionId};
use tokio::time::Instant;

use self::{routed::Routed, turns::Turn};
use super::{
    Messages,
    submission::{header_refs, size_bound},
};
use crate::produce::{LengthCheck, RoomPermit, trace};

pub(super) use self::{
    atomic::ATOMIC_TIMEOUT,
    earlier::Checksums,
    gate::Gates,
    outputs::{AcceptedOutputs, OutputBatches},
    producers::ProducerPool,
    turns::Turns,
};
pub use self::{content::ContentWriter, duplicates::cannot_compare, fingerprint::earlier_fingerprint};
pub use self::{fingerprint::fingerprint, gate::MAX_REQUESTS_IN_FLIGHT};

/// Memory that a record or a header takes besides its bytes.
const ITEM_OVERHEAD: usize = 192;
/// Routed messages can wait for their partition without a limit, and their publisher is charged for them too. After this time
/// they return their memory, so that an unavailable partition does not stop the writes to others.
const ROUTED_CHARGE_TIME: Duration = Duration::from_secs(1);
/// How long writes in progress may take to finish when the broker stops.
const STOP_GRACE: Duration = Duration::from_secs(2);

impl Messages {
    /// Writes each record to the partition of its key, wherever that is, and retries until shortly before the deadline.
    /// Returns one result per record. After a record fails, all later records for the same partition fail too.
    ///
    /// # Errors
    /// The request is invalid, and nothing was written; or every record failed.
    pub fn publish<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        self.publish_to(ctx, topic, records, None, None)
    }

    /// Like [`Self::publish`]. With `partition`, all records go there. With `request`, a repetition writes nothing twice.
    ///
    /// # Errors
    /// As [`Self::publish`]; `UNKNOWN_PARTITION`.
    pub fn publish_to<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
        partition: Option<u32>,
        request: Option<RequestSequence>,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        Box::pin(async move {
            if self.metadata.topic(topic).is_err() {
                // Its queues may be as new as the topic.
                authorize(ctx, Permission::Write, Resource::Topic(topic))?;
                user_topic_name("topic", topic)?;
                Box::pin(self.topic_with(ctx, topic, None)).await?;
            }
            let writer = self.content_writer(topic);
            let publish = match (&writer, request) {
                (Some(writer), _) => writer.publish(ctx, topic, records, partition, request),
                (None, Some(request)) => self.publish_sequenced(
                    ctx,
                    topic,
                    records,
                    (request, partition),
                    Provenance::Client,
                    None,
                ),
                (None, None) => {
                    self.publish_as(ctx, topic, records, partition, LengthCheck::Needed, Provenance::Client)
                }
            };
            publish.await
        })
    }

    /// [`Self::publish`] for records whose broker headers this broker has written. It can leave out the length limits of the
    /// topic's queues.
    pub fn publish_with<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
        check: LengthCheck,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        self.publish_as(ctx, topic, records, None, check, Provenance::Broker)
    }

    /// [`Self::publish_to`] without a sequence, for any writer.
    pub fn publish_as<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
        partition: Option<u32>,
        check: LengthCheck,
        provenance: Provenance,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        Box::pin(async move {
            let routing = Routing { partition, ..Routing::default() };
            let mut routed = self.route_records(ctx, topic, records, routing, check, provenance).await?;
            let (ctx, routed_charge) = (routed.ctx.clone(), routed.routed_charge.take());
            let mut ended = pin!(async {
                tokio::select! {
                    biased;
                    () = given_up(&ctx, routed_charge) => {}
                    () = async { self.node.stopping().cancelled().await; tokio::time::sleep(STOP_GRACE).await; } => {}
                }
            });
            let mut has_ended = false;
            loop {
                if !has_ended {
                    for (&index, submission) in &routed.parts {
                        sender::submit(
                            self,
                            PartitionId { topic: routed.topic.id, index },
                            submission.clone(),
                        );
                    }
                    tokio::select! {
                        biased;
                        () = async { for s in routed.parts.values() { s.finished().await; } } => {}
                        () = &mut ended => has_ended = true,
                    }
                }
                if let Some(results) = routed.finish(self).await? {
                    return total_failure(&results).map_or(Ok(results), Err);
                }
            }
        })
    }

    /// An existing topic that has `partition`, if one is named.
    pub async fn topic_with(
        &self,
        ctx: &RequestContext,
        name: &str,
        partition: Option<u32>,
    ) -> Result<Topic, RequestError> {
        let topic = self.metadata.existing_topic(ctx, "topic", name).await?;
        let Some(index) = partition.filter(|index| *index >= topic.count.get()) else { return Ok(topic) };
        self.metadata.refresh_metadata(ctx).await?;
        let topic = self.metadata.topic(name)?;
        topic.partition(index)?;
        Ok(topic)
    }

    /// The topic of an authorized request, with the number of partitions that it is routed over.
    async fn routed_topic(
        &self,
        ctx: &RequestContext,
        name: &str,
        routing: Routing<'_>,
    ) -> Result<Topic, RequestError> {
        let topic = self.topic_with(ctx, name, routing.partition).await?;
        match routing.request {
            Some(request) => Box::pin(self.as_routed(ctx, topic, request)).await,
            None => Ok(topic),
        }
    }

    /// The turn of a request that has records without a key, and nothing else that decides their partition.
    fn take_turn(&self, topic: &Topic, routing: Routing<'_>, records: &[Record]) -> Option<Turn> {
        if routing.partition.is_some() || routing.default_key.is_some() {
            return None;
        }
        let bytes: usize = records.iter().filter(|record| record.key.is_none()).map(size_bound).sum();
        let next = || self.turn.fetch_add(1, Ordering::Relaxed);
        (bytes > 0).then(|| self.turns.take(topic.id, bytes, Instant::now(), next))
    }

    fn partitioner(&self, topic: &Topic, routing: Routing<'_>, turn: Option<&Turn>) -> Partitioner {
        // It holds whatever the topic's setting and owners are by now, because an earlier attempt may have used it.
        let chosen = routing.request.filter(|r| r.topic_id == topic.id).and_then(|r| r.keyless_partition);
        let keyless = match (chosen, routing.default_key, turn.map(|turn| turn.number)) {
            (Some(index), ..) => index,
            (None, Some(key), _) => partition_for_key(key, topic.count),
            (None, None, Some(turn)) => {
                self.metadata.local_partition(topic, turn.into()).unwrap_or(turn % topic.count)
            }
            // No record needs it.
            (None, None, None) => 0,
        };
        Partitioner { fixed: routing.partition, keyless, count: topic.count }
    }

    /// Authorizes and validates a request, reserves its memory, and splits it by partition.
    async fn route_records(
        &self,
        ctx: &RequestContext,
        topic: &str,
        mut records: Vec<Record>,
        routing: Routing<'_>,
        check: LengthCheck,
        provenance: Provenance,
    ) -> Result<Routed, RequestError> {
        authorize(ctx, Permission::Write, Resource::Topic(topic))?;
        user_topic_name("topic", topic)?;
        RequestError::check_count("records", records.len(), 1, limits::MAX_RECORDS)?;
        let ctx = with_retry_deadline(ctx);
        let topic = self.routed_topic(&ctx, topic, routing).await?;
        trace::add_to_all(&ctx, &mut records, topic.max_batch);
        let admitted = match routing.refusal {
            Some(refusal) => Err(refusal.clone()),
            None => self.admit(&ctx, &topic, &mut records, check, provenance, routing.is_pipelined).await,
        };
        let (permits, charge, refusal) = match admitted {
            Ok((permits, charge)) => (permits, charge, None),
            // An earlier attempt may have been stored before the queue was full or the rule applied.
            Err(error) if routing.request.is_some() && !leaves_doubt(&error) => {
                (Vec::new(), Charge::default(), Some(error))
            }
            Err(error) => return Err(error),
        };

        let turn = self.take_turn(&topic, routing, &records);
        let partitioner = self.partitioner(&topic, routing, turn.as_ref());
        let (charge, routed_charge) =
            if ctx.give_up.is_some() { (Arc::default(), Some(charge)) } else { (Arc::new(charge), None) };
        let mut routed = Routed {
            ctx,
            topic,
            partitioner,
            provenance,
            charge,
            routed_charge,
            _permits: permits,
            _turn: turn,
            refusal,
            parts: BTreeMap::new(),
            routes: Vec::new(),
            routed_over: 0,
            earlier: Vec::new(),
        };
        routed.split(self, records);
        Ok(routed)
    }

    /// The meter for the records that this broker sends to a partition for a client.
    pub fn write_meter(&self, ctx: &RequestContext, topic: &Topic, index: u32) -> UsageMeter {
        let path = UsagePath::Owner(PartitionId { topic: topic.id, index });
        self.metadata.usage_meter(ctx, Place::Topic(&topic.name), Direction::Written, path)
    }

    /// Validates new records, and reserves their room in queues, and their memory unless the caller `has_memory` for them.
    async fn admit(
        &self,
        ctx: &RequestContext,
        topic: &Topic,
        records: &mut [Record],
        check: LengthCheck,
        provenance: Provenance,
        has_memory: bool,
    ) -> Result<(Vec<RoomPermit>, Charge), RequestError> {
        let memory = validate(topic, records, self.node.clock().realtime_ms())?;
        let records = &*records;
        // The owner checks this too, but there the record would take the rest of its batch with it.
        self.writes.check_record_timing(topic, records, provenance)?;
        // Sends and exchanges have validated their records, and dead letters are exempt.
        if provenance == Provenance::Client && topic.schemas.is_some() {
            self.writes.check_record_schemas(ctx, topic, (Some("records"), records), Instant::now()).await?;
        }
        let permits = match check {
            LengthCheck::Needed => {
                self.writes.check_storage(topic)?;
                self.writes.admit_records(topic, records, None, ctx.deadline).await?
            }
            LengthCheck::Done => Vec::new(),
        };
        let charge = if has_memory { Charge::default() } else { self.reserve_memory(ctx, memory).await? };
        Ok((permits, charge))
    }

    async fn reserve_memory(&self, ctx: &RequestContext, bytes: usize) -> Result<Charge, RequestError> {
        let charge = self.publish_budget.charge(ctx.holder.as_ref(), bytes);
        ctx.deadline.at_most(self.node.config().produce_wait()).bound(charge).await.map_err(|_| {
            RequestError::overloaded(
                "too many published records are waiting to be written; nothing was written",
            )
        })
    }
}

async fn given_up(ctx: &RequestContext, routed_charge: Option<Charge>) {
    if let Some(_charge) = routed_charge {
        ctx.deadline.at_most(ROUTED_CHARGE_TIME).wait().await;
    }
    ctx.deadline.wait().await;
    if let Some(give_up) = &ctx.give_up {
        give_up.cancelled().await;
    }
}

/// How a request's records are assigned to partitions.
#[derive(Clone, Copy, Default)]
struct Routing<'a> {
    /// Takes all records, whatever their keys are.
    partition: Option<u32>,
    /// Stands in for the key of records without one. Otherwise they go to the next partition in turn.
    default_key: Option<&'a [u8]>,
    /// Fixes the number of partitions, and may name the one for records without a key.
    request: Option<RequestSequence>,
    /// With `request`: why the caller allows no new records.
    refusal: Option<&'a RequestError>,
    /// With `request`: it comes from [`Messages::publish_batch`], which has reserved its memory.
    is_pipelined: bool,
}

/// Chooses the partition of each record of a request.
#[derive(Clone, Copy)]
struct Partitioner {
    /// Takes all records, whatever their keys are.
    fixed: Option<u32>,
    /// Takes the records without a key.
    keyless: u32,
    count: NonZeroU32,
}

impl Partitioner {
    #[inline]
    fn partition_of(self, key: Option<&[u8]>) -> u32 {
        self.fixed.unwrap_or_else(|| key.map_or(self.keyless, |key| partition_for_key(key, self.count)))
    }

    /// The count that a write carries, given whether any of its records has a key.
    fn routed_over(self, has_keys: bool) -> u32 {
        if has_keys && self.fixed.is_none() { self.count.get() } else { 0 }
    }
}

/// The error for the whole request if no record was written. An unknown outcome must not be hidden by another error.
fn total_failure<'a>(results: impl IntoIterator<Item = &'a Published>) -> Option<RequestError> {
    let errors: Vec<&RequestError> =
        results.into_iter().map(|r| r.offset.as_ref().err()).collect::<Option<_>>()?;
    errors.iter().find(|e| e.code() == ErrorCode::OutcomeUnknown).or(errors.first()).map(|e| (*e).clone())
}

/// Checks every record and fills in missing timestamps. Returns the memory that the records and their batches need.
pub fn validate(topic: &Topic, records: &mut [Record], now_ms: i64) -> Result<usize, RequestError> {
    let empty = BatchBuilder::new(Limits::DEFAULT);
    let mut memory = 0;
    for (i, record) in records.iter_mut().enumerate() {
        if record.timestamp_ms == 0 {
            record.timestamp_ms = now_ms;
        }
        let headers = header_refs(record);
        let r = RecordRef::of(record, &headers);
        let size = empty.record_size(r.timestamp_ms, r.key, r.value, r.headers);
        check_record(topic, i, &r, size)?;
        memory += record_memory(size, headers.len());
    }
    Ok(memory)
}

/// The memory of a decoded record and of its part of a batch.
fn record_memory(size: usize, headers: usize) -> usize {
    2 * size + ITEM_OVERHEAD * (1 + headers)
}

/// Checks the record with the index `i`, which takes `size` bytes as the first of a batch.
fn check_record(topic: &Topic, i: usize, r: &RecordRef<'_>, size: usize) -> Result<(), RequestError> {
    if r.timestamp_ms < 0 {
        let allowed = "milliseconds since the Unix epoch, or 0 for the broker's time";
        return Err(RequestError::invalid(&format!("records[{i}].timestamp_ms"), r.timestamp_ms, allowed));
    }
    if r.headers.len() > limits::MAX_HEADERS {
        RequestError::check_count(&format!("records[{i}].headers"), r.headers.len(), 0, limits::MAX_HEADERS)?;
    }
    if topic.compacted && r.key.is_none() {
        let field = format!("records[{i}].key");
        return Err(RequestError::field(ErrorCode::KeyRequired, &field, "the topic is compacted", "a key"));
    }
    if HEADER_BYTES + size > topic.max_batch {
        let why = format!("the record takes {} bytes in a batch", HEADER_BYTES + size);
        let allowed = format!("at most {} bytes, the topic's max.message.bytes", topic.max_batch);
        return Err(RequestError::field(
            ErrorCode::MessageTooLarge,
            &format!("records[{i}]"),
            &why,
            &allowed,
        ));
    }
    Ok(())
}
