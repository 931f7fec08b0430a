//! Names, ids and numbers in Kafka's terms and in the core's.

use tidemill_broker_core::{Broker, api::PartitionRef};
use tidemill_kafka_wire::{Code, Uuid, escape_group_id, unescape_group_id};
use tidemill_types::{Epoch, GroupName, TopicId, TopicName};

use crate::{call::Call, codes::Refusal};

/// As [`group`], for the requests that also accept the empty id: those about offsets, which older clients send without a group.
pub(crate) fn group_or_unnamed(id: &str) -> Result<GroupName, Code> {
    GroupName::new(&escape_group_id(id)).map_err(|_| Code::INVALID_GROUP_ID)
}

/// The group that a Kafka client means. Bytes that a group name cannot contain are percent-encoded.
pub(crate) fn group(id: &str) -> Result<GroupName, Code> {
    if id.is_empty() { Err(Code::INVALID_GROUP_ID) } else { group_or_unnamed(id) }
}

/// As [`group`], for a response that has a message.
pub(crate) fn group_or_refusal(id: &str) -> Result<GroupName, Refusal> {
    group(id).map_err(|code| Refusal(code, "expected a group id of 1 to 249 bytes".to_owned()))
}

/// The id by which Kafka clients know a group.
pub(crate) fn group_id(name: &GroupName) -> String {
    unescape_group_id(name.as_str())
}

/// Whether a topic is one of Tidemill's own. Their formats are not Kafka's, so they are hidden.
pub(crate) fn is_internal(topic: &str) -> bool {
    TopicName::is_internal_name(topic) && TopicName::new(topic).is_ok()
}

/// A topic's 128-bit id: half of the cluster id, then the topic id.
pub(crate) fn topic_uuid(broker: &Broker, id: TopicId) -> Uuid {
    Uuid(id.in_cluster(broker.node().cluster_id()).as_u128())
}

/// The half of a 128-bit id that names the topic.
pub(crate) fn topic_id(uuid: Uuid) -> TopicId {
    TopicId(u64::try_from(uuid.0 & u128::from(u64::MAX)).unwrap_or(0))
}

/// The topic with a 128-bit id, if the caller may describe it.
pub(crate) fn topic_of(call: &Call, uuid: Uuid) -> Option<(String, TopicId)> {
    let id = topic_id(uuid);
    let is_visible =
        |name: &String| topic_uuid(&call.broker, id) == uuid && !is_internal(name) && call.sees(name);
    let name = call.broker.metadata().find_topic_name(&call.ctx, id).filter(is_visible)?;
    Some((name, id))
}

/// A partition index. A negative one becomes one that no topic has.
pub(crate) fn index(partition: i32) -> u32 {
    partition.cast_unsigned()
}

pub(crate) fn partition(topic: &str, partition: i32) -> PartitionRef {
    PartitionRef { topic: topic.to_owned(), topic_id: None, partition: index(partition) }
}

/// The ownership epoch for a leader epoch. Kafka's -1 for "unknown" is the core's 0.
pub(crate) fn epoch(leader_epoch: i32) -> Epoch {
    Epoch(leader_epoch.try_into().unwrap_or(0))
}

pub(crate) fn leader_epoch(epoch: Epoch) -> i32 {
    i32::try_from(epoch.0).ok().filter(|epoch| *epoch > 0).unwrap_or(-1)
}

/// A group's generation. A negative one becomes one that no group has.
pub(crate) fn generation(generation: i32) -> u64 {
    generation.try_into().unwrap_or(u64::MAX)
}

/// Groups items by topic. Items of one topic must be adjacent.
pub(crate) fn by_topic<T>(items: impl IntoIterator<Item = (String, T)>) -> Vec<(String, Vec<T>)> {
    let mut topics: Vec<(String, Vec<T>)> = Vec::new();
    for (topic, item) in items {
        match topics.last_mut() {
            Some((last, items)) if *last == topic => items.push(item),
            _ => topics.push((topic, vec![item])),
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_group_id_has_its_own_name() {
        for (id, name) in [
            ("billing", "billing"),
            ("100%", "100%"),
            ("a%41", "a%41"),
            ("my group", "my%20group"),
            ("my%20group", "my%2520group"),
            ("% ", "%%20"),
            ("%", "%"),
            ("%25", "%2525"),
            ("größe", "gr%C3%B6%C3%9Fe"),
        ] {
            assert_eq!(group(id).unwrap().as_str(), name);
            assert_eq!(group_id(&group(id).unwrap()), id);
        }
        assert_eq!(group(""), Err(Code::INVALID_GROUP_ID));
        assert_eq!(group_id(&group_or_unnamed("").unwrap()), "");
    }
}
