//! Creates the topics in which coordinators store their state.

use tidemill_types::{
    Cleanup, CleanupPolicy, Replication, TopicConfig, TopicName,
    meta::{Command, Rejection, Reply},
};

use super::Metadata;
use crate::{deadline::Deadline, error::RequestError, limits};

/// The size at which its ledgers roll. A new coordinator has to read everything that is not compacted yet.
const ROLL_BYTES: u64 = 8 << 20;

impl Metadata {
    /// Creates an internal topic for coordinators.
    pub(crate) async fn create_internal_topic(
        &self,
        name: &TopicName,
        policy: CleanupPolicy,
        deadline: Deadline,
    ) -> Result<Result<Reply, Rejection>, RequestError> {
        // Retention removes nothing from it.
        let config = TopicConfig {
            replication: self.node.config().clamp(Replication::default()),
            retention_ms: i64::try_from(limits::MAX_MS).ok(),
            retention_bytes: None,
            max_message_bytes: Some(limits::MAX_MESSAGE_CEILING),
            roll_bytes: Some(ROLL_BYTES),
            cleanup: Cleanup { policy, ..Cleanup::default() },
            ..TopicConfig::default()
        };
        let command = Command::CreateTopic {
            name: name.clone(),
            partitions: self.node.config().internal_partitions,
            config,
        };
        let reply = deadline.bound(self.client.propose(command)).await;
        let reply = reply.map_err(|_| RequestError::not_ready(&format!("topic {name} is being created")))?;
        reply.map_err(|e| RequestError::quorum(&format!("create topic {name}"), &e))
    }
}
