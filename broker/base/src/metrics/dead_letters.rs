//! The dead letters of the consumer groups that this broker coordinates.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::Mutex;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
};
use tidemill_types::GroupName;

use super::declare::declare_metrics;

/// The most pairs of a group and a topic. Further ones share a series, so that the alert still fires.
const MAX_SERIES: usize = 2_000;
/// The labels of that series.
const OTHER: &str = "(other)";

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    group: String,
    topic: String,
}

impl Labels {
    fn new(group: &str, topic: &str) -> Self {
        Self { group: group.to_owned(), topic: topic.to_owned() }
    }
}

declare_metrics! {
    /// The metric. Clones share the values.
    pub struct DeadLetterMetrics {
        written: Family<Labels, Counter> => "group_dead_letters",
            "Records that a consumer group has written to a dead-letter topic";
        /// The topics that each group has a series for.
        topics: Arc<Mutex<BTreeMap<GroupName, BTreeSet<String>>>>;
    }
}

impl DeadLetterMetrics {
    pub fn count(&self, group: &GroupName, topic: &str) {
        let mut topics = self.topics.lock();
        if !topics.get(group).is_some_and(|known| known.contains(topic)) {
            if topics.values().map(BTreeSet::len).sum::<usize>() >= MAX_SERIES {
                self.written.get_or_create(&Labels::new(OTHER, OTHER)).inc();
                return;
            }
            topics.entry(group.clone()).or_default().insert(topic.to_owned());
        }
        self.written.get_or_create(&Labels::new(group.as_str(), topic)).inc();
    }

    /// A group's count for each dead-letter topic.
    pub fn of(&self, group: &GroupName) -> BTreeMap<String, u64> {
        let topics = self.topics.lock();
        let count = |topic: &str| self.written.get_or_create(&Labels::new(group.as_str(), topic)).get();
        topics.get(group).into_iter().flatten().map(|topic| (topic.clone(), count(topic))).collect()
    }

    pub fn groups(&self) -> Vec<GroupName> {
        self.topics.lock().keys().cloned().collect()
    }

    pub fn forget(&self, group: &GroupName) {
        let mut topics = self.topics.lock();
        for topic in topics.remove(group).unwrap_or_default() {
            self.written.remove(&Labels::new(group.as_str(), &topic));
        }
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn series_are_limited_and_go_with_their_group() {
        let (metrics, mut registry) = (DeadLetterMetrics::default(), Registry::default());
        metrics.fill(&mut registry);
        let [first, second] = ["a", "b"].map(|name| GroupName::new(name).unwrap());
        (0..MAX_SERIES).for_each(|n| metrics.count(&first, &n.to_string()));
        metrics.count(&first, "7");
        metrics.count(&second, "dead");
        assert_eq!((metrics.of(&first)["7"], metrics.of(&second).len()), (2, 0));
        metrics.forget(&first);
        metrics.count(&second, "dead");
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        let series: BTreeSet<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let expected = [
            r#"group_dead_letters_total{group="(other)",topic="(other)"} 1"#,
            r#"group_dead_letters_total{group="b",topic="dead"} 1"#,
        ];
        assert_eq!(series, expected.into());
    }
}
