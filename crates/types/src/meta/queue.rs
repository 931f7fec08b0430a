//! Creates and deletes queues, each with its topic in one step.

use serde::{Deserialize, Serialize};

use crate::{
    GroupConfig, GroupMode, GroupName, GroupRecord, SessionId, Settings, TopicConfig, TopicId, Version,
};

/// The setting with a queue's ID, which distinguishes it from earlier queues with its name.
pub const QUEUE_ID_KEY: &str = "internal.id";
/// The setting of a temporary queue with the session of the broker that holds it. The record ends with that session.
pub const QUEUE_SESSION_KEY: &str = "internal.session";
/// The setting that lists a queue's topics, separated by commas.
pub const QUEUE_TOPICS_KEY: &str = "queue.topics";

/// One element of `Queues`. It is applied completely or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "most changes in a large command create a queue")]
pub enum QueueChange {
    /// Creates a queue. No group may have its name.
    Create {
        /// The name of its group.
        name: GroupName,
        /// The configuration of its group. That of a temporary queue must name the sender's session.
        config: GroupConfig,
        /// The partition count and configuration of a topic to create under the same name, which must be free too.
        topic: Option<(u32, TopicConfig)>,
    },
    /// Deletes a queue. A temporary one can be deleted only by its session.
    #[non_exhaustive]
    Delete {
        /// The name of its group.
        name: GroupName,
        /// The queue's ID, or 0 if it has none. Another queue with the name is not deleted.
        id: u64,
        /// A topic to delete with it, unless that is claimed or gone.
        topic: Option<TopicId>,
        /// If given, the queue's configuration must have this version.
        version: Option<Version>,
    },
    /// Replaces the settings of a stored queue, and always gives it the next version. Versions start again with each queue,
    /// so `ConfigureGroup` could change a later one with the name. From feature level 16, a session can also configure its
    /// temporary queues.
    Configure {
        /// The name of its group.
        name: GroupName,
        /// The queue's ID, or 0 if it has none.
        id: u64,
        /// The current version of its configuration.
        version: Version,
        /// All of its settings.
        settings: Settings,
    },
}

impl GroupConfig {
    /// The topic that bindings write to, if this is the configuration of the queue `name`.
    #[must_use]
    pub fn first_topic<'a>(&'a self, name: &'a GroupName) -> &'a str {
        self.settings
            .get(QUEUE_TOPICS_KEY)
            .and_then(|topics| topics.split(',').next())
            .unwrap_or(name.as_str())
    }

    /// The session of the broker that holds the queue, if this is the configuration of a temporary queue.
    #[must_use]
    pub fn host_session(&self) -> Option<SessionId> {
        if self.mode == GroupMode::Stream {
            return None;
        }
        self.settings.parse(QUEUE_SESSION_KEY).map(SessionId)
    }
}

impl GroupRecord {
    /// The ID of the queue, or 0 if it has none.
    #[must_use]
    pub fn queue_id(&self) -> u64 {
        self.config.settings.parse(QUEUE_ID_KEY).unwrap_or(0)
    }

    /// Whether it is the record of a temporary queue, which only reserves the name and tells brokers where the queue is.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        self.config.host_session().is_some()
    }
}
