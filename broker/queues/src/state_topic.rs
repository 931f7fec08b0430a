//! The topic that stores the state of all queues. The first broker that needs it creates it.

use tidemill_broker_base::{
    access::RequestContext,
    error::RequestError,
    metadata::{InternalTopic, Metadata, Topic},
};
use tidemill_record::partition_for_key;
use tidemill_types::{CleanupPolicy, GroupName, PartitionId};

pub(super) const NAME: &str = tidemill_types::QUEUE_STATE_TOPIC;

/// The internal topic of the queue coordinators.
pub const STATE: InternalTopic = InternalTopic {
    name: NAME,
    // Small, because space comes back by whole ledgers after a snapshot.
    roll_bytes: 32 << 20,
    // Only a snapshot moves the log start.
    cleanup: CleanupPolicy::Delete,
    older_cleanup: None,
};

/// The partition that holds a queue. Its owner is the queue's coordinator.
pub(super) fn partition_of(topic: &Topic, queue: &GroupName) -> PartitionId {
    PartitionId { topic: topic.id, index: partition_for_key(queue.as_str().as_bytes(), topic.count) }
}

/// The topic, which is created on first use.
pub(super) async fn get(metadata: &Metadata, ctx: &RequestContext) -> Result<Topic, RequestError> {
    let found = metadata.get_or_create(&STATE, ctx.deadline).await;
    // An unknown outcome of the creation must not look like one of the request that needs the topic.
    found.map_err(|e| if e.code().retryable() { STATE.being_created() } else { e })
}
