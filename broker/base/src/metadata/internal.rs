//! Creates the topics in which coordinators store their state.

use tidemill_types::{Cleanup, CleanupPolicy, ErrorCode, Replication, TopicConfig, meta::Command};

use super::{Metadata, Topic};
use crate::{deadline::Deadline, error::RequestError, limits, names::topic_name};

/// A topic for coordinators. Retention removes nothing from it, and its partition count never changes, because what it holds
/// would move to other coordinators.
pub struct InternalTopic {
    /// The topic's name.
    pub name: &'static str,
    /// The size at which its ledgers roll.
    pub roll_bytes: u64,
    /// The cleanup policy with which it is created.
    pub cleanup: CleanupPolicy,
    /// The policy that it has if it was created before `cleanup` existed. A rebuild recognises the topic by either.
    pub older_cleanup: Option<CleanupPolicy>,
}

impl InternalTopic {
    /// The configuration that it is created with.
    pub fn config(&self, policy: CleanupPolicy, replication: Replication) -> TopicConfig {
        TopicConfig {
            replication,
            retention_ms: i64::try_from(limits::MAX_MS).ok(),
            retention_bytes: None,
            max_message_bytes: Some(limits::MAX_MESSAGE_CEILING),
            roll_bytes: Some(self.roll_bytes),
            cleanup: Cleanup { policy, ..Cleanup::default() },
            ..TopicConfig::default()
        }
    }

    /// The error of a request that came too early.
    pub fn being_created(&self) -> RequestError {
        RequestError::not_ready(&format!("topic {} is being created", self.name))
    }
}

impl Metadata {
    /// Returns an internal topic. The first broker that needs it creates it.
    pub async fn get_or_create(
        &self,
        topic: &InternalTopic,
        deadline: Deadline,
    ) -> Result<Topic, RequestError> {
        if let Ok(found) = self.topic(topic.name) {
            return Ok(found);
        }
        let action = format!("create topic {}", topic.name);
        let config = topic.config(topic.cleanup, self.node.config().clamp(Replication::default()));
        let (name, partitions) = (topic_name(topic.name)?, self.node.config().internal_partitions);
        let sent =
            deadline.bound(self.client.propose(Command::CreateTopic { name, partitions, config })).await;
        let reply =
            sent.map_err(|_| topic.being_created())?.map_err(|e| RequestError::quorum(&action, &e))?;
        // If it exists, another broker was faster.
        if let Err(e) = reply.map_err(|r| RequestError::rejected(&action, &r))
            && e.code() != ErrorCode::TopicExists
        {
            return Err(e);
        }
        self.wait_until(deadline, || self.topic(topic.name).is_ok()).await;
        self.topic(topic.name).map_err(|_| topic.being_created())
    }
}
