//! `CreateTopics`, `DeleteTopics` and `CreatePartitions`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::future::BoxFuture;
use tidemill_broker_core::{limits::MAX_PARTITIONS, names::topic_name, quoted};
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_types::{Replication, TopicConfig, TopicName, TopicRecord, user::Permission};

use super::metadata::brokers;
use crate::{
    call::Call,
    codes::{self, Refusal},
    failures::Failed,
    names,
    replicas::{self, Replicas},
    topic_config, warnings,
};

/// The partition count of a topic that is created without one, as in Kafka.
pub(super) const DEFAULT_PARTITIONS: u32 = 1;

/// Topics as the quorum had them after the request began, each with the owner of its claim. They are read together, because a
/// query for each would cost more than the rest of the request.
pub(super) struct CurrentTopics(Result<BTreeMap<TopicName, Option<Claimed>>, Refusal>);

/// A topic and the owner of its claim.
type Claimed = (TopicRecord, Option<String>);

impl CurrentTopics {
    /// Invalid names, and topics that the caller may not describe, are left out.
    pub(super) fn read<'a>(call: &'a Call, names: &[&str]) -> BoxFuture<'a, Self> {
        let names: BTreeSet<TopicName> = names.iter().filter_map(|name| topic_name(name).ok()).collect();
        Box::pin(async move {
            let (names, mut topics) = (Vec::from_iter(names), BTreeMap::new());
            if names.is_empty() {
                return Self(Ok(topics));
            }
            let found = match call.broker.admin().current_topics(&call.ctx, &names).await {
                Ok(found) => found,
                Err(error) => return Self(Err(error.into())),
            };
            for (topic, control) in found {
                let is_visible =
                    !topic.name.is_internal() && control.as_ref().is_none_or(|c| c.tombstone.is_none());
                let owner = control.and_then(|c| c.claim).map(|claim| claim.owner);
                topics.insert(topic.name.clone(), is_visible.then_some((topic, owner)));
            }
            Self(Ok(topics))
        })
    }

    /// Whether a topic has this name, even one that is being deleted.
    fn is_taken(&self, name: &TopicName) -> Result<bool, Refusal> {
        Ok(self.0.as_ref().map_err(Refusal::clone)?.contains_key(name))
    }

    /// One of the topics that were read.
    pub(super) fn get(&self, call: &Call, name: &str) -> Result<&Claimed, Refusal> {
        call.check_topic(Permission::Describe, name)?;
        let key = topic_name(name)?;
        self.0.as_ref().map_err(Refusal::clone)?.get(&key).and_then(Option::as_ref).ok_or_else(|| {
            Refusal(Code::UNKNOWN_TOPIC_OR_PARTITION, format!("topic {} does not exist", quoted(name)))
        })
    }
}

/// A topic that Kafka clients may change: one that no object owns.
pub(super) async fn unclaimed(
    call: &Call,
    permission: Permission,
    name: &str,
) -> Result<TopicRecord, Refusal> {
    call.check_topic(permission, name)?;
    let current = CurrentTopics::read(call, &[name]).await;
    match current.get(call, name)? {
        (topic, None) => Ok(topic.clone()),
        (_, Some(owner)) => {
            Err(Refusal(Code::POLICY_VIOLATION, format!("topic {name} is owned by {owner}; change it there")))
        }
    }
}

pub(crate) async fn create(call: Call, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let call = call.with_timeout(request.timeout_ms);
    let mut counts = HashMap::<String, usize>::new();
    for topic in &request.topics {
        *counts.entry(topic.name.clone()).or_default() += 1;
    }
    // A creation finds out by itself whether the name is taken.
    let names: Vec<&str> =
        if request.validate_only { counts.keys().map(String::as_str).collect() } else { Vec::new() };
    let current = CurrentTopics::read(&call, &names).await;
    let mut topics = Vec::new();
    for topic in request.topics {
        let name = topic.name.clone();
        let created = match counts.remove(&name) {
            Some(1) => create_one(&call, &current, topic, request.validate_only).await,
            Some(_) => Err(Refusal::invalid("the request names this topic twice")),
            None => continue,
        };
        topics.push(CreatedTopic { name, ..created.unwrap_or_else(CreatedTopic::failed) });
    }
    CreateTopicsResponse { throttle_ms: 0, topics }
}

/// Adds the changes that assign `lists` to the partitions from `first` on. Returns their common length, unless there are none.
async fn assign(
    call: &Call,
    changes: &mut HashMap<String, String>,
    config: &TopicConfig,
    first: u32,
    lists: Vec<Vec<i32>>,
) -> Result<Option<u8>, Refusal> {
    if lists.is_empty() {
        return Ok(None);
    }
    let brokers = brokers(call).await;
    let (placed, mut factor) = (Replicas::of(config, &brokers), None);
    for list in &lists {
        let length = placed.check(list)?;
        if *factor.get_or_insert(length) != length {
            return Err(replicas::invalid("expected the same number of replicas for every partition"));
        }
    }
    let lists: BTreeMap<u32, Option<Vec<i32>>> = (first..).zip(lists.into_iter().map(Some)).collect();
    placed.assign(changes, &lists, true);
    Ok(factor)
}

/// The changes that assign replicas to the partitions which take `topic` to `count`.
async fn assign_added(
    call: &Call,
    topic: &TopicRecord,
    count: u32,
    assignments: Vec<NewReplicas>,
) -> Result<HashMap<String, String>, Refusal> {
    let (added, factor) = (count - topic.partitions, replicas::factor(&topic.config));
    let (given, mut changes) = (assignments.len(), HashMap::new());
    let lists = assignments.into_iter().map(|a| a.brokers).collect();
    if let Some(length) = assign(call, &mut changes, &topic.config, topic.partitions, lists).await? {
        if length != factor || u32::try_from(given) != Ok(added) {
            return Err(replicas::invalid(format!(
                "expected {added} replica lists of {factor} brokers each"
            )));
        }
        call.broker.admin().validate_topic_changes(topic.config.clone(), &changes)?;
    }
    Ok(changes)
}

/// The partition count of a new topic, and the core's configuration for it.
async fn definition(call: &Call, topic: NewTopic) -> Result<(u32, HashMap<String, String>), Refusal> {
    let NewTopic { name, partitions, replication_factor, mut assignments, configs } = topic;
    let partitions = match (partitions, replication_factor, assignments.len()) {
        (-1, _, 0) => DEFAULT_PARTITIONS,
        (count, _, 0) => count.try_into().unwrap_or(0),
        (-1, -1, count) => count.try_into().unwrap_or(u32::MAX),
        _ => {
            let why = "with a replica assignment, the partition count and the replication factor must be -1";
            return Err(Refusal::invalid(why));
        }
    };
    assignments.sort_by_key(|a| a.index);
    if assignments.iter().zip(0_i32..).any(|(a, index)| a.index != index) {
        return Err(replicas::invalid("expected one replica list for each partition from 0 on"));
    }
    let given: Vec<_> =
        configs.into_iter().filter(|c| c.name != warnings::KEY).map(|c| (c.name, c.value)).collect();
    let defaults = TopicConfig::default();
    let mut config = topic_config::translate(&given, &defaults)?;
    let factor = match u8::try_from(replication_factor) {
        _ if replication_factor == -1 => {
            let lists = assignments.into_iter().map(|a| a.brokers).collect();
            assign(call, &mut config, &defaults, 0, lists).await?
        }
        Ok(factor @ 1..=Replication::MAX_COPIES) => Some(factor),
        _ => {
            let max = Replication::MAX_COPIES;
            let why = format!("invalid replication factor {replication_factor}: expected 1 to {max}, or -1");
            return Err(Refusal(Code::INVALID_REPLICATION_FACTOR, why));
        }
    };
    if let Some(factor) = factor {
        replicas::set_copies(&mut config, &defaults, factor);
    }
    let (_, after) = call.broker.admin().validate_topic(&name, partitions, &config)?;
    if let Some(factor) = factor {
        replicas::annotate_factor(&mut config, &after, factor);
    }
    topic_config::annotate(&mut config, &given, &after, &call.broker.admin().effective_topic_config(&after));
    Ok((partitions, config))
}

async fn create_one(
    call: &Call,
    current: &CurrentTopics,
    topic: NewTopic,
    validate_only: bool,
) -> Result<CreatedTopic, Refusal> {
    let asked = topic.name.clone();
    if validate_only {
        // It declares nothing. As in Kafka, it also tells the client whether it may create the topic.
        call.check_topic(Permission::Create, &asked)?;
    } else {
        call.broker.admin().admit_new_topic(&call.ctx, &asked).await?;
    }
    let (partitions, config) = definition(call, topic).await?;
    let (name, stored) = call.broker.admin().validate_topic(&asked, partitions, &config)?;
    let replication_factor = replicas::factor(&stored).into();
    let mut created =
        CreatedTopic { partitions: partitions.cast_signed(), replication_factor, ..Default::default() };
    if !validate_only {
        let info = call.broker.admin().create_topic(&call.ctx, &asked, partitions, &config, false).await?;
        created.id = names::topic_uuid(&call.broker, info.topic.id);
        warnings::log(call, &asked, None, &stored);
    } else if current.is_taken(&name)? {
        return Err(Refusal(Code::TOPIC_ALREADY_EXISTS, format!("topic {asked} already exists")));
    } else {
        call.broker.tenants().validate_partitions(&call.ctx, &asked, partitions).await?;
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
            let topic = unclaimed(&call, Permission::Delete, name.as_deref().ok_or_else(unknown_id)?).await?;
            if by_id && names::topic_uuid(&call.broker, topic.id) != id {
                return Err(unknown_id());
            }
            call.broker
                .queues()
                .admin()
                .delete_topic(&call.ctx, topic.name.as_str())
                .await
                .map_err(Refusal::from)
        };
        let (error, message) = codes::outcome(deleted.await);
        topics.push(DeletedTopic { name, id, error, message });
    }
    DeleteTopicsResponse { throttle_ms: 0, topics }
}

pub(crate) async fn add_partitions(call: Call, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let call = call.with_timeout(request.timeout_ms);
    let mut topics = Vec::new();
    for TopicGrowth { name, count, assignments } in request.topics {
        let grown = async {
            let topic = unclaimed(&call, Permission::Alter, &name).await?;
            let least = topic.partitions + 1;
            let Some(count) = u32::try_from(count).ok().filter(|n| (least..=MAX_PARTITIONS).contains(n))
            else {
                let why = format!(
                    "invalid partition count {count} for topic {name}: expected {least} to {MAX_PARTITIONS}"
                );
                return Err(Refusal(Code::INVALID_PARTITIONS, why));
            };
            let changes = assign_added(&call, &topic, count, assignments.unwrap_or_default()).await?;
            if request.validate_only {
                call.broker.tenants().validate_partitions(&call.ctx, &name, count - topic.partitions).await?;
            } else {
                call.broker.admin().alter_as_in_kafka(&call.ctx, &name, Some(count), &changes).await?;
            }
            Ok(())
        };
        let (error, message) = codes::outcome(grown.await);
        topics.push(GrownTopic { name, error, message });
    }
    CreatePartitionsResponse { throttle_ms: 0, topics }
}
