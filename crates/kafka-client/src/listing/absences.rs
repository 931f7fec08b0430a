//! Tells what the source has deleted from what one of its brokers does not know for a moment.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_types::{GroupName, TopicName};
use tokio::time::Instant;

/// The topics that the source does not know, and since when.
#[derive(Debug, Default)]
pub struct UnknownTopics(BTreeMap<TopicName, Instant>);

impl UnknownTopics {
    /// Takes those that are unknown now, and returns those that have been so in every response for `patience`.
    pub(super) fn confirm(
        &mut self,
        unknown: Vec<TopicName>,
        patience: Duration,
        now: Instant,
    ) -> Vec<TopicName> {
        let since = |name: TopicName| {
            let since = self.0.get(&name).copied().unwrap_or(now);
            (name, since)
        };
        self.0 = unknown.into_iter().map(since).collect();
        self.0.iter().filter(|(_, since)| now - **since >= patience).map(|(name, _)| name.clone()).collect()
    }
}

/// The groups that have had offsets, when they were last listed, and the topics of those offsets. No broker lists a group whose
/// coordinator is moving.
#[derive(Debug, Default)]
pub struct KnownGroups(BTreeMap<GroupName, (Instant, BTreeSet<TopicName>)>);

impl KnownGroups {
    /// Takes those that have offsets now, and returns the others that had some less than `patience` ago in a topic that is still
    /// mirrored. The offsets in other topics are no longer read, so their absence means nothing.
    pub fn missing(
        &mut self,
        listed: BTreeMap<GroupName, BTreeSet<TopicName>>,
        is_mirroring: impl Fn(&TopicName) -> bool,
        patience: Duration,
        now: Instant,
    ) -> Vec<GroupName> {
        self.0.retain(|name, (seen, topics)| {
            !listed.contains_key(name) && now - *seen < patience && topics.iter().any(&is_mirroring)
        });
        let missing = self.0.keys().cloned().collect();
        self.0.extend(listed.into_iter().map(|(name, topics)| (name, (now, topics))));
        missing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(10);

    #[test]
    fn a_topic_is_deleted_once_it_has_been_unknown_without_interruption() {
        let (start, topic) = (Instant::now(), TopicName::new("t").unwrap());
        let mut topics = UnknownTopics::default();
        let is_deleted =
            [(0, true), (9, true), (10, false), (20, true), (30, true)].map(|(secs, is_unknown)| {
                let unknown = Vec::from_iter(is_unknown.then(|| topic.clone()));
                !topics.confirm(unknown, PATIENCE, start + Duration::from_secs(secs)).is_empty()
            });
        assert_eq!(is_deleted, [false, false, false, false, true]);
    }

    /// One group with offsets in these topics.
    fn group_of(topics: &[&str]) -> BTreeMap<GroupName, BTreeSet<TopicName>> {
        let topics = topics.iter().copied().map(|name| TopicName::new(name).unwrap()).collect();
        BTreeMap::from([(GroupName::new("g").unwrap(), topics)])
    }

    #[test]
    fn a_group_that_is_no_longer_listed_is_missed_for_a_while() {
        let (start, mut groups) = (Instant::now(), KnownGroups::default());
        let is_missed = [(0, true), (2, false), (9, false), (10, false)].map(|(secs, is_listed)| {
            let listed = if is_listed { group_of(&["t"]) } else { BTreeMap::new() };
            !groups.missing(listed, |_| true, PATIENCE, start + Duration::from_secs(secs)).is_empty()
        });
        assert_eq!(is_missed, [false, true, true, false]);
    }

    #[test]
    fn a_group_is_not_missed_once_all_its_topics_are_promoted() {
        let (now, mut groups) = (Instant::now(), KnownGroups::default());
        assert!(groups.missing(group_of(&["a", "b"]), |_| true, PATIENCE, now).is_empty());
        let is_missed = ["b", "other"].map(|mirroring| {
            !groups.missing(BTreeMap::new(), |topic| topic.as_str() == mirroring, PATIENCE, now).is_empty()
        });
        assert_eq!(is_missed, [true, false]);
    }
}
