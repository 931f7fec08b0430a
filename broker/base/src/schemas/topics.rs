//! Finds the topics whose `schema.*` settings name a subject. Deleted topics count until they are purged.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tidemill_meta_client::{Changed, MetaTable};
use tidemill_types::{
    Revision, TopicId, TopicName, TopicRecord,
    topic_schema::{Part, Strategy, TopicSchema},
};

use super::{Schemas, records::settings::of_topic};

/// It follows the broker's metadata when it is used.
#[derive(Default)]
pub(super) struct TopicIndex(Mutex<Indexed>);

#[derive(Default)]
struct Indexed {
    revision: Option<Revision>,
    subjects: BTreeMap<TopicId, Vec<String>>,
    topics: BTreeSet<(String, TopicId)>,
}

impl Indexed {
    fn advance(&mut self, table: &MetaTable) {
        if let Some(changes) = self.revision.and_then(|revision| table.changed_since(revision)) {
            for changed in changes {
                let Changed::Topic(id, _) = changed else { continue };
                for subject in self.subjects.remove(id).unwrap_or_default() {
                    self.topics.remove(&(subject, *id));
                }
                table.topic(*id).into_iter().for_each(|topic| self.insert(topic));
            }
        } else {
            *self = Self::default();
            table.topics().for_each(|topic| self.insert(topic));
        }
        self.revision = Some(table.revision());
    }

    fn insert(&mut self, topic: &TopicRecord) {
        for part in Part::BOTH {
            if let Some(schema) = TopicSchema::of(topic.name.as_str(), part, &topic.config.settings) {
                self.subjects.entry(topic.id).or_default().push(schema.subject.clone());
                self.topics.insert((schema.subject, topic.id));
            }
        }
    }
}

impl Schemas {
    /// Whether the settings of a topic select the subjects `TOPIC-RECORD_NAME`.
    pub(super) fn has_record_subjects(&self, topic: &str) -> bool {
        let mut parts = Part::BOTH.into_iter().filter_map(|part| of_topic(&self.metadata, topic, part));
        parts.any(|settings| settings.strategy == Strategy::TopicRecordName)
    }

    pub(super) fn topics_naming(&self, subject: &str) -> Vec<TopicName> {
        let table = self.metadata.mirror().table();
        let mut index = self.topic_index.0.lock();
        index.advance(&table);
        let found =
            index.topics.range((subject.to_owned(), TopicId(0))..).take_while(|(name, _)| name == subject);
        found.filter_map(|(_, id)| Some(table.topic(*id)?.name.clone())).collect()
    }
}
