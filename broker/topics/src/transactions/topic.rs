//! The transactions topic, and which of its partitions holds an id.

use tidemill_broker_base::{
    access::RequestContext,
    error::RequestError,
    metadata::{InternalTopic, Topic},
};
use tidemill_record::partition_for_key;
use tidemill_transaction::{Producer, TRANSACTIONS_TOPIC, TransactionalId};
use tidemill_types::{CleanupPolicy, ErrorCode, PartitionId};

use super::Transactions;

/// The internal topic of the transaction coordinators.
pub const TRANSACTIONS: InternalTopic = InternalTopic {
    name: TRANSACTIONS_TOPIC,
    // A new coordinator has to read everything that is not compacted yet.
    roll_bytes: 8 << 20,
    cleanup: CleanupPolicy::Compact,
    older_cleanup: None,
};

pub(super) fn partition_of_id(topic: &Topic, id: &TransactionalId) -> PartitionId {
    PartitionId { topic: topic.id, index: partition_for_key(id.as_str().as_bytes(), topic.count) }
}

/// A coordinator hands out only producer ids that lead back to it.
pub(super) fn partition_of_producer(topic: &Topic, producer: Producer) -> PartitionId {
    let index = producer.id.rem_euclid(topic.count.get().into());
    PartitionId { topic: topic.id, index: u32::try_from(index).unwrap_or(0) }
}

/// The topic, or `UNKNOWN_TRANSACTION` if no producer was ever initialised.
pub(super) async fn existing(
    transactions: &Transactions,
    ctx: &RequestContext,
) -> Result<Topic, RequestError> {
    if let Ok(topic) = transactions.metadata.topic(TRANSACTIONS_TOPIC) {
        return Ok(topic);
    }
    transactions.metadata.refresh_metadata(ctx).await?;
    let unknown = |_| {
        RequestError::new(
            ErrorCode::UnknownTransaction,
            "no transactional id was initialised in this cluster",
        )
    };
    transactions.metadata.topic(TRANSACTIONS_TOPIC).map_err(unknown)
}
