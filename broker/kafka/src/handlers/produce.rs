//! `Produce`. Every write is synced on the ack quorum, whatever its `acks`.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use tidemill_broker_core::{
    Deadline, PendingWrite, RequestError, WriteGroup,
    api::{self, ExpiredProducer, Flow, Payload},
};
use tidemill_kafka_wire::{
    Code,
    messages::{
        ProducePartition, ProduceRequest, ProduceResponse, ProducedPartition, ProducedTopic, RecordError,
    },
};
use tidemill_partition_log::producers::Sequenced;
use tidemill_record::BatchHeader;
use tidemill_types::{
    Epoch, ErrorCode, Subcode,
    user::{Permission, ResourceKind},
};

use super::transactions::flow;
use crate::{
    call::Call,
    codes::{self, Refusal},
    names,
};

/// Partitions of one request that join a transaction at the same time.
const CONCURRENT_PARTITIONS: usize = 64;
/// With `acks=0`, the pause before a write that found no memory or disk space is submitted again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long such a write is repeated while its partition has no owner or is not ready.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A write that its partition has taken.
pub(crate) struct Write {
    /// `None` if a limit has dropped a write with `acks=0`.
    pending: Option<PendingWrite>,
    /// The number of its records, if the client is not told that they are lost.
    unreported: Option<u64>,
    /// The partition refuses an unknown producer only if an earlier batch may be missing.
    awaits_earlier: bool,
}

/// The writes of a request, by topic and partition.
type Submitted = Vec<(String, Vec<(i32, Result<Write, Rejected>)>)>;

/// A refusal, with the index of the record that has caused it.
pub(crate) struct Rejected(Refusal, Option<i32>);

/// The index in a field such as `batches[0].records[3].value`. Clients send one batch for each partition.
fn violating_record(e: &RequestError) -> Option<i32> {
    let (field, _) = e.violation().filter(|_| e.has_subcode(Subcode::SCHEMA_VIOLATION))?;
    field.strip_prefix("batches[0].records[")?.split_once(']')?.0.parse().ok()
}

fn refusal(e: &RequestError) -> Refusal {
    Refusal(codes::write(e), e.to_string())
}

/// Hands each write to its partition, where it is ordered after those of earlier requests.
pub(crate) async fn submit(call: &Call, request: ProduceRequest) -> Submitted {
    if let Some(id) = request.transactional_id.as_ref().filter(|id| !id.is_empty()) {
        if let Err(denied) = call.check(Permission::Write, ResourceKind::Transaction, id) {
            let refused = |p: &ProducePartition| (p.index, Err(Rejected(call.abridge(denied.clone()), None)));
            return request
                .topics
                .into_iter()
                .map(|t| (t.name, t.partitions.iter().map(refused).collect()))
                .collect();
        }
        return Box::pin(submit_in_transaction(call, request)).await;
    }
    let group = new_group(call, &request);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut writes = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let index = partition.index;
            writes.push((index, submit_one(call, &group, request.acks, &topic.name, partition).await));
        }
        topics.push((topic.name, writes));
    }
    topics
}

fn new_group(call: &Call, request: &ProduceRequest) -> WriteGroup {
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    call.broker.writes().new_group(partitions.map(|partition| partition.records.len()))
}

/// A transaction's first write to a partition waits for the coordinator, so the partitions do not wait for each other.
async fn submit_in_transaction(call: &Call, request: ProduceRequest) -> Submitted {
    let group = &new_group(call, &request);
    let (acks, mut writes) = (request.acks, Vec::new());
    for topic in request.topics {
        writes.extend(topic.partitions.into_iter().map(|partition| (topic.name.clone(), partition)));
    }
    let submit = |(topic, partition): (String, ProducePartition)| async move {
        let write = (partition.index, submit_one(call, group, acks, &topic, partition).await);
        (topic, write)
    };
    names::by_topic(
        stream::iter(writes).map(submit).buffered(CONCURRENT_PARTITIONS).collect::<Vec<_>>().await,
    )
}

async fn submit_one(
    call: &Call,
    group: &WriteGroup,
    acks: i16,
    topic: &str,
    partition: ProducePartition,
) -> Result<Write, Rejected> {
    if !(-1..=1).contains(&acks) {
        let why = format!("invalid acks {acks}: expected -1, 0 or 1");
        return Err(Rejected(call.abridge(Refusal(Code::INVALID_REQUIRED_ACKS, why)), None));
    }
    let records = tidemill_record::normalize(&partition.records).map_or(partition.records, Bytes::from);
    let (place, header) = ((topic, partition.index), BatchHeader::parse(&records).ok());
    let unreported = (acks == 0).then(|| header.as_ref().map_or(1, |h| u64::from(h.count.unsigned_abs())));
    let batch = header.as_ref().and_then(Sequenced::of);
    let follows_refused = batch.is_some_and(|batch| call.refused_writes.precede(place, &batch));
    // Such a transaction begins at sequence 0 in every partition, and Kafka insists on that too.
    let has_own_epoch =
        flow(call) == Flow::Implicit && header.is_some_and(|h| h.attributes.is_transactional());
    let write = api::ProduceRequest {
        topic: topic.to_owned(),
        topic_id: None,
        partition: Some(names::index(partition.index)),
        epoch: Epoch(0),
        payload: Payload::Batches(records),
        routed_over: 0,
        // Kafka accepts a producer that it has forgotten, and some of its clients cannot recover from a refusal.
        expired_producer: if follows_refused || has_own_epoch {
            ExpiredProducer::Resume
        } else {
            ExpiredProducer::Adopt
        },
    };
    let submitted = match unreported {
        None => call.broker.writes().submit_in_group(&call.ctx, group, write, flow(call)).await.map(Some),
        Some(records) => Box::pin(submit_unacknowledged(call, group, write, records)).await,
    };
    match batch {
        Some(batch) if follows_refused || submitted.is_err() => call.refused_writes.insert(place, &batch),
        Some(batch) => call.refused_writes.remove(place, &batch),
        None => {}
    }
    submitted
        .map(|pending| Write { pending, unreported, awaits_earlier: follows_refused || !has_own_epoch })
        .map_err(|e| Rejected(call.abridge(refusal(&e)), violating_record(&e)))
}

/// Submits a write whose client has forgotten it. It waits for memory and disk space, and the socket is not read meanwhile.
async fn submit_unacknowledged(
    call: &Call,
    group: &WriteGroup,
    write: api::ProduceRequest,
    records: u64,
) -> Result<Option<PendingWrite>, RequestError> {
    let unavailable = Deadline::within(UNAVAILABLE_TIMEOUT);
    loop {
        let submitted = call.broker.writes().submit_in_group(&call.ctx, group, write.clone(), flow(call));
        let error = match submitted.await {
            Ok(pending) => return Ok(Some(pending)),
            Err(error) => error,
        };
        let waits = match error.code() {
            ErrorCode::DiskFull | ErrorCode::Overloaded => !error.is_length_limit(),
            ErrorCode::NoOwner
            | ErrorCode::NotReady
            | ErrorCode::NotEnoughBookies
            | ErrorCode::NotWritten => !unavailable.passed(),
            _ => false,
        };
        if !waits {
            return drop_unacknowledged(call, records, error).await.map(|()| None);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Reports lost records. After a limit or a schema that the user has set, the connection continues: closing it would also lose the later
/// writes in its socket, which may be for other topics.
async fn drop_unacknowledged(call: &Call, records: u64, error: RequestError) -> Result<(), RequestError> {
    call.broker.exchanges().report_dropped(records, &error).await;
    if error.is_length_limit() || error.is_over_limit() || error.has_subcode(Subcode::SCHEMA_VIOLATION) {
        Ok(())
    } else {
        Err(error)
    }
}

/// Waits for the writes of a request with `acks=0`. Returns why the connection has to close, if it has.
pub(crate) async fn finish_unacknowledged(call: &Call, submitted: Submitted) -> Option<String> {
    let mut failure = None;
    for (_, write) in submitted.into_iter().flat_map(|(_, writes)| writes) {
        let why = match write {
            Ok(Write { pending: Some(pending), unreported, .. }) => {
                let Err(error) = call.broker.writes().finish_produce(pending).await else { continue };
                drop_unacknowledged(call, unreported.unwrap_or(0), error).await.err().map(|e| e.to_string())
            }
            Ok(_) => None,
            Err(Rejected(Refusal(_, why), _)) => Some(why),
        };
        failure = failure.or(why);
    }
    failure
}

async fn outcome(call: &Call, write: Write) -> Result<api::Produced, Refusal> {
    let Write { pending, awaits_earlier, .. } = write;
    let pending =
        pending.ok_or_else(|| refusal(&RequestError::internal("produce", "the write was dropped")))?;
    call.broker.writes().finish_produce(pending).await.map_err(|e| match e.code() {
        // Every client retries this code, and sends the earlier batch first.
        ErrorCode::UnknownProducer if awaits_earlier => Refusal(
            Code::NOT_ENOUGH_REPLICAS,
            "the producer's previous batch may have been refused, and must be written first".to_owned(),
        ),
        _ => refusal(&e),
    })
}

/// Waits for the outcome of each write.
pub(crate) async fn finish(call: &Call, submitted: Submitted) -> ProduceResponse {
    let mut topics = Vec::with_capacity(submitted.len());
    for (name, writes) in submitted {
        let mut partitions = Vec::with_capacity(writes.len());
        for (index, write) in writes {
            let pending = write.as_ref().ok().and_then(|write| write.pending.as_ref());
            let stamped_ms = pending.and_then(|pending| pending.stamped_ms);
            let log_start = pending.map(|pending| pending.log_start);
            let (result, record) = match write {
                Ok(write) => (outcome(call, write).await, None),
                Err(Rejected(refused, record)) => (Err(refused), record),
            };
            let base_offset = result.as_ref().map_or(-1, |produced| produced.outcome.base_offset.0);
            let append_time_ms = match (&result, stamped_ms) {
                // The records of a retry have the time of the first write.
                (Ok(produced), Some(_)) if produced.outcome.duplicate => produced.outcome.append_time_ms,
                (Ok(_), Some(ms)) => ms,
                _ => -1,
            };
            let (error, message) = codes::outcome(result);
            // With a log start, clients can tell that retention, and not a loss, made the partition forget their producer.
            let log_start = log_start
                .filter(|_| error == Code::NONE)
                .or_else(|| call.broker.admin().log_start(&call.ctx, &name, names::index(index)));
            let log_start =
                log_start.filter(|_| error == Code::NONE || call.sees(&name)).map_or(-1, |offset| offset.0);
            partitions.push(ProducedPartition {
                index,
                error,
                base_offset,
                append_time_ms,
                log_start,
                record_errors: record
                    .map(|index| RecordError { index, message: message.clone() })
                    .into_iter()
                    .collect(),
                message,
            });
        }
        topics.push(ProducedTopic { name, partitions });
    }
    ProduceResponse { topics, throttle_ms: 0 }
}
