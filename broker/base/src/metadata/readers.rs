//! The queues that read each topic, for checks on the write path and before a topic changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use parking_lot::RwLock;
use tidemill_meta_client::{Changed, MetaTable};
use tidemill_queue::{Options, keys, policy::has_policy_route};
use tidemill_types::{GroupMode, GroupName, GroupRecord, Revision, TopicRecord};

use super::Metadata;

/// Whether `queue` got this topic from a user who could not manage it. It then has no effect on the topic or its other users.
pub fn is_read_only(queue: &GroupRecord, topic: &str) -> bool {
    queue
        .config
        .settings
        .get(keys::READ_ONLY_TOPICS)
        .is_some_and(|list| list.split(',').any(|name| name == topic))
}

/// Whether the default retention of `topic` waits for `queue`, which reads it.
pub fn is_awaited(queue: &GroupRecord, topic: &str) -> bool {
    let unmanaged = queue.config.settings.get(keys::UNMANAGED_TOPICS).unwrap_or_default();
    !queue.is_temporary() && !is_read_only(queue, topic) && unmanaged.split(',').all(|name| name != topic)
}

/// The names of the topics that a queue reads.
pub fn listed(queue: &GroupRecord) -> impl Iterator<Item = &str> {
    // A queue without a list has a topic's name, and that has no comma.
    queue.config.settings.get(keys::TOPICS).unwrap_or(queue.name.as_str()).split(',')
}

struct Reader {
    record: Arc<GroupRecord>,
    options: OnceLock<Options>,
    pauses_writes: bool,
}

/// The queues of one topic in order of name, without those that are [read-only](is_read_only) on it.
#[derive(Clone, Default)]
pub struct Readers(Vec<Arc<Reader>>);

impl Readers {
    /// Each queue with its options.
    pub fn queues(&self) -> impl Iterator<Item = (&Arc<GroupRecord>, &Options)> {
        self.0.iter().map(|reader| {
            (&reader.record, reader.options.get_or_init(|| Options::stored(&reader.record.config.settings)))
        })
    }

    /// Each queue, without the cost of reading its options.
    pub fn records(&self) -> impl Iterator<Item = &GroupRecord> {
        self.0.iter().map(|reader| &*reader.record)
    }

    /// Whether one of them is about to be deleted if it is empty.
    pub fn pause_writes(&self) -> bool {
        self.0.iter().any(|reader| reader.pauses_writes)
    }

    fn position(&self, name: &GroupName) -> Result<usize, usize> {
        self.0.binary_search_by(|reader| reader.record.name.cmp(name))
    }
}

/// The readers of all topics. It follows the mirror when it is used.
#[derive(Default)]
pub(super) struct ReaderIndex(RwLock<Indexed>);

#[derive(Default)]
struct Indexed {
    revision: Option<Revision>,
    queues: BTreeMap<GroupName, Arc<GroupRecord>>,
    topics: BTreeMap<String, Arc<Readers>>,
    /// The queues that are read-only on each topic.
    read_only: BTreeMap<String, BTreeSet<GroupName>>,
    /// The queues that have a dead-letter exchange.
    senders: BTreeMap<GroupName, Arc<GroupRecord>>,
}

impl Indexed {
    fn advance(&mut self, table: &MetaTable) {
        if let Some(changes) = self.revision.and_then(|revision| table.changed_since(revision)) {
            for changed in changes {
                if let Changed::Group(name) = changed {
                    self.remove(name);
                    table.group(name).into_iter().for_each(|record| self.insert(record));
                }
            }
        } else {
            *self = Self::default();
            table.groups().for_each(|record| self.insert(record));
        }
        self.revision = Some(table.revision());
    }

    fn insert(&mut self, record: &Arc<GroupRecord>) {
        if record.config.mode == GroupMode::Stream {
            return;
        }
        let pauses_writes = record.config.settings.get(keys::CLOSING_IF_EMPTY).is_some();
        let reader = Arc::new(Reader { record: record.clone(), options: OnceLock::new(), pauses_writes });
        for topic in listed(record) {
            if is_read_only(record, topic) {
                self.read_only.entry(topic.to_owned()).or_default().insert(record.name.clone());
                continue;
            }
            let readers = Arc::make_mut(self.topics.entry(topic.to_owned()).or_default());
            if let Err(at) = readers.position(&record.name) {
                readers.0.insert(at, reader.clone());
            }
        }
        let settings = &record.config.settings;
        if settings.get(keys::DEAD_LETTER_EXCHANGE).is_some() || has_policy_route(settings) {
            self.senders.insert(record.name.clone(), record.clone());
        }
        self.queues.insert(record.name.clone(), record.clone());
    }

    fn remove(&mut self, name: &GroupName) {
        let Some(record) = self.queues.remove(name) else { return };
        self.senders.remove(name);
        for topic in listed(&record) {
            if let Some(names) = self.read_only.get_mut(topic)
                && names.remove(name)
                && names.is_empty()
            {
                self.read_only.remove(topic);
            }
            if let Some(readers) = self.topics.get_mut(topic)
                && let Ok(at) = readers.position(name)
            {
                Arc::make_mut(readers).0.remove(at);
                if readers.0.is_empty() {
                    self.topics.remove(topic);
                }
            }
        }
    }

    fn all_readers(&self, topic: &str) -> Vec<GroupName> {
        let readers = self.topics.get(topic).into_iter().flat_map(|readers| &readers.0);
        let read_only = self.read_only.get(topic).into_iter().flatten();
        readers.map(|reader| &reader.record.name).chain(read_only).cloned().collect()
    }
}

impl ReaderIndex {
    fn with<T>(&self, table: &MetaTable, read: impl FnOnce(&Indexed) -> T) -> T {
        {
            let index = self.0.read();
            if index.revision == Some(table.revision()) {
                return read(&index);
            }
        }
        let mut index = self.0.write();
        index.advance(table);
        read(&index)
    }
}

impl Metadata {
    /// The queues in the mirror that read the topic with this name, whether or not it exists. `None` if there are none.
    pub fn readers(&self, topic: &str) -> Option<Arc<Readers>> {
        self.reader_index.with(&self.mirror.table(), |index| index.topics.get(topic).cloned())
    }

    /// Whether `topic` has the default retention, and a queue for which that waits. `table` is the mirror's.
    pub fn waits_for_queues(&self, table: &MetaTable, topic: &TopicRecord) -> bool {
        let has_queue = |index: &Indexed| {
            let name = topic.name.as_str();
            index
                .topics
                .get(name)
                .is_some_and(|readers| readers.records().any(|queue| is_awaited(queue, name)))
        };
        topic.config.retention_ms.is_none()
            && topic.config.cleanup.policy.deletes()
            && self.reader_index.with(table, has_queue)
    }

    /// The queues in the mirror that have a dead-letter exchange.
    pub(super) fn dead_letter_senders(&self) -> Vec<Arc<GroupRecord>> {
        self.reader_index.with(&self.mirror.table(), |index| index.senders.values().cloned().collect())
    }

    /// The names of these queues, and of those that are read-only on the topic. `table` is the mirror's.
    pub fn all_readers(&self, table: &MetaTable, topic: &str) -> Vec<GroupName> {
        self.reader_index.with(table, |index| index.all_readers(topic))
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{GroupConfig, Version};

    use super::*;

    fn queue(name: &str, settings: &[(&str, &str)]) -> Arc<GroupRecord> {
        let settings = settings.iter().copied().collect();
        let config = GroupConfig { mode: GroupMode::Queue, settings, ..GroupConfig::default() };
        Arc::new(GroupRecord { name: GroupName::new(name).unwrap(), version: Version(1), config })
    }

    #[test]
    fn the_default_retention_waits_only_for_stored_queues_of_those_who_manage_the_topic() {
        let waits = |key, value| is_awaited(&queue("q", &[(keys::TOPICS, "t,u"), (key, value)]), "t");
        assert!(waits(keys::READ_ONLY_TOPICS, "u") && waits(keys::UNMANAGED_TOPICS, ""));
        assert!(!waits(keys::READ_ONLY_TOPICS, "t") && !waits(keys::UNMANAGED_TOPICS, "u,t"));
        assert!(!waits(keys::SESSION, "7"));
    }

    #[test]
    fn queues_are_indexed_by_topic_and_leave_nothing_behind() {
        let mut index = Indexed::default();
        let queues = [
            queue("t", &[]),
            queue("b", &[(keys::TOPICS, "t,u"), (keys::READ_ONLY_TOPICS, "t")]),
            queue("a", &[(keys::TOPICS, "t")]),
        ];
        for queue in &queues {
            index.insert(queue);
        }
        let names: Vec<&str> = index.topics["t"].queues().map(|(queue, _)| queue.name.as_str()).collect();
        assert_eq!(names, ["a", "t"]);
        assert_eq!((index.all_readers("t").len(), index.all_readers("u").len()), (3, 1));
        for queue in &queues {
            index.remove(&queue.name);
        }
        assert!(index.queues.is_empty() && index.topics.is_empty() && index.read_only.is_empty());
    }
}
