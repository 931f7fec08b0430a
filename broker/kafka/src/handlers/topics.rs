//! `CreateTopics`, `DeleteTopics` and `CreatePartitions`.

use std::collections::HashMap;

use tidemill_broker_core::{limits::MAX_PARTITIONS, names::topic_name, quoted};
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_types::{Replication, TopicConfig, TopicRecord, user::Permission};

use crate::{
    call::Call,
    codes::{self, Refusal},
    names, topic_config,
};

/// The partition count of a topic that is created without one, as in Kafka.
pub(super) const DEFAULT_PARTITIONS: u32 = 1;

/// A topic as the quorum has it now, with the owner of its claim.
pub(super) async fn existing(call: &Call, name: &str) -> Result<(TopicRecord, Option<String>), Refusal> {
    call.check_topic(Permission::Describe, name)?;
    let found = call.broker.admin().current_topics(&call.ctx, &[topic_name(name)?]).await?.pop();
    match found {
        Some((topic, control))
            if !topic.name.is_internal() && control.as_ref().is_none_or(|c| c.tombstone.is_none()) =>
        {
            Ok((topic, control.and_then(|c| c.claim).map(|claim| claim.owner)))
        }
        _ => Err(Refusal(Code::UNKNOWN_TOPIC_OR_PARTITION, format!("topic {} does not exist", quoted(name)))),
    }
}

/// A topic that Kafka clients may change: one that no object owns.
pub(super) async fn unclaimed(call: &Call, name: &str) -> Result<TopicRecord, Refusal> {
    call.check_topic(Permission::Manage, name)?;
    match existing(call, name).await? {
        (topic, None) => Ok(topic),
        (_, Some(owner)) => {
            Err(Refusal(Code::POLICY_VIOLATION, format!("topic {name} is owned by {owner}; change it there")))
        }
    }
}

pub(crate) async fn create(call: Call, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let call = call.with_timeout(request.timeout_ms);
    let mut topics = Vec::new();
    for topic in request.topics {
        let name = topic.name.clone();
        let created = create_one(&call, topic, request.validate_only).await;
        let failed = |Refusal(error, why)| CreatedTopic { error, message: Some(why), ..Default::default() };
        topics.push(CreatedTopic { name, ..created.unwrap_or_else(failed) });
    }
    CreateTopicsResponse { throttle_ms: 0, topics }
}

async fn create_one(call: &Call, topic: NewTopic, validate_only: bool) -> Result<CreatedTopic, Refusal> {
    call.check_topic(Permission::Manage, &topic.name)?;
    // Tidemill places partitions itself, so a manual assignment only gives their number.
    let partitions = match (topic.partitions, topic.assignments.len()) {
        (-1, 0) => DEFAULT_PARTITIONS,
        (-1, count) => count.try_into().unwrap_or(u32::MAX),
        (count, _) => count.try_into().unwrap_or(0),
    };
    let changes: Vec<_> = topic.configs.into_iter().map(|c| (c.name, c.value)).collect();
    let mut config = topic_config::translate(&changes, &TopicConfig::default())?;
    match u8::try_from(topic.replication_factor) {
        _ if topic.replication_factor == -1 => {}
        // Sample configurations say 1, which must not cost durability.
        Ok(copies @ 1..=Replication::MAX_COPIES) => {
            config.insert("copies".to_owned(), copies.max(Replication::default().copies).to_string());
        }
        _ => {
            let why = format!(
                "invalid replication factor {}: expected 1 to {}, or -1",
                topic.replication_factor,
                Replication::MAX_COPIES
            );
            return Err(Refusal(Code::INVALID_REPLICATION_FACTOR, why));
        }
    }
    let (name, stored) = call.broker.admin().validate_topic(&topic.name, partitions, &config)?;
    let mut created =
        CreatedTopic { partitions: partitions.cast_signed(), replication_factor: 1, ..Default::default() };
    if !validate_only {
        let info =
            call.broker.admin().create_topic(&call.ctx, &topic.name, partitions, &config, false).await?;
        created.id = names::topic_uuid(&call.broker, info.topic.id);
    } else if !call.broker.admin().current_topics(&call.ctx, &[name]).await?.is_empty() {
        return Err(Refusal(Code::TOPIC_ALREADY_EXISTS, format!("topic {} already exists", topic.name)));
    }
    let entries = topic_config::describe(&stored, &call.broker.admin().effective_topic_config(&stored));
    let entry = |(name, e): (String, topic_config::Entry)| CreatedConfig {
        name,
        source: e.source(),
        read_only: e.read_only,
        value: Some(e.value),
        sensitive: false,
    };
    created.configs = Some(entries.into_iter().map(entry).collect());
    Ok(created)
}

pub(crate) async fn delete(call: Call, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let call = call.with_timeout(request.timeout_ms);
    let mut wanted = request.topics;
    wanted.extend(
        request.names.into_iter().map(|name| TopicToDelete { name: Some(name), ..Default::default() }),
    );
    let mut topics = Vec::new();
    for TopicToDelete { name, id } in wanted {
        let by_id = name.is_none();
        let name = name.or_else(|| Some(names::topic_of(&call, id)?.0));
        let unknown_id = || Refusal(Code::UNKNOWN_TOPIC_ID, "no topic has this id".to_owned());
        let deleted = async {
            let topic = unclaimed(&call, name.as_deref().ok_or_else(unknown_id)?).await?;
            if by_id && names::topic_uuid(&call.broker, topic.id) != id {
                return Err(unknown_id());
            }
            call.broker.queues().delete_topic(&call.ctx, topic.name.as_str()).await.map_err(Refusal::from)
        };
        let (error, message) = codes::outcome(deleted.await);
        topics.push(DeletedTopic { name, id, error, message });
    }
    DeleteTopicsResponse { throttle_ms: 0, topics }
}

pub(crate) async fn add_partitions(call: Call, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let call = call.with_timeout(request.timeout_ms);
    let mut topics = Vec::new();
    for TopicGrowth { name, count, .. } in request.topics {
        let grown = async {
            let least = unclaimed(&call, &name).await?.partitions + 1;
            let Some(count) = u32::try_from(count).ok().filter(|n| (least..=MAX_PARTITIONS).contains(n))
            else {
                let why = format!(
                    "invalid partition count {count} for topic {name}: expected {least} to {MAX_PARTITIONS}"
                );
                return Err(Refusal(Code::INVALID_PARTITIONS, why));
            };
            if !request.validate_only {
                call.broker.admin().alter_topic(&call.ctx, &name, Some(count), &HashMap::new()).await?;
            }
            Ok(())
        };
        let (error, message) = codes::outcome(grown.await);
        topics.push(GrownTopic { name, error, message });
    }
    CreatePartitionsResponse { throttle_ms: 0, topics }
}
