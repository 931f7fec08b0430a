//! The topic that stores the state of all queues. The first broker that needs it creates it.

use tidemill_record::partition_for_key;
use tidemill_types::{ErrorCode, GroupName, PartitionId, Replication, TopicConfig, meta::Command};

use super::Queues;
use crate::{access::RequestContext, error::RequestError, limits, metadata::Topic, names::topic_name};

pub(super) const NAME: &str = tidemill_types::QUEUE_STATE_TOPIC;
/// Small, because space comes back by whole ledgers after a snapshot.
const ROLL_BYTES: u64 = 32 << 20;

/// The partition that holds a queue. Its owner is the queue's coordinator.
pub(super) fn partition_of(topic: &Topic, queue: &GroupName) -> PartitionId {
    PartitionId { topic: topic.id, index: partition_for_key(queue.as_str().as_bytes(), topic.count) }
}

/// Call it only for an existing queue, which proves that the feature level allows the topic's records.
pub(super) async fn get_or_create(queues: &Queues, ctx: &RequestContext) -> Result<Topic, RequestError> {
    if let Ok(topic) = queues.metadata.topic(NAME) {
        return Ok(topic);
    }
    let config = TopicConfig {
        replication: queues.node.config().clamp(Replication::default()),
        // Only a snapshot moves the log start.
        retention_ms: i64::try_from(limits::MAX_MS).ok(),
        max_message_bytes: Some(limits::MAX_MESSAGE_CEILING),
        roll_bytes: Some(ROLL_BYTES),
        ..TopicConfig::default()
    };
    let partitions = queues.node.config().internal_partitions;
    let command = Command::CreateTopic { name: topic_name(NAME)?, partitions, config };
    let not_yet = || RequestError::not_ready(&format!("topic {NAME} is being created"));
    match queues.metadata.propose(ctx, &format!("create topic {NAME}"), command).await {
        Err(e) if e.code().retryable() => return Err(not_yet()),
        Err(e) if e.code() != ErrorCode::TopicExists => return Err(e),
        _ => {}
    }
    queues.metadata.wait_until(ctx.deadline, || queues.metadata.topic(NAME).is_ok()).await;
    queues.metadata.topic(NAME).map_err(|_| not_yet())
}
