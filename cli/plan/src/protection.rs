//! Finds the object whose deletion protection refuses a change, or keeps a topic whose Topic is removed.

use tidemill_client::v1;
use tidemill_crd::{ConsumerGroup, Topic, group::GroupMode, plan::Declares};
use tidemill_types::{
    gate::{Cause, StoppedBy},
    protection::{DELETE_ON_ACK, TOPIC_KEY},
};

use super::{
    clusters::Clusters,
    finding::{Effect, Finding, Findings, Origin},
    objects::{Change, Item},
    readers::topics_of,
    topics::is_on,
};

/// The objects that are protected in the base, and whose protection the change does not lift. Removing an object lifts nothing.
pub(super) struct Protected<'a> {
    queues: Vec<&'a Item<ConsumerGroup>>,
    /// Only those that protect their queues, because they delete records on acknowledgement.
    topics: Vec<&'a Item<Topic>>,
}

fn reads(queue: &ConsumerGroup, topic: &Topic) -> bool {
    queue.spec.mode != GroupMode::Stream
        && queue.cluster_key() == topic.cluster_key()
        && topics_of(queue).iter().any(|name| name == topic.topic_name())
}

fn is_protected(queue: &Item<ConsumerGroup>) -> bool {
    queue.object.spec.deletion_protection == Some(true)
}

fn keeps_protection(queue: &Item<ConsumerGroup>) -> bool {
    queue.object.spec.deletion_protection != Some(false)
}

impl<'a> Protected<'a> {
    pub(super) fn new(
        topics: &'a Change<Topic>,
        groups: &'a Change<ConsumerGroup>,
        clusters: &Clusters,
    ) -> Self {
        let queues = groups
            .old
            .iter()
            .filter(|(id, old)| is_protected(old) && groups.new.get(*id).is_none_or(keeps_protection));
        let is_consumed = |topic: &Topic| {
            let spec = &topic.spec;
            spec.delete_on_ack == Some(true) || spec.config.get(DELETE_ON_ACK).is_some_and(|on| on == "true")
        };
        let kept = topics.old.iter().filter(|(id, old)| {
            let keeps = |new: &Item<Topic>| is_consumed(&new.object) && !new.object.spec.lifts_protection();
            is_consumed(&old.object)
                && old.object.spec.is_protected(clusters.old_defaults(&old.object))
                && topics.new.get(*id).is_none_or(keeps)
        });
        Self { queues: queues.map(|(_, item)| item).collect(), topics: kept.map(|(_, item)| item).collect() }
    }

    /// The topics of a queue that protect its messages.
    pub(super) fn topics_of(&self, queue: &ConsumerGroup) -> impl Iterator<Item = &'a Item<Topic>> {
        self.topics.iter().copied().filter(|topic| reads(queue, &topic.object))
    }

    /// The protected topic that keeps a removed queue, because it would free the records that only this one of its queues needs.
    pub(super) fn keeper_of(&self, queue: &ConsumerGroup, groups: &Change<ConsumerGroup>) -> Option<String> {
        let is_shared =
            |topic: &&Item<Topic>| groups.new.values().any(|other| reads(&other.object, &topic.object));
        self.topics_of(queue).find(is_shared).map(|topic| topic.origin.id.to_string())
    }

    /// The protected queue that reads a topic.
    pub(super) fn reader_of(&self, topic: &Topic) -> Option<String> {
        self.queues.iter().find(|queue| reads(&queue.object, topic)).map(|queue| queue.origin.id.to_string())
    }

    /// What protects a topic that changes from `before` to `after`.
    pub(super) fn of_topic(
        &self,
        topic: &Item<Topic>,
        before: &v1::TopicState,
        after: &v1::TopicState,
    ) -> Option<String> {
        let own = is_on(&before.config, TOPIC_KEY) && is_on(&after.config, TOPIC_KEY);
        if own { Some(topic.origin.id.to_string()) } else { self.reader_of(&topic.object) }
    }

    /// What protects the messages of a queue that changes from `old` to `new`.
    pub(super) fn of_queue(&self, old: &Item<ConsumerGroup>, new: &Item<ConsumerGroup>) -> Option<String> {
        let own = (is_protected(old) && keeps_protection(new)).then_some(&new.origin);
        let topic = || self.topics_of(&old.object).next().map(|topic| &topic.origin);
        own.or_else(topic).map(|origin| origin.id.to_string())
    }
}

/// Reports a change of which `message` says that it deletes records. A `protector` refuses it.
pub(super) fn report<'a>(
    origin: &Origin,
    protector: Option<String>,
    message: String,
    findings: &'a mut Findings,
) -> &'a mut Finding {
    let (Some(protector), StoppedBy::Protection) = (protector, Cause::Change.stopped_by()) else {
        return findings.add(origin, Effect::RecordsDeleted, message);
    };
    let remedy = "set its deletionProtection to false to allow that";
    let message = format!("DeletionProtected: {message}, but {protector} has deletion protection; {remedy}");
    findings.add(origin, Effect::Rejected, message)
}
