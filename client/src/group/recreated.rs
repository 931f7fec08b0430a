//! Notices that a topic of a group member was deleted and created again.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_types::ErrorCode;

use crate::{ClientError, Event, TopicPartition};

/// Topic names that are remembered. A pattern can match any number of topics over time.
const MAX_TOPICS: usize = 100_000;

/// The first and the latest id under which each topic was assigned. A re-created topic has a higher id, and 0 is unknown.
#[derive(Debug, Default)]
pub(super) struct KnownTopics(BTreeMap<Arc<str>, (u64, u64)>);

impl KnownTopics {
    /// Records an assignment. Returns a notice for the caller, once per re-creation.
    pub(super) fn note(&mut self, source: &TopicPartition, id: u64) -> Option<Event> {
        let Some((_, latest)) = self.0.get_mut(&source.topic) else {
            if id != 0 && self.0.len() < MAX_TOPICS {
                self.0.insert(source.topic.clone(), (id, id));
            }
            return None;
        };
        if id <= *latest {
            return None;
        }
        *latest = id;
        let message = format!("topic {} was deleted and re-created; reading it from the start", source.topic);
        let error = ClientError { retryable: true, ..ClientError::new(ErrorCode::UnknownTopic, message) };
        Some(Event::Failed { source: source.clone(), error })
    }

    /// Whether this member was assigned an earlier topic of the same name.
    pub(super) fn is_recreated(&self, source: &TopicPartition, id: u64) -> bool {
        self.0.get(&source.topic).is_some_and(|(first, _)| id > *first)
    }
}
