//! The queues that read each topic, for checks on the write path and before a topic changes.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use parking_lot::RwLock;
use tidemill_queue::{Options, keys};
use tidemill_types::{GroupMode, GroupRecord, Revision};

use super::Metadata;

/// Whether `queue` got this topic from a user who could not manage it. It then has no effect on the topic or its other users.
pub(crate) fn is_read_only(queue: &GroupRecord, topic: &str) -> bool {
    queue
        .config
        .settings
        .get(keys::READ_ONLY_TOPICS)
        .is_some_and(|list| list.split(',').any(|name| name == topic))
}

/// The queues of one topic, without those that are [read-only](is_read_only) on it.
#[derive(Default)]
pub(crate) struct Readers {
    records: Vec<Arc<GroupRecord>>,
    options: OnceLock<Vec<Options>>,
}

impl Readers {
    /// Each queue with its options.
    pub(crate) fn queues(&self) -> impl Iterator<Item = (&Arc<GroupRecord>, &Options)> {
        let parse = || self.records.iter().map(|queue| Options::stored(&queue.config.settings)).collect();
        self.records.iter().zip(self.options.get_or_init(parse))
    }
}

/// The readers of all topics as of one revision.
#[derive(Default)]
pub(super) struct ReaderIndex(RwLock<Indexed>);

#[derive(Default)]
struct Indexed {
    revision: Option<Revision>,
    topics: BTreeMap<String, Arc<Readers>>,
}

impl Metadata {
    /// The queues in the mirror that read the topic with this name, whether or not it exists. `None` if there are none.
    pub(crate) fn readers(&self, topic: &str) -> Option<Arc<Readers>> {
        let table = self.mirror.table();
        let revision = Some(table.revision());
        {
            let index = self.reader_index.0.read();
            if index.revision == revision {
                return index.topics.get(topic).cloned();
            }
        }
        let mut topics = BTreeMap::<&str, Readers>::new();
        for queue in table.groups().filter(|group| group.config.mode != GroupMode::Stream) {
            let listed = queue.config.settings.get(keys::TOPICS);
            // A queue without a list has a topic's name, and that has no comma.
            for name in
                listed.unwrap_or(queue.name.as_str()).split(',').filter(|name| !is_read_only(queue, name))
            {
                topics.entry(name).or_default().records.push(queue.clone());
            }
        }
        let topics: BTreeMap<String, Arc<Readers>> =
            topics.into_iter().map(|(name, readers)| (name.to_owned(), Arc::new(readers))).collect();
        let found = topics.get(topic).cloned();
        *self.reader_index.0.write() = Indexed { revision, topics };
        found
    }
}
