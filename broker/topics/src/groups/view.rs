//! The topics of the cluster, which all group coordinators of a broker share.

use std::sync::Arc;

use tidemill_group::{TopicEntry, Topics};
use tidemill_meta_client::{Changed, MetaTable};
use tidemill_types::{Revision, TopicRecord, mirror};

/// As of one revision; cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    pub(super) topics: Arc<Topics>,
    pub(super) revision: Revision,
}

fn put(topics: &mut Topics, table: &MetaTable, topic: &TopicRecord) {
    // Either can come back.
    if topic.deleting || table.is_tombstone(topic.id) {
        topics.keep(topic.id);
    } else {
        topics.insert(topic.name.clone(), TopicEntry { id: topic.id, partitions: topic.partitions });
    }
    let config = &topic.config;
    topics.set_mirror(topic.id, mirror::is_mirrored(config).then(|| mirror::is_mirroring(config)));
    topics.set_held(topic.id, config.is_held());
}

impl View {
    pub(super) fn of(table: &MetaTable) -> Self {
        let mut topics = Topics::default();
        table.topics().for_each(|topic| put(&mut topics, table, topic));
        Self { topics: Arc::new(topics), revision: table.revision() }
    }

    /// Applies the changes since its revision. Returns whether a topic or the configuration of a group is among them.
    pub(super) fn advance(&mut self, table: &MetaTable) -> bool {
        let Some(changes) = table.changed_since(self.revision) else {
            *self = Self::of(table);
            return true;
        };
        let mut is_changed = false;
        for changed in changes {
            is_changed = true;
            if let Changed::Topic(id, _) = changed {
                let topics = Arc::make_mut(&mut self.topics);
                match table.topic(*id) {
                    Some(topic) => put(topics, table, topic),
                    None => topics.remove(*id),
                }
            }
        }
        self.revision = table.revision();
        is_changed
    }
}
