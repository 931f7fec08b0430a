//! `ListOffsets`, `OffsetForLeaderEpoch` and `DeleteRecords`.

use tidemill_broker_core::{
    api::{FoundOffset, Isolation, OffsetQuery},
    limits,
};
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_partition_log::OffsetSpec;
use tidemill_types::{ErrorCode, Offset};

use super::fetch::isolation;
use crate::{call::Call, codes, names};

/// The timestamp that asks for the log start.
const EARLIEST: i64 = -2;
/// The timestamp that asks for the record with the largest timestamp.
const LARGEST_TIMESTAMP: i64 = -3;
/// Searches for the largest timestamp that run together. Each copies its query several times.
const SEARCHES_AT_ONCE: usize = 1_000;

fn query(topic: &str, index: i32, leader_epoch: i32, spec: OffsetSpec, isolation: Isolation) -> OffsetQuery {
    OffsetQuery {
        topic: topic.to_owned(),
        topic_id: None,
        partition: names::index(index),
        epoch: names::epoch(leader_epoch),
        spec,
        isolation,
    }
}

/// Returns a function that yields the result of each query in turn.
async fn look_up(
    call: &Call,
    queries: Vec<OffsetQuery>,
) -> impl FnMut() -> Result<FoundOffset, Code> + use<> {
    let mut results = Vec::with_capacity(queries.len());
    for chunk in queries.chunks(limits::MAX_LIST_OFFSETS) {
        match call.broker.reads().list_offsets(&call.ctx, chunk.to_vec()).await {
            Ok(found) => results.extend(found.into_iter().map(|result| result.map_err(|e| codes::read(&e)))),
            Err(e) => results.extend(std::iter::repeat_n(Err(codes::read(&e)), chunk.len())),
        }
    }
    let mut results = results.into_iter();
    move || results.next().unwrap_or(Err(Code::UNKNOWN_SERVER_ERROR))
}

pub(crate) async fn list_offsets(call: Call, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let (mut queries, mut searches) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        for p in &topic.partitions {
            let spec = match p.timestamp {
                -1 => OffsetSpec::Latest,
                EARLIEST => OffsetSpec::Earliest,
                ms => OffsetSpec::Timestamp(ms),
            };
            let list = if p.timestamp == LARGEST_TIMESTAMP { &mut searches } else { &mut queries };
            list.push(query(
                &topic.name,
                p.index,
                p.current_leader_epoch,
                spec,
                isolation(request.isolation_level),
            ));
        }
    }
    let mut next_found = look_up(&call, queries).await;
    let mut largest = Vec::with_capacity(searches.len());
    for chunk in searches.chunks(SEARCHES_AT_ONCE) {
        let found = call.broker.reads().find_largest_timestamps(&call.ctx, chunk.to_vec()).await;
        largest.extend(found.into_iter().map(|result| result.map_err(|e| codes::read(&e))));
    }
    let mut largest = largest.into_iter();
    let mut next = |timestamp| match timestamp {
        LARGEST_TIMESTAMP => largest.next().unwrap_or(Err(Code::UNKNOWN_SERVER_ERROR)),
        _ => next_found(),
    };
    let mut listed = |p: &ListOffsetsPartition| match next(p.timestamp) {
        // These timestamps have a meaning only in later versions.
        Err(Code::INVALID_REQUEST) if p.timestamp < LARGEST_TIMESTAMP => {
            ListedPartition { index: p.index, error: Code::UNSUPPORTED_VERSION, ..Default::default() }
        }
        Ok(FoundOffset { epoch, offset: Some(offset), timestamp_ms }) => ListedPartition {
            index: p.index,
            error: Code::NONE,
            timestamp: timestamp_ms,
            offset: offset.0,
            // librdkafka repeats this lookup when a former leader responds late, and seeks to the result if it differs from the
            // previous one. The epoch of the log start must therefore not change with the owner.
            leader_epoch: if p.timestamp == EARLIEST { -1 } else { names::leader_epoch(epoch) },
        },
        other => {
            ListedPartition { index: p.index, error: other.err().unwrap_or_default(), ..Default::default() }
        }
    };
    let topic = |t: ListOffsetsTopic| ListedTopic {
        partitions: t.partitions.iter().map(&mut listed).collect(),
        name: t.name,
    };
    ListOffsetsResponse { throttle_ms: 0, topics: request.topics.into_iter().map(topic).collect() }
}

/// A record that a consumer has seen is never truncated, so every epoch so far ends at the high watermark.
pub(crate) async fn offset_for_leader_epoch(
    call: Call,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let mut queries = Vec::new();
    for topic in &request.topics {
        queries.extend(topic.partitions.iter().map(|p| {
            query(
                &topic.name,
                p.index,
                p.current_leader_epoch,
                OffsetSpec::Latest,
                Isolation::ReadUncommitted,
            )
        }));
    }
    let mut next = look_up(&call, queries).await;
    let mut end = |p: &EpochPartition| match next() {
        Ok(FoundOffset { epoch, offset: Some(end), .. }) if p.leader_epoch >= 0 => {
            // A later epoch than ours was committed on another cluster. Its offset is still valid if it is within the log.
            let leader_epoch = p.leader_epoch.min(names::leader_epoch(epoch));
            EpochEnd { error: Code::NONE, index: p.index, leader_epoch, end_offset: end.0 }
        }
        other => EpochEnd { index: p.index, error: other.err().unwrap_or_default(), ..Default::default() },
    };
    let topic = |t: EpochTopic| EpochEndTopic {
        partitions: t.partitions.iter().map(&mut end).collect(),
        name: t.name,
    };
    OffsetForLeaderEpochResponse { throttle_ms: 0, topics: request.topics.into_iter().map(topic).collect() }
}

pub(crate) async fn delete_records(call: Call, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let call = call.with_timeout(request.timeout_ms);
    let mut topics = Vec::new();
    for topic in request.topics {
        let mut partitions = Vec::new();
        for DeleteRecordsPartition { index, offset } in topic.partitions {
            let before = (offset != -1).then_some(Offset(offset));
            let result = if names::is_internal(&topic.name) {
                Err(Code::UNKNOWN_TOPIC_OR_PARTITION)
            } else {
                let deleted = call
                    .broker
                    .admin()
                    .delete_records(&call.ctx, &topic.name, names::index(index), before)
                    .await;
                deleted.map_err(|e| match e.code() {
                    ErrorCode::Unsupported => Code::POLICY_VIOLATION,
                    ErrorCode::InvalidArgument => Code::OFFSET_OUT_OF_RANGE,
                    _ => codes::read(&e),
                })
            };
            let log_start = result.map_or(-1, |truncated| truncated.log_start.0);
            partitions.push(TruncatedPartition { index, log_start, error: result.err().unwrap_or_default() });
        }
        topics.push(TruncatedTopic { name: topic.name, partitions });
    }
    DeleteRecordsResponse { throttle_ms: 0, topics }
}
