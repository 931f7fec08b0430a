//! Tells what the source has deleted from what one of its brokers does not know for a moment.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_types::{GroupName, TopicName};
use tokio::time::Instant;

/// The topics that the source does not know, and since when.
#[derive(Debug, Default)]
pub(super) struct UnknownTopics(BTreeMap<TopicName, Instant>);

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

/// The groups that have had offsets, and when they were last listed. No broker lists a group whose coordinator is moving.
#[derive(Debug, Default)]
pub(super) struct KnownGroups(BTreeMap<GroupName, Instant>);

impl KnownGroups {
    /// Takes those that have offsets now, and returns the others that had some less than `patience` ago.
    pub(super) fn missing(
        &mut self,
        listed: &BTreeSet<&GroupName>,
        patience: Duration,
        now: Instant,
    ) -> Vec<GroupName> {
        self.0.retain(|_, seen| now - *seen < patience);
        self.0.extend(listed.iter().map(|name| ((*name).clone(), now)));
        self.0.keys().filter(|name| !listed.contains(name)).cloned().collect()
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

    #[test]
    fn a_group_that_is_no_longer_listed_is_missed_for_a_while() {
        let (start, group) = (Instant::now(), GroupName::new("g").unwrap());
        let mut groups = KnownGroups::default();
        let is_missed = [(0, true), (2, false), (9, false), (10, false)].map(|(secs, is_listed)| {
            let listed = BTreeSet::from_iter(is_listed.then_some(&group));
            !groups.missing(&listed, PATIENCE, start + Duration::from_secs(secs)).is_empty()
        });
        assert_eq!(is_missed, [false, true, true, false]);
    }
}
