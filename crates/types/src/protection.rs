//! Deletion protection: its keys, and what it covers. The quorum and the brokers apply the same rules.
//!
//! A protected queue also protects the topics that hold its messages. A protected topic that deletes records on acknowledgement
//! also protects the messages of its queues. Neither holds between a topic and a queue that is read-only on it.

use crate::{
    GroupConfig, GroupMode, GroupName, GroupRecord, Settings, TopicConfig, TopicName,
    meta::{QUEUE_TOPICS_KEY, Rejection},
};

/// The key of a topic's protection.
pub const TOPIC_KEY: &str = "deletion.protection";
/// The key of a queue's protection.
pub const QUEUE_KEY: &str = "queue.deletion.protection";
/// The annotation in which a protected topic remembers the longest default retention that it has had, ms. Only brokers write it.
pub const RETENTION_FLOOR_KEY: &str = "annotation.retention.floor.ms";
/// The topic key that frees the records which no queue needs.
pub const DELETE_ON_ACK: &str = "delete.on.ack";
/// The setting of a queue that lists the topics which it got from a user who could not manage them.
pub const READ_ONLY_TOPICS_KEY: &str = "internal.read.only.topics";

/// The value that protection gets if a manifest that has `given` replaces settings that have `stored`. Only an explicit `false` lifts
/// it, and a value that changes nothing leaves the stored one as it is.
#[must_use]
pub fn after_replacement<'a>(given: Option<&'a str>, stored: Option<&'a str>) -> Option<&'a str> {
    match (given, stored) {
        (None, _) | (Some("false"), None | Some("false")) => stored,
        _ => given,
    }
}

impl Settings {
    /// Applies [`after_replacement`] to the protection's `key`, for settings that are to replace `stored`.
    pub fn inherit_protection(&mut self, stored: &Self, key: &str) {
        let value = after_replacement(self.get(key), stored.get(key)).map(str::to_owned);
        self.set(key, value);
    }
}

impl TopicConfig {
    /// Whether the topic itself has deletion protection.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        self.settings.parse(TOPIC_KEY) == Some(true)
    }

    /// The retention that applies unless the topic has its own, ms, if that of the brokers is `brokers_ms`. Lowering theirs does not
    /// lower that of a protected topic.
    #[must_use]
    pub fn default_retention_ms(&self, brokers_ms: u64) -> u64 {
        match self.settings.parse::<u64>(RETENTION_FLOOR_KEY) {
            Some(floor_ms) if self.is_protected() => floor_ms.max(brokers_ms),
            _ => brokers_ms,
        }
    }

    /// Stores `default_ms` as the floor of a protected topic that has no retention of its own, and removes that of any other.
    pub fn set_retention_floor(&mut self, default_ms: u64) {
        let has_floor = self.is_protected() && self.retention_ms.is_none();
        self.settings.set(RETENTION_FLOOR_KEY, has_floor.then(|| default_ms.to_string()));
    }

    /// Whether the topic's protection extends to its queues, because what they remove is deleted from the topic.
    #[must_use]
    pub fn protects_queues(&self) -> bool {
        self.is_protected() && self.settings.parse(DELETE_ON_ACK) == Some(true)
    }
}

impl GroupConfig {
    /// Whether this is a stored queue that itself has deletion protection.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        self.mode != GroupMode::Stream
            && self.settings.parse(QUEUE_KEY) == Some(true)
            && self.host_session().is_none()
    }
}

impl GroupRecord {
    /// The names of the topics that a stored queue reads, without those on which it is read-only. Other groups have none.
    pub fn managed_topics(&self) -> impl Iterator<Item = &str> {
        let settings = &self.config.settings;
        let is_stored_queue = self.config.mode != GroupMode::Stream && !self.is_temporary();
        let read_only = settings.get(READ_ONLY_TOPICS_KEY).unwrap_or_default();
        let listed = settings.get(QUEUE_TOPICS_KEY).unwrap_or(self.name.as_str()).split(',');
        listed.filter(move |topic| is_stored_queue && !read_only.split(',').any(|name| name == *topic))
    }
}

/// The object whose protection refuses a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Protector {
    /// A topic.
    Topic(TopicName),
    /// A queue.
    Queue(GroupName),
    /// A queue that reads the topic, and that the sender may not be allowed to see.
    UnnamedQueue,
}

impl Protector {
    /// Says what is protected, and how to lift that.
    #[must_use]
    pub fn explain(&self) -> String {
        let (subject, command) = match self {
            Self::Topic(name) => (format!("topic {name}"), format!("topic alter {name}")),
            Self::Queue(name) => (format!("queue {name}"), format!("queue alter {name}")),
            Self::UnnamedQueue => ("a queue that reads the topic".to_owned(), "queue alter QUEUE".to_owned()),
        };
        format!(
            "{subject} has deletion protection; lift it with `tidemill {command} --deletion-protection=false`, or with \
             `deletionProtection: false` if it has a manifest"
        )
    }
}

impl From<Protector> for Rejection {
    fn from(protector: Protector) -> Self {
        Self::Protected { why: protector.explain() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_explicit_false_lifts_protection() {
        let (on, off) = (Some("true"), Some("false"));
        assert_eq!([None, off, on].map(|given| after_replacement(given, on)), [on, off, on]);
        assert_eq!([None, off, on].map(|given| after_replacement(given, off)), [off, off, on]);
        assert_eq!([None, off, on].map(|given| after_replacement(given, None)), [None, None, on]);
    }
}
