//! The ConsumerGroups that read each topic, and the changes of a topic that brokers refuse for the sake of its queues.

use std::collections::BTreeMap;

use tidemill_client::v1;
use tidemill_crd::{ConsumerGroup, Topic, group::GroupMode, plan::Declares};

use super::{
    objects::{Change, Item},
    topics::{deleted_records, is_on},
};

/// The namespace and name of a Cluster, and the name of a topic.
type TopicKey = (String, String, String);

fn key(object: &impl Declares, topic: &str) -> TopicKey {
    let (namespace, cluster) = object.cluster_key();
    (namespace.to_owned(), cluster.to_owned(), topic.to_owned())
}

fn is_queue(item: &&Item<ConsumerGroup>) -> bool {
    item.object.spec.mode != GroupMode::Stream
}

/// The topics that a group reads. A queue without any reads the one with its name.
pub(super) fn topics_of(group: &ConsumerGroup) -> Vec<String> {
    if group.spec.topics.is_empty() && group.spec.mode != GroupMode::Stream {
        return vec![group.group_name().to_owned()];
    }
    group.spec.topics.clone()
}

/// The groups of the new manifests, by topic.
pub(super) struct Readers<'a> {
    groups: &'a Change<ConsumerGroup>,
    reading: BTreeMap<TopicKey, Vec<&'a Item<ConsumerGroup>>>,
    dead_lettering: BTreeMap<TopicKey, Vec<&'a Item<ConsumerGroup>>>,
}

impl<'a> Readers<'a> {
    pub(super) fn new(groups: &'a Change<ConsumerGroup>) -> Self {
        let mut readers = Self { groups, reading: BTreeMap::new(), dead_lettering: BTreeMap::new() };
        for item in groups.new.values() {
            let group = &item.object;
            for topic in topics_of(group) {
                readers.reading.entry(key(group, &topic)).or_default().push(item);
            }
            if let Some(topic) = group.spec.delivery.as_ref().and_then(|d| d.dead_letter_topic.as_ref()) {
                readers.dead_lettering.entry(key(group, topic)).or_default().push(item);
            }
        }
        readers
    }

    pub(super) fn of(&self, topic: &Topic) -> std::vec::IntoIter<&'a Item<ConsumerGroup>> {
        self.reading.get(&key(topic, topic.topic_name())).cloned().unwrap_or_default().into_iter()
    }

    /// The queues of a topic, without those that the same change creates, which may come after the topic's update.
    pub(super) fn existing_queues(&self, topic: &Topic) -> impl Iterator<Item = &'a Item<ConsumerGroup>> {
        self.of(topic).filter(|item| is_queue(item) && self.groups.old.contains_key(&item.origin.id))
    }

    /// Why brokers would refuse to give `topic` the state `after`. A test compares this with a real cluster.
    pub(super) fn refusal(
        &self,
        topic: &Topic,
        before: Option<&v1::TopicState>,
        after: &v1::TopicState,
    ) -> Option<String> {
        let name = &after.name;
        let setting = |key: &str| after.config.get(key).map_or("", String::as_str);
        let delivery = |item: &Item<ConsumerGroup>| item.object.spec.delivery.clone().unwrap_or_default();
        if setting("cleanup.policy").contains("compact") {
            let dead_lettering = self.dead_lettering.get(&key(topic, name)).cloned().unwrap_or_default();
            let mut users = self.of(topic).chain(dead_lettering).filter(is_queue);
            if let Some(queue) = users.find(|queue| delivery(queue).allow_compacted != Some(true)) {
                return Some(format!(
                    "{} uses topic {name}, and compaction would delete its waiting messages; \
                     set its delivery.allowCompacted to allow that",
                    queue.origin.id
                ));
            }
        }
        let before = before?;
        let grows = after.partitions > before.partitions;
        let keeps_less = [before, after].iter().all(|topic| is_on(&topic.config, "delete.on.ack"))
            && before.config.get("cleanup.policy") == after.config.get("cleanup.policy")
            && deleted_records(before, after).iter().any(|deletion| match deletion.key {
                // The default retention waits for the queues.
                "retention.ms" => !after.has_default_retention,
                key => key.starts_with("retention."),
            });
        for queue in self.existing_queues(topic) {
            let options = delivery(queue);
            let deduplicates = options.dedup_window.is_some()
                || options.dedup_by_content == Some(true)
                || !setting("dedup.window.ms").is_empty();
            let why = if grows && queue.object.spec.mode == GroupMode::FifoQueue {
                "more partitions would break the order of its keys"
            } else if grows && deduplicates {
                "more partitions would let duplicates in"
            } else if keeps_less {
                "a lower retention would delete its waiting messages"
            } else {
                continue;
            };
            return Some(format!("{} reads topic {name}, and {why}", queue.origin.id));
        }
        None
    }
}
