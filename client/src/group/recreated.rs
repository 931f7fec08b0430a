//! Notices that a topic of a group member was deleted and created again.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_proto::v1;
use tidemill_types::ErrorCode;

use super::GroupConsumerConfig;
use crate::{Client, ClientError, Event, Start, TopicPartition, call::rpc};

/// Assigned topic names that are remembered. A pattern can match any number of topics over time.
const MAX_TOPICS: usize = 100_000;
/// Topic names in one request.
const MAX_NAMES: usize = 1_000;

/// The ids under which a member has known its topics. A re-created topic has a higher id, and 0 is unknown.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownTopics {
    /// The topics that existed before the first join. Assignments alone miss those of which the member gets no partition.
    initial: BTreeMap<String, u64>,
    /// The first and the latest id of each topic that was assigned.
    assigned: BTreeMap<Arc<str>, (u64, u64)>,
}

impl KnownTopics {
    /// Looks up the topics that a member is about to subscribe to.
    pub(crate) async fn describe(client: &Client, config: &GroupConsumerConfig) -> Result<Self, ClientError> {
        let what = format!("join group {}", config.group);
        // Only the coordinator evaluates a pattern, so that needs all topics, which a request without names returns.
        let all = config.pattern.as_ref().map(|_| Vec::new());
        let requests: Vec<_> = config.topics.chunks(MAX_NAMES).map(<[String]>::to_vec).chain(all).collect();
        let mut initial = BTreeMap::new();
        for topics in requests {
            // The routes are not cached: the member may never read these topics, or only when the routes are long outdated.
            let response = client.ask_any(&what, rpc!(metadata.describe(v1::DescribeRequest { topics })));
            for topic in response.await?.topics {
                initial.entry(topic.name).or_insert(topic.id);
            }
        }
        Ok(Self { initial, assigned: BTreeMap::new() })
    }

    /// Records an assignment. Returns a notice for the caller, once per re-creation.
    pub(super) fn note(&mut self, source: &TopicPartition, id: u64) -> Option<Event> {
        if id != 0 && self.assigned.len() < MAX_TOPICS && !self.assigned.contains_key(&source.topic) {
            // The coordinator may still assign an older topic than the one that was described.
            let first = self.first_id(&source.topic).map_or(id, |first| first.min(id));
            self.assigned.insert(source.topic.clone(), (first, first));
        }
        let (_, latest) = self.assigned.get_mut(&source.topic)?;
        if id <= *latest {
            return None;
        }
        *latest = id;
        let message = format!("topic {} was deleted and re-created; reading it from the start", source.topic);
        let error = ClientError { retryable: true, ..ClientError::new(ErrorCode::UnknownTopic, message) };
        Some(Event::Failed { source: source.clone(), error })
    }

    /// Whether the partition is read from offset 0 instead of from `configured`, if nothing is committed.
    pub(super) fn starts_at_zero(&self, source: &TopicPartition, id: u64, configured: Start) -> bool {
        let recreated = self.first_id(&source.topic).is_some_and(|first| id > first);
        // Every record of a topic that appeared after the join is newer than the member. Such a topic may also have been
        // re-created before the member was assigned any of it.
        let appeared = !self.initial.contains_key(&*source.topic);
        recreated || (appeared && configured == Start::Latest)
    }

    fn first_id(&self, topic: &str) -> Option<u64> {
        let assigned = self.assigned.get(topic).map(|(first, _)| *first);
        assigned.or_else(|| self.initial.get(topic).copied().filter(|id| *id != 0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(initial: &[(&str, u64)]) -> KnownTopics {
        let initial = initial.iter().map(|(name, id)| ((*name).to_owned(), *id)).collect();
        KnownTopics { initial, ..KnownTopics::default() }
    }

    /// Whether assigning the topic gives a notice, and whether it is read from offset 0.
    fn assign(known: &mut KnownTopics, topic: &str, id: u64, start: Start) -> (bool, bool) {
        let source = TopicPartition { topic: topic.into(), partition: 0 };
        (known.note(&source, id).is_some(), known.starts_at_zero(&source, id, start))
    }

    #[test]
    fn only_the_recreated_topic_loses_its_start_and_is_reported_once() {
        for start in [Start::Latest, Start::Timestamp(5), Start::Offset(5)] {
            let mut known = known(&[("a", 1), ("b", 2)]);
            assert_eq!(assign(&mut known, "a", 3, start), (true, true));
            assert_eq!(assign(&mut known, "a", 3, start), (false, true));
            assert_eq!(assign(&mut known, "b", 2, start), (false, false));
        }
    }

    #[test]
    fn a_topic_that_appeared_later_keeps_an_explicit_start() {
        assert_eq!(assign(&mut known(&[]), "a", 1, Start::Latest), (false, true));
        assert_eq!(assign(&mut known(&[]), "a", 1, Start::Timestamp(5)), (false, false));
    }

    #[test]
    fn a_coordinator_that_is_behind_does_not_hide_a_recreation() {
        let mut known = known(&[("a", 2)]);
        assert_eq!(assign(&mut known, "a", 1, Start::Latest), (false, false));
        assert_eq!(assign(&mut known, "a", 2, Start::Latest), (true, true));
    }
}
