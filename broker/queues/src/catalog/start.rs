//! The settings that record which topics a queue reads from their first record.

use tidemill_queue::{Options, keys};
use tidemill_types::{GroupConfig, GroupName, Offset, StartAt, TopicId, gate::Permit};

use super::{
    Catalog,
    definition::{Definition, topic_names},
};

/// Whether the start depends on when a topic is opened. A time in the future resolves to the end, as `latest` does.
pub(crate) fn is_relative(start_at: Option<StartAt>) -> bool {
    matches!(start_at, Some(StartAt::Latest | StartAt::Timestamp(_)))
}

/// Whether every topic still began at offset 0 when the queue got it. That is not known of a queue without an ID.
pub(crate) fn has_whole_topics(queue: &Definition) -> bool {
    queue.options.id != 0 && !has_trimmed_topics(queue)
}

/// Whether the topic was created after the queue listed it, so that none of its records is older than the queue's start.
pub(crate) fn is_created_later(queue: &Definition, topic: TopicId) -> bool {
    let newest: Option<u64> = queue.record.config.settings.parse(keys::NEWEST_TOPIC);
    newest.is_some_and(|newest| topic.0 > newest)
}

pub(crate) fn has_trimmed_topics(queue: &Definition) -> bool {
    queue.record.config.settings.get(keys::TRIMMED_TOPICS).is_some()
}

impl Catalog {
    /// Notes in `config` whether it adds a topic that has lost its first records.
    pub(crate) fn mark_trimmed(
        &self,
        name: &GroupName,
        old: Option<&Options>,
        config: &mut GroupConfig,
        _: Permit,
    ) {
        let new = Options::stored(&config.settings);
        let is_added = |topic: &str| old.is_none_or(|old| topic_names(name, old).all(|known| known != topic));
        let is_trimmed = |topic: &str| {
            let Ok(topic) = self.metadata.any_topic(topic) else { return false };
            let table = self.metadata.mirror().table();
            topic.partitions().any(|id| table.partition(id).is_some_and(|p| p.log_start > Offset(0)))
        };
        if new.id != 0 && topic_names(name, &new).any(|topic| is_added(topic) && is_trimmed(topic)) {
            config.settings.set(keys::TRIMMED_TOPICS, Some(true.to_string()));
        }
    }

    /// Notes in `config` which of its topics exist, if its start depends on when they are opened.
    pub(crate) fn mark_newest(&self, name: &GroupName, old: Option<&Options>, config: &mut GroupConfig) {
        let new = Options::stored(&config.settings);
        if new.id == 0 || !is_relative(config.start_at) {
            config.settings.set(keys::NEWEST_TOPIC, None);
            return;
        }
        let is_marked = config.settings.get(keys::NEWEST_TOPIC).is_some();
        if is_marked && old.is_some_and(|old| old.topics == new.topics) {
            return;
        }
        let existing = topic_names(name, &new).filter_map(|topic| self.metadata.any_topic(topic).ok());
        let newest = existing.map(|topic| topic.id.0).max().unwrap_or(0);
        config.settings.set(keys::NEWEST_TOPIC, Some(newest.to_string()));
    }
}
