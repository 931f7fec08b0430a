//! The only requests that change a source. The client has no version for them, and only the revert can reach this module.

use bytes::Bytes;
use tidemill_kafka_wire::{Code, Request, messages::*, unescape_group_id};
use tidemill_types::{GroupName, Offset};

use crate::{
    client::{Pool, SourceError, check_code},
    tools::run::{Result, source_failed, unavailable, wire_index},
};

/// How long the source waits for its replicas. A connection waits for at least 15 seconds.
const PRODUCE_TIMEOUT_MS: i32 = 10_000;

/// Sends a request once, in the newest version from `min` to `max` that the broker has.
async fn call<R: Request>(
    pool: &Pool,
    broker: i32,
    (min, max): (i16, i16),
    request: &R,
) -> Result<R::Response> {
    let mut connection = pool.lease(broker).await.map_err(source_failed)?;
    let common = connection.offered(R::API).filter(|(oldest, newest)| *oldest <= max && *newest >= min);
    let (_, newest) =
        common.ok_or_else(|| source_failed(SourceError::Unsupported { api: R::API, min, max }))?;
    let (response, _) = connection.call_in(newest.min(max), request).await.map_err(source_failed)?;
    pool.release(connection);
    Ok(response)
}

async fn any_broker(pool: &Pool) -> Result<i32> {
    let metadata = pool.metadata(Some(Vec::new())).await.map_err(source_failed)?;
    metadata.brokers.first().map(|broker| broker.id).ok_or_else(|| unavailable("the source lists no broker"))
}

pub(super) async fn new_producer(pool: &Pool) -> Result<(i64, i16)> {
    let response = call(pool, any_broker(pool).await?, (0, 4), &InitProducerIdRequest::default()).await?;
    check_code(response.error, "start an idempotent producer")?;
    Ok((response.producer_id, response.producer_epoch))
}

/// Returns the batch's offset once all replicas have it, or `None` if the source does not know its producer.
pub(super) async fn produce(
    pool: &Pool,
    leader: i32,
    (topic, index): (&str, u32),
    records: Bytes,
) -> Result<Option<Offset>> {
    let partitions = vec![ProducePartition { index: wire_index(index), records }];
    let topics = vec![ProduceTopic { name: topic.to_owned(), partitions }];
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, topics };
    let response = call(pool, leader, (7, 11), &request).await?;
    let result = response.topics.first().and_then(|topic| topic.partitions.first());
    let result = result.ok_or_else(|| unavailable("the source's response to a write is empty"))?;
    if result.error == Code::UNKNOWN_PRODUCER_ID {
        return Ok(None);
    }
    check_code(result.error, &format!("append to {topic}/{index}"))?;
    Ok(Some(Offset(result.base_offset)))
}

/// Commits as an administrator does, which the source refuses while the group has members.
pub(super) async fn commit(pool: &Pool, group: &GroupName, topic: &CommitTopic) -> Result<()> {
    let (id, action) = (unescape_group_id(group.as_str()), format!("commit the offsets of group {group}"));
    let request = FindCoordinatorRequest { key: id.clone(), ..Default::default() };
    let coordinator = call(pool, any_broker(pool).await?, (1, 3), &request).await?;
    check_code(coordinator.error, &action)?;
    let request = OffsetCommitRequest { group: id, topics: vec![topic.clone()], ..Default::default() };
    let response = call(pool, coordinator.broker, (5, 9), &request).await?;
    let results: Vec<_> = response.topics.iter().flat_map(|topic| &topic.partitions).collect();
    if results.len() != topic.partitions.len() {
        return Err(unavailable(format!("cannot {action}: the source's response is incomplete")));
    }
    results.iter().try_for_each(|result| check_code(result.error, &action)).map_err(source_failed)
}
