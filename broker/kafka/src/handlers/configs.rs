//! `DescribeConfigs`, `AlterConfigs`, `IncrementalAlterConfigs` and `ListConfigResources`.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_core::topic_settings::{DELETE_ON_ACK, is_stream};
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_types::{
    TopicConfig,
    user::{Permission, ResourceKind},
};

use super::{
    share_config,
    topics::{self, CurrentTopics, DEFAULT_PARTITIONS},
};
use crate::{
    call::Call,
    codes::{self, Refusal},
    names,
    topic_config::{self, Entry},
    warnings,
};

/// Kinds of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;
/// Kafka's number for a value that a group sets.
const GROUP_SOURCE: i8 = 8;
/// Operations of an incremental change.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The keys for which the topic of a queue or an AMQP stream has other defaults than Kafka's.
const QUEUE_KEYS: [&str; 4] = ["max.message.bytes", "retention.ms", "roll.bytes", "segment.bytes"];

/// Broker keys that tools read, and the topic key whose default each shows.
const BROKER_DEFAULTS: [(&str, &str); 8] = [
    ("default.replication.factor", "copies"),
    ("log.cleanup.policy", "cleanup.policy"),
    ("log.message.timestamp.type", "message.timestamp.type"),
    ("log.retention.bytes", "retention.bytes"),
    ("log.retention.ms", "retention.ms"),
    ("log.segment.bytes", "segment.bytes"),
    ("message.max.bytes", "max.message.bytes"),
    ("min.insync.replicas", "min.insync.replicas"),
];

fn topic_entries(call: &Call, config: &TopicConfig) -> BTreeMap<String, Entry> {
    let mut entries = topic_config::describe(config, &call.broker.admin().effective_topic_config(config));
    entries.extend(warnings::of(call, config).map(|text| (warnings::KEY.to_owned(), Entry::fixed(text))));
    entries
}

async fn entries(
    call: &Call,
    current: &CurrentTopics,
    kind: i8,
    name: &str,
) -> Result<BTreeMap<String, Entry>, Refusal> {
    if kind == BROKER {
        call.check(Permission::Inspect, ResourceKind::Cluster, "")?;
    } else if kind == TOPIC {
        call.check_topic(Permission::Inspect, name)?;
    }
    match kind {
        TOPIC => Ok(topic_entries(call, &current.get(call, name)?.0.config)),
        GROUP => share_config::describe(call, name).await,
        // The cluster-wide dynamic defaults, of which there are none.
        BROKER if name.is_empty() => Ok(BTreeMap::new()),
        BROKER
            if call
                .broker
                .listeners()
                .listener_addresses(&call.ctx)
                .await
                .iter()
                .any(|b| b.id.to_string() == name) =>
        {
            let defaults = topic_entries(call, &TopicConfig::default());
            let shared = BROKER_DEFAULTS
                .into_iter()
                .filter_map(|(key, of)| Some((key, defaults.get(of)?.value.clone())));
            let own = [
                ("auto.create.topics.enable", call.settings.auto_create_topics.to_string()),
                ("broker.id", name.to_owned()),
                ("delete.topic.enable", "true".to_owned()),
                ("num.partitions", DEFAULT_PARTITIONS.to_string()),
                ("transaction.max.timeout.ms", call.broker.transactions().max_timeout_ms().to_string()),
            ];
            Ok(shared.chain(own).map(|(key, value)| (key.to_owned(), Entry::fixed(value))).collect())
        }
        _ => Err(Refusal::invalid("only topics, groups and live brokers have a configuration")),
    }
}

pub(crate) async fn describe(call: Call, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
    let named: Vec<&str> =
        request.resources.iter().filter(|r| r.kind == TOPIC).map(|r| r.name.as_str()).collect();
    let current = CurrentTopics::read(&call, &named).await;
    let (mut seen, mut resources) = (BTreeSet::new(), Vec::new());
    for ConfigQuery { kind, name, keys } in request.resources {
        if !seen.insert((kind, name.clone())) {
            continue;
        }
        // Nothing else in this loop waits, and a request can name many topics.
        tokio::task::consume_budget().await;
        let mut found = entries(&call, &current, kind, &name).await;
        let is_wanted = |key: &String| keys.as_ref().is_none_or(|keys| keys.is_empty() || keys.contains(key));
        let describe = |(name, e): (String, Entry)| {
            let source = if kind == GROUP && e.is_set { GROUP_SOURCE } else { e.source() };
            let value = Some(e.value);
            let synonym = request.include_synonyms.then(|| ConfigSynonym {
                name: name.clone(),
                value: value.clone(),
                source,
            });
            let synonyms = Vec::from_iter(synonym);
            DescribedConfig {
                name,
                value,
                read_only: e.read_only,
                is_default: !e.is_set,
                source,
                synonyms,
                ..Default::default()
            }
        };
        let all = found.as_mut().map(std::mem::take).unwrap_or_default();
        let configs = all.into_iter().filter(|(key, _)| is_wanted(key)).map(describe).collect();
        let (error, message) = codes::outcome(found);
        resources.push(DescribedResource { error, message, kind, name, configs });
    }
    DescribeConfigsResponse { throttle_ms: 0, resources }
}

/// Lists what [`describe`] accepts. Version 0 lists only the subscriptions to client metrics, of which there are none.
pub(crate) async fn list(
    call: Call,
    request: ListConfigResourcesRequest,
) -> Result<ListConfigResourcesResponse, Code> {
    call.check(Permission::Inspect, ResourceKind::Cluster, "")?;
    if request.kinds.iter().any(|kind| ![TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP].contains(kind))
    {
        return Err(Code::UNSUPPORTED_VERSION);
    }
    let is_wanted =
        |kind: i8| call.header.version > 0 && (request.kinds.is_empty() || request.kinds.contains(&kind));
    let mut resources = Vec::new();
    if is_wanted(TOPIC) {
        let topics =
            call.broker.admin().describe(&call.ctx, Vec::new()).map_err(|e| codes::admin(&e))?.topics;
        resources
            .extend(topics.iter().map(|t| ConfigResource { name: t.topic.name.to_string(), kind: TOPIC }));
    }
    if is_wanted(BROKER) {
        let brokers = call.broker.listeners().listener_addresses(&call.ctx).await;
        resources.extend(brokers.iter().map(|b| ConfigResource { name: b.id.to_string(), kind: BROKER }));
    }
    if is_wanted(GROUP) {
        let groups = call.broker.admin().configured_groups(&call.ctx);
        resources.extend(groups.iter().map(|g| ConfigResource { name: names::group_id(g), kind: GROUP }));
    }
    Ok(ListConfigResourcesResponse { resources, ..Default::default() })
}

/// Sets the keys of the request, and resets Kafka's other keys.
pub(crate) async fn replace(call: Call, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut resources = Vec::new();
    // One at a time, because the changes take far more memory than the resource in the request.
    for replaced in request.resources {
        resources.push(altered(&call, replacement(replaced), true, request.validate_only).await);
    }
    AlterConfigsResponse { throttle_ms: 0, resources }
}

fn replacement(r: ReplacedConfig) -> ConfigChanges {
    let named: Vec<&str> = r.configs.iter().map(|c| c.name.as_str()).collect();
    let reset = if r.kind == GROUP { share_config::reset_all(&named) } else { Vec::new() };
    let changes = reset.into_iter().chain(r.configs.into_iter().map(|c| (c.name, c.value)));
    let change = |(name, value): (String, Option<String>)| ConfigChange {
        name,
        operation: if value.is_some() { SET } else { DELETE },
        value,
    };
    ConfigChanges { kind: r.kind, name: r.name, configs: changes.map(change).collect() }
}

pub(crate) async fn alter(call: Call, request: IncrementalAlterConfigsRequest) -> AlterConfigsResponse {
    let mut resources = Vec::new();
    for resource in request.resources {
        resources.push(altered(&call, resource, false, request.validate_only).await);
    }
    AlterConfigsResponse { throttle_ms: 0, resources }
}

async fn altered(
    call: &Call,
    resource: ConfigChanges,
    replaces: bool,
    validate_only: bool,
) -> AlteredResource {
    let result = alter_one(call, &resource, replaces, validate_only).await;
    let (error, message) = codes::outcome(result.map_err(|refused| call.abridge(refused)));
    AlteredResource { error, message, kind: resource.kind, name: resource.name }
}

async fn alter_one(
    call: &Call,
    resource: &ConfigChanges,
    replaces: bool,
    validate_only: bool,
) -> Result<(), Refusal> {
    if resource.kind == GROUP {
        let changes = resource.configs.iter().map(|c| Ok((c.name.clone(), new_value(c, "")?)));
        let changes = changes.collect::<Result<Vec<_>, Refusal>>()?;
        return share_config::alter(call, &resource.name, &changes, validate_only).await;
    }
    // `kafka-reassign-partitions.sh --verify` resets the throttles of all brokers, and no broker has a key set.
    if resource.kind == BROKER && resource.configs.iter().all(|c| c.operation == DELETE) {
        let reassigns = call.ctx.permits(Permission::Alter, ResourceKind::Cluster, "");
        return if reassigns { Ok(()) } else { call.check(Permission::Configure, ResourceKind::Cluster, "") };
    }
    if resource.kind != TOPIC {
        return Err(Refusal::invalid("only the configuration of topics and share groups can be changed"));
    }
    let topic = topics::unclaimed(call, Permission::Configure, &resource.name).await?;
    let current = topic.config.clone();
    let entries = topic_entries(call, &current);
    let repeated = repeated_keys(&entries, &resource.configs);
    let is_kept = |key: &str| repeated.contains(key) || survives_omission(&current, key);
    let reset = entries.iter().filter(|(key, e)| replaces && e.is_set && !e.read_only && !is_kept(key));
    let mut given: Vec<(String, Option<String>)> = reset.map(|(key, _)| (key.clone(), None)).collect();
    let has_effect = |key: &str| !repeated.contains(key) && key != warnings::KEY;
    for change in resource.configs.iter().filter(|change| has_effect(&change.name)) {
        let old = entries.get(&change.name).map_or("", |e| e.value.as_str());
        given.push((change.name.clone(), new_value(change, old)?));
    }
    let admin = call.broker.admin();
    let mut changes = topic_config::translate(&given, &current)?;
    let after = admin.validate_topic_changes(current.clone(), &changes)?;
    topic_config::annotate(&mut changes, &given, &after, &admin.effective_topic_config(&after));
    let after = admin.validate_topic_changes(current.clone(), &changes)?;
    if validate_only {
        let _permit = admin.permit_change(&call.ctx, &topic, &after).await?;
    } else if !changes.is_empty() {
        admin.alter_as_in_kafka(&call.ctx, &resource.name, None, &changes).await?;
        warnings::log(call, &resource.name, Some(&current), &after);
    }
    Ok(())
}

/// Whether a replacement leaves `key` as it is if it omits it. A Kafka tool knows neither Tidemill's own settings, nor the hold of a
/// restore, nor that Kafka's defaults would delete or refuse the messages of a queue. It must not change these by leaving something out.
fn survives_omission(config: &TopicConfig, key: &str) -> bool {
    let stores_queue = config.settings.parse(DELETE_ON_ACK) == Some(true) || is_stream(config);
    !topic_config::is_kafkas(key)
        || config.settings.hold().is_some()
        || (stores_queue && QUEUE_KEYS.contains(&key))
}

/// The keys for which `changes` only write back what [`describe`] returns, so that they must stay as they are.
///
/// As on Kafka, setting a key to its default makes that value the topic's own, unless the request names every key.
fn repeated_keys<'a>(entries: &'a BTreeMap<String, Entry>, changes: &[ConfigChange]) -> BTreeSet<&'a str> {
    let mut is_same: BTreeMap<&str, bool> = BTreeMap::new();
    for change in changes {
        if let Some((key, entry)) = entries.get_key_value(&change.name) {
            *is_same.entry(key).or_insert(true) &=
                change.operation == SET && change.value.as_ref() == Some(&entry.value);
        }
    }
    let names_all = |is_set: bool| {
        entries.iter().all(|(key, e)| e.read_only || e.is_set != is_set || is_same.contains_key(key.as_str()))
    };
    // Some keys depend on each other, so the topic's own are left out only if none is reset.
    let names_own = names_all(true);
    let names_every = names_own && names_all(false);
    let is_repeated = |(key, e): &(&String, &Entry)| {
        is_same.get(key.as_str()) == Some(&true) && (e.read_only || names_every || (e.is_set && names_own))
    };
    entries.iter().filter(is_repeated).map(|(key, _)| key.as_str()).collect()
}

fn items(list: &str) -> BTreeSet<&str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

/// The value of a key after a change.
fn new_value(change: &ConfigChange, old: &str) -> Result<Option<String>, Refusal> {
    let is_list = change.name == "cleanup.policy" || change.name.ends_with(".throttled.replicas");
    match (change.operation, &change.value) {
        (DELETE, _) => Ok(None),
        (SET, Some(value)) => Ok(Some(value.clone())),
        (APPEND | SUBTRACT, Some(value)) if is_list => {
            let (old, given) = (items(old), items(value));
            let new = if change.operation == APPEND { &old | &given } else { &old - &given };
            Ok(Some(Vec::from_iter(new).join(",")))
        }
        _ => {
            let key = tidemill_broker_core::quoted(&change.name);
            Err(Refusal(
                Code::INVALID_CONFIG,
                format!("invalid change of {key}: expected a value to set, or a deletion"),
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_resets_only_kafkas_keys_and_not_the_limits_of_a_queue_or_a_held_topic() {
        let mut config = TopicConfig::default();
        for key in ["deletion.protection", "delete.on.ack", "dedup.window.ms", "retention.overflow"] {
            assert!(survives_omission(&config, key), "{key}");
        }
        for key in ["retention.ms", "roll.ms", "flush.ms", "min.compaction.lag.ms"] {
            assert!(!survives_omission(&config, key), "{key}");
        }
        let mut of_queue = config.clone();
        of_queue.settings.set(DELETE_ON_ACK, Some("true".to_owned()));
        assert!(survives_omission(&of_queue, "retention.ms") && !survives_omission(&of_queue, "flush.ms"));
        config.settings.set_held_since_ms(Some(1));
        assert!(survives_omission(&config, "retention.ms"));
    }
}
