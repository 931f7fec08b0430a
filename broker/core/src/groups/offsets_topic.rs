//! The offsets topic, created by the first broker that needs it.

use tidemill_types::{
    Cleanup, CleanupPolicy, ErrorCode, OFFSETS_TOPIC, Replication, TopicConfig, TopicName,
    meta::{Command, Rejection, Reply},
};

use crate::{
    broker::Broker, deadline::Deadline, error::RequestError, limits, names::topic_name, route::Topic,
};

/// The size at which its ledgers roll. A new coordinator has to read everything that is not compacted yet.
const ROLL_BYTES: u64 = 8 << 20;

/// Returns the offsets topic, and creates it if necessary. Its partition count never changes, because groups would move to
/// other coordinators.
pub(super) async fn get_or_create(broker: &Broker, deadline: Deadline) -> Result<Topic, RequestError> {
    if let Ok(topic) = broker.topic(OFFSETS_TOPIC) {
        return Ok(topic);
    }
    let name = topic_name(OFFSETS_TOPIC)?;
    let mut reply = create(broker, &name, CleanupPolicy::Compact, deadline).await?;
    // Below the feature level of compaction, coordinators write snapshots instead.
    if let Err(Rejection::FeatureLevel { .. }) = reply {
        reply = create(broker, &name, CleanupPolicy::Delete, deadline).await?;
    }
    // If it exists, another broker was faster.
    if let Err(e) = reply.map_err(|r| RequestError::rejected(&format!("create topic {name}"), &r))
        && e.code() != ErrorCode::TopicExists
    {
        return Err(e);
    }
    broker.wait_until(deadline, || broker.topic(OFFSETS_TOPIC).is_ok()).await;
    broker.topic(OFFSETS_TOPIC).map_err(|_| being_created())
}

fn being_created() -> RequestError {
    RequestError::not_ready(&format!("topic {OFFSETS_TOPIC} is being created"))
}

/// Creates an internal topic for coordinators.
pub(crate) async fn create(
    broker: &Broker,
    name: &TopicName,
    policy: CleanupPolicy,
    deadline: Deadline,
) -> Result<Result<Reply, Rejection>, RequestError> {
    // Retention removes nothing from it.
    let config = TopicConfig {
        replication: broker.config.clamp(Replication::default()),
        retention_ms: i64::try_from(limits::MAX_MS).ok(),
        retention_bytes: None,
        max_message_bytes: Some(limits::MAX_MESSAGE_CEILING),
        roll_bytes: Some(ROLL_BYTES),
        cleanup: Cleanup { policy, ..Cleanup::default() },
        ..TopicConfig::default()
    };
    let command =
        Command::CreateTopic { name: name.clone(), partitions: broker.config.internal_partitions, config };
    let reply = deadline.bound(broker.client.propose(command)).await;
    let reply = reply.map_err(|_| RequestError::not_ready(&format!("topic {name} is being created")))?;
    reply.map_err(|e| RequestError::quorum(&format!("create topic {name}"), &e))
}
