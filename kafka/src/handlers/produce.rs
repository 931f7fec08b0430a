//! `Produce`. Every write is synced on the ack quorum, whatever its `acks`.

use tidemill_broker_core::{
    PendingWrite, RequestError,
    api::{self, Payload},
};
use tidemill_kafka_wire::{
    Code,
    messages::{ProduceRequest, ProduceResponse, ProducedPartition, ProducedTopic},
};
use tidemill_types::Epoch;

use crate::{
    call::Call,
    codes::{self, Refusal},
    names,
};

/// The writes of a request, by topic and partition.
type Submitted = Vec<(String, Vec<(i32, Result<PendingWrite, Refusal>)>)>;

fn refusal(e: &RequestError) -> Refusal {
    Refusal(codes::write(e), e.to_string())
}

/// Hands each write to its partition, where it is ordered after those of earlier requests.
pub(crate) async fn submit(call: &Call, request: ProduceRequest) -> Submitted {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut writes = Vec::with_capacity(topic.partitions.len());
        for partition in topic.partitions {
            let write = api::ProduceRequest {
                topic: topic.name.clone(),
                topic_id: None,
                partition: Some(names::index(partition.index)),
                epoch: Epoch(0),
                payload: Payload::Batches(partition.records),
            };
            let submitted = match request.acks {
                -1..=1 => call.broker.submit_produce(&call.ctx, write).await.map_err(|e| refusal(&e)),
                acks => Err(Refusal(
                    Code::INVALID_REQUIRED_ACKS,
                    format!("invalid acks {acks}: expected -1, 0 or 1"),
                )),
            };
            writes.push((partition.index, submitted));
        }
        topics.push((topic.name, writes));
    }
    topics
}

/// Waits for the outcome of each write.
pub(crate) async fn finish(call: &Call, submitted: Submitted) -> ProduceResponse {
    let mut topics = Vec::with_capacity(submitted.len());
    for (name, writes) in submitted {
        let mut partitions = Vec::with_capacity(writes.len());
        for (index, write) in writes {
            let stamped_ms = write.as_ref().ok().and_then(|write| write.stamped_ms);
            let result = match write {
                Ok(write) => call.broker.finish_produce(write).await.map_err(|e| refusal(&e)),
                Err(refused) => Err(refused),
            };
            let base_offset = result.as_ref().map_or(-1, |produced| produced.outcome.base_offset.0);
            let append_time_ms = stamped_ms.filter(|_| result.is_ok()).unwrap_or(-1);
            let (error, message) = codes::outcome(result);
            // With a log start, clients can tell that retention, and not a loss, made the partition forget their producer.
            let log_start = call.broker.log_start(&name, names::index(index)).map_or(-1, |offset| offset.0);
            partitions.push(ProducedPartition {
                index,
                error,
                base_offset,
                append_time_ms,
                log_start,
                message,
                ..Default::default()
            });
        }
        topics.push(ProducedTopic { name, partitions });
    }
    ProduceResponse { topics, throttle_ms: 0 }
}
