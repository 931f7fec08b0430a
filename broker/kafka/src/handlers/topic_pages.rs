//! `DescribeTopicPartitions`, which returns the topics of `Metadata` in pages.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_core::api::TopicInfo;
use tidemill_kafka_wire::{Code, Nullable, messages::*};
use tidemill_types::user::ResourceKind;

use super::metadata::{brokers, describe_topic, find_topics};
use crate::{acl, call::Call, codes};

/// The most partitions in one response, as in Kafka.
const MAX_PARTITIONS: usize = 2_000;

/// Topics by name, or why they cannot be described.
pub(super) type Found = BTreeMap<String, Result<TopicInfo, Code>>;

/// The named topics, or all that the caller may describe.
pub(super) async fn lookup(call: &Call, names: Option<BTreeSet<String>>) -> Result<Found, Code> {
    let (found, failed) = match names {
        Some(names) => find_topics(call, names, false).await,
        None => {
            let all = call.broker.admin().describe(&call.ctx, Vec::new()).map_err(|e| codes::admin(&e))?;
            (all.topics, BTreeMap::new())
        }
    };
    let mut all: Found = failed.into_iter().map(|(name, error)| (name, Err(error))).collect();
    all.extend(found.into_iter().map(|topic| (topic.topic.name.to_string(), Ok(topic))));
    Ok(all)
}

fn failed(name: String, error: Code) -> PagedTopic {
    PagedTopic { error, name: Some(name), ..Default::default() }
}

fn paged(p: MetadataPartition) -> PagedPartition {
    let MetadataPartition { index, leader, leader_epoch, replicas, in_sync, offline, .. } = p;
    PagedPartition { index, leader, leader_epoch, replicas, in_sync, offline, ..Default::default() }
}

pub(crate) async fn describe(
    call: Call,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let mut response = DescribeTopicPartitionsResponse::default();
    let wanted: BTreeSet<String> = request.topics.into_iter().map(|topic| topic.name).collect();
    let is_valid = |at: &PartitionCursor| at.index >= 0 && (wanted.is_empty() || wanted.contains(&at.topic));
    if !request.cursor.0.as_ref().is_none_or(is_valid) {
        response.topics.extend(wanted.into_iter().map(|name| failed(name, Code::INVALID_REQUEST)));
        return response;
    }
    let start = request.cursor.0.unwrap_or_default();
    // The list of all topics fails only for a caller whose connection is about to be closed.
    let found = lookup(&call, Some(wanted).filter(|names| !names.is_empty())).await.unwrap_or_default();
    let brokers = brokers(&call).await;
    let mut room = usize::try_from(request.partition_limit).unwrap_or(0).clamp(1, MAX_PARTITIONS);
    for (name, topic) in found.into_iter().filter(|(name, _)| *name >= start.topic) {
        if room == 0 {
            response.next = Nullable(Some(PartitionCursor { topic: name, index: 0 }));
            break;
        }
        let mut topic = match topic {
            Ok(topic) => topic,
            Err(error) => {
                response.topics.push(failed(name, error));
                continue;
            }
        };
        topic.partitions.retain(|p| name != start.topic || p.index >= start.index.cast_unsigned());
        let next = topic.partitions.get(room).map(|p| p.index.cast_signed());
        topic.partitions.truncate(room);
        room -= topic.partitions.len();
        let described = describe_topic(&call, &topic, &brokers);
        response.topics.push(PagedTopic {
            name: described.name,
            id: described.id,
            partitions: described.partitions.into_iter().map(paged).collect(),
            operations: acl::authorized(true, &call.ctx, ResourceKind::Topic, &name),
            ..Default::default()
        });
        if let Some(index) = next {
            response.next = Nullable(Some(PartitionCursor { topic: name, index }));
            break;
        }
    }
    response
}
