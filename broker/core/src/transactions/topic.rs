//! The transactions topic, and which of its partitions holds an id.

use tidemill_record::partition_for_key;
use tidemill_transaction::{Producer, TRANSACTIONS_TOPIC, TransactionalId};
use tidemill_types::{
    CleanupPolicy, ErrorCode, PartitionId,
    meta::{Answer, Query},
};

use super::Transactions;
use crate::{access::RequestContext, error::RequestError, metadata::Topic, names::topic_name};

/// The feature level of transactions. Nothing of a transaction is stored before the topic exists, so its creation is the only check.
const LEVEL: u32 = 9;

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

/// The topic, which is created if necessary.
pub(super) async fn get_or_create(
    transactions: &Transactions,
    ctx: &RequestContext,
) -> Result<Topic, RequestError> {
    if let Ok(topic) = transactions.metadata.topic(TRANSACTIONS_TOPIC) {
        return Ok(topic);
    }
    let action = format!("create topic {TRANSACTIONS_TOPIC}");
    let cluster = ctx
        .deadline
        .bound(transactions.metadata.client().read(&Query::Cluster))
        .await
        .map_err(|_| RequestError::deadline())?;
    let (Answer::Cluster(cluster), _) = cluster.map_err(|e| RequestError::quorum(&action, &e))? else {
        return Err(RequestError::unexpected_response(&action));
    };
    if cluster.feature_level < LEVEL {
        let why = format!(
            "transactions need feature level {LEVEL}, but the cluster is at level {}",
            cluster.feature_level
        );
        return Err(RequestError::new(ErrorCode::FeatureLevelTooLow, why));
    }
    let reply = transactions
        .metadata
        .create_internal_topic(&topic_name(TRANSACTIONS_TOPIC)?, CleanupPolicy::Compact, ctx.deadline)
        .await?;
    // If it exists, another broker was faster.
    if let Err(e) = reply.map_err(|r| RequestError::rejected(&action, &r))
        && e.code() != ErrorCode::TopicExists
    {
        return Err(e);
    }
    transactions
        .metadata
        .wait_until(ctx.deadline, || transactions.metadata.topic(TRANSACTIONS_TOPIC).is_ok())
        .await;
    transactions
        .metadata
        .topic(TRANSACTIONS_TOPIC)
        .map_err(|_| RequestError::not_ready(&format!("topic {TRANSACTIONS_TOPIC} is being created")))
}
