//! What a group remembers of its earlier members: which API they used, and since when they wanted which topics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidemill_types::{GroupName, PartitionId, TopicId, TopicName};

use crate::{
    Committed, Coordinator, GroupState, Now, TopicPattern, Topics, coordinator::Dirty, log::Record,
    unscoped_pattern,
};

/// The most topic names that a group remembers.
const MAX_NAMES: usize = 1_000;
/// The most patterns that a group remembers.
const MAX_PATTERNS: usize = 32;

/// The API of a group's consumers. A group only moves to a later variant, so one that a Kafka client joins by mistake keeps its
/// offsets. The order of the variants is the stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Api {
    /// No consumer has used it since feature level 20.
    #[default]
    Unknown,
    /// Only Kafka's clients have used it.
    Kafka,
    /// Tidemill's own API has been used.
    Native,
}

/// Topic ids ascend, so they tell which topics were created after a subscription. The order of the fields is the stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The API of its consumers.
    pub api: Api,
    /// The topics that members have subscribed to by name, each with the id that it had then.
    pub names: BTreeMap<TopicName, TopicId>,
    /// The patterns that members have subscribed to, each with the cluster's newest topic at that time.
    pub patterns: BTreeMap<String, TopicId>,
    /// The cluster's newest topic when the configured start was first stored for a Kafka consumer.
    pub started: Option<TopicId>,
}

impl History {
    /// About how many bytes its names and patterns take.
    #[must_use]
    pub fn size(&self) -> usize {
        let texts = self.names.keys().map(TopicName::as_str).chain(self.patterns.keys().map(String::as_str));
        texts.map(|text| 32 + text.len()).sum()
    }

    /// Whether the topic was created after a member had subscribed to it.
    fn is_awaited(&self, name: &TopicName, id: TopicId) -> bool {
        let matches = |text: &str| TopicPattern::new(text).is_ok_and(|pattern| pattern.matches(name));
        self.names.get(name).is_some_and(|known| *known < id)
            || self.patterns.iter().any(|(text, newest)| *newest < id && matches(text))
    }
}

impl GroupState {
    /// Whether only Kafka's clients have used the group.
    #[must_use]
    pub fn is_kafka_group(&self) -> bool {
        match self.history.api {
            Api::Unknown => self.classic.is_some(),
            Api::Kafka => true,
            Api::Native => false,
        }
    }

    /// The partitions of a topic in which the group has an offset, in order.
    pub fn committed_partitions(&self, topic: TopicId) -> impl DoubleEndedIterator<Item = u32> {
        let partition = |index| PartitionId { topic, index };
        self.offsets.range(partition(0)..=partition(u32::MAX)).map(|(id, _)| id.index)
    }

    /// Returns whether the history has changed.
    pub(crate) fn note_api(&mut self, api: Api) -> bool {
        let is_changed = api > self.history.api;
        self.history.api = api.max(self.history.api);
        is_changed
    }

    /// Commits the first offset in the topics of `counts` that were created after the group subscribed to them. A member that
    /// starts at the end would otherwise skip what was written until it joined.
    pub(crate) fn begin_created(
        &mut self,
        topics: &Topics,
        counts: &BTreeMap<TopicId, u32>,
        now: Now,
        dirty: &mut Dirty,
    ) {
        for (&topic, &count) in counts {
            // A mirror topic gets its offsets from the source.
            let is_new = !self.topics.contains_key(&topic) && !topics.is_mirrored(topic);
            if is_new && topics.name(topic).is_some_and(|name| self.history.is_awaited(name, topic)) {
                for p in (0..count).map(|index| PartitionId { topic, index }) {
                    self.offsets.entry(p).or_insert_with(|| {
                        dirty.offsets.insert(p);
                        Committed { commit_ms: now.wall_ms, ..Committed::default() }
                    });
                }
            }
        }
    }

    /// Remembers the members' subscriptions. Returns whether the history has changed.
    pub(crate) fn note_subscriptions(&mut self, topics: &Topics) -> bool {
        let (history, mut is_changed) = (&mut self.history, false);
        if history.api == Api::Unknown {
            return false;
        }
        for subscription in self.members.values().map(|m| &m.subscription) {
            // Kafka's clients expect no offsets in a topic that is created again.
            for name in subscription.topics.iter().filter(|_| history.api == Api::Native) {
                if let Some(topic) = topics.get(name) {
                    is_changed |= remember(&mut history.names, name, topic.id, MAX_NAMES);
                }
            }
            if let Some(pattern) = subscription.pattern.as_deref().map(unscoped_pattern)
                && pattern != crate::NO_TOPICS
            {
                is_changed |= remember(&mut history.patterns, pattern, topics.newest(), MAX_PATTERNS);
            }
        }
        is_changed
    }
}

/// Adds a key that is missing. A full map forgets its oldest entry for a newer one. Returns whether the map has changed.
fn remember<K, Q>(known: &mut BTreeMap<K, TopicId>, key: &Q, id: TopicId, max: usize) -> bool
where
    K: Ord + Clone + std::borrow::Borrow<Q>,
    Q: Ord + ToOwned<Owned = K> + ?Sized,
{
    if known.contains_key(key) {
        return false;
    }
    if known.len() >= max {
        let oldest = known.iter().filter(|(_, since)| **since < id).min_by_key(|(_, since)| **since);
        let Some(oldest) = oldest.map(|(key, _)| key.clone()) else { return false };
        known.remove::<K>(&oldest);
    }
    known.insert(key.to_owned(), id);
    true
}

impl Coordinator {
    /// Notes that a consumer has used the group. Returns the record to write, if that is new.
    pub(crate) fn note_api(&mut self, name: &GroupName, api: Api) -> Option<Record> {
        let state = &mut self.groups.get_mut(name)?.state;
        (self.stores_notes && state.note_api(api)).then(|| Record::history(name, &state.history))
    }
}
