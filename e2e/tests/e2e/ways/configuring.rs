//! Gives the settings to an object in every way that has them, and changes something else in every way. Brokers act only on what
//! is stored, so a setting that reads back has its effect.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_amqp_wire::{Table, methods::QueueDeclare};
use tidemill_e2e::security::with_token;
use tidemill_kafka_wire::{
    Code,
    messages::{
        AlterConfigsRequest, ConfigChange, ConfigChanges, ConfigValue, CreateTopicsRequest,
        IncrementalAlterConfigsRequest, NewTopic, ReplacedConfig,
    },
};
use tidemill_proto::v1::{self, groups_client::GroupsClient};
use tidemill_types::setting::{Setting, Values};

use super::{
    Check,
    decisions::{Decision, QUEUE, TOPIC},
    server::{Server, Settings, settings},
};

/// Kafka's numbers for the resources that have a configuration.
const KAFKA_TOPIC: i8 = 2;
const KAFKA_GROUP: i8 = 32;
/// A queue has only one of these.
const DESTINATIONS: [&str; 2] = ["queue.dead.letter.topic", "queue.dead.letter.exchange"];

/// Creates or alters the object with the name, and returns the settings that it could pass on.
type Way = fn(&Server, &str, Settings) -> Result<Settings>;

/// Each way with its name, and whether the object must exist before.
const TOPIC_WAYS: &[(&str, bool, Way)] = &[
    ("cli-create", false, |s, name, all| by_cli(s, &format!("topic create {name}"), "config", all)),
    ("cli-alter", true, |s, name, all| by_cli(s, &format!("topic alter {name}"), "config", all)),
    ("http", false, |s, name, all| {
        s.call("Admin/CreateTopic", &json!({ "name": name, "partitions": 1, "config": all })).map(|_| all)
    }),
    ("with-queue", false, |s, name, all| {
        let allowed = settings("queue.", "allow.compacted=true");
        s.call("Queues/CreateQueue", &json!({ "name": name, "settings": allowed, "topicConfig": all }))
            .map(|_| all)
    }),
    ("manifest-create", false, topic_manifest),
    ("manifest-alter", true, topic_manifest),
    ("kafka-create", false, |s, name, all| {
        let topics = vec![NewTopic {
            name: name.to_owned(),
            partitions: 1,
            configs: values(&all),
            ..Default::default()
        }];
        let response = s.kafka(&CreateTopicsRequest { topics, timeout_ms: 30_000, validate_only: false })?;
        ensure!(response.topics[0].error == Code::NONE, "{response:?}");
        Ok(all)
    }),
    ("kafka-replace", true, |s, name, all| kafka_replace(s, KAFKA_TOPIC, name, &all).map(|()| all)),
    ("kafka-alter", true, |s, name, all| kafka_alter(s, KAFKA_TOPIC, name, &all).map(|()| all)),
];

const QUEUE_WAYS: &[(&str, bool, Way)] = &[
    ("cli-create", false, |s, name, all| by_cli(s, &format!("queue create {name}"), "set", all)),
    ("cli-alter", true, |s, name, all| by_cli(s, &format!("queue alter {name}"), "set", all)),
    ("http", false, |s, name, all| {
        s.call("Queues/CreateQueue", &json!({ "name": name, "settings": all })).map(|_| all)
    }),
    ("manifest-create", false, queue_manifest),
    ("manifest-alter", true, queue_manifest),
    ("amqp", false, |s, name, all| {
        let (definition, passed) = rabbitmq(all);
        let mut arguments = Table::default();
        for (key, value) in definition {
            let value = value.as_i64().map_or_else(|| value.as_str().unwrap_or_default().into(), Into::into);
            arguments.insert(&format!("x-{key}"), value);
        }
        s.amqp()?.call(QueueDeclare {
            queue: name.to_owned(),
            durable: true,
            arguments,
            ..Default::default()
        })?;
        Ok(passed)
    }),
    ("management", false, |s, name, all| {
        let (definition, passed) = rabbitmq(all);
        let arguments: Value =
            definition.into_iter().map(|(key, value)| (format!("x-{key}"), value)).collect();
        s.manage(
            &format!("PUT /api/queues/%2F/{name}"),
            &json!({ "durable": true, "arguments": arguments }),
        )?;
        Ok(passed)
    }),
    ("policy", false, |s, name, all| {
        let (definition, passed) = rabbitmq(all);
        let quorum = json!({ "durable": true, "arguments": { "x-queue-type": "quorum" } });
        s.manage(&format!("PUT /api/queues/%2F/{name}"), &quorum)?;
        let policy = json!({ "pattern": format!("^{name}$"), "definition": definition });
        s.manage(&format!("PUT /api/policies/%2F/{name}"), &policy).map(|_| passed)
    }),
    ("sqs-create.fifo", false, |s, name, all| {
        by_sqs(
            s,
            name,
            &format!("CreateQueue&QueueName={name}&Attribute.4.Name=FifoQueue&Attribute.4.Value=true"),
            all,
        )
    }),
    ("sqs-alter.fifo", true, |s, name, all| by_sqs(s, name, "SetQueueAttributes", all)),
    ("kafka-alter", true, |s, name, all| {
        let names = [
            ("queue.max.deliveries", "share.delivery.count.limit"),
            (DESTINATIONS[0], "errors.deadletterqueue.topic.name"),
        ];
        let (renamed, passed) = rename(all, &names);
        kafka_alter(s, KAFKA_GROUP, name, &renamed).map(|()| passed)
    }),
];

pub(super) fn checks(server: &Server) -> Vec<Check<'_>> {
    let topics = move || {
        for (way, exists, apply) in TOPIC_WAYS {
            let name = format!("topic-{way}");
            if *exists {
                server.call("Admin/CreateTopic", &json!({ "name": name, "partitions": 1 }))?;
            }
            let passed = apply(server, &name, samples(TOPIC)).context(name.clone())?;
            check_topic(server, &name, &passed)?;
        }
        Ok(())
    };
    let queues = move |left_out: usize| {
        for (way, exists, apply) in QUEUE_WAYS {
            let name = format!("queue-{left_out}-{way}");
            if *exists {
                server.call("Queues/CreateQueue", &json!({ "name": name, "fifo": way.contains("fifo") }))?;
            }
            let mut all = samples(QUEUE);
            all.remove(DESTINATIONS[left_out]);
            let passed = apply(server, &name, all).context(name.clone())?;
            check_queue(server, &name, &passed)?;
        }
        Ok(())
    };
    vec![
        Box::new(topics),
        Box::new(move || queues(0)),
        Box::new(move || queues(1)),
        Box::new(move || other_changes(server)),
        Box::new(move || group(server).context("a consumer group")),
    ]
}

/// A change of something else leaves the settings alone, except that Kafka prescribes that `AlterConfigs` resets its own keys.
fn other_changes(server: &Server) -> Result<()> {
    let (mut topic, mut queue) = (samples(TOPIC), samples(QUEUE));
    server.call("Admin/CreateTopic", &json!({ "name": "other", "partitions": 1, "config": topic }))?;
    server.cli("topic alter other --config roll.ms=600000", "")?;
    kafka_alter(server, KAFKA_TOPIC, "other", &settings("", "flush.ms=1"))?;
    check_topic(server, "other", &topic)?;
    kafka_replace(server, KAFKA_TOPIC, "other", &settings("", "flush.ms=2"))?;
    let kafkas = "retention.bytes cleanup.policy min.cleanable.dirty.ratio min.compaction.lag.ms \
                  max.compaction.lag.ms delete.retention.ms";
    topic.retain(|key, _| !kafkas.split(' ').any(|reset| reset == key));
    check_topic(server, "other", &topic)?;

    queue.retain(|key, _| key != DESTINATIONS[1] && key != "queue.topics");
    server.call("Queues/CreateQueue", &json!({ "name": "other-queue", "settings": queue }))?;
    let own_topic = topic_config(server, "other-queue")?;
    server.cli("queue alter other-queue --lease 1m", "")?;
    server
        .sqs("other-queue", "SetQueueAttributes&Attribute.1.Name=VisibilityTimeout&Attribute.1.Value=70")?;
    kafka_alter(server, KAFKA_GROUP, "other-queue", &settings("", "share.record.lock.duration.ms=80000"))?;
    check_queue(server, "other-queue", &queue)?;
    kafka_replace(server, KAFKA_GROUP, "other-queue", &settings("", "share.record.lock.duration.ms=90000"))?;
    queue.retain(|key, _| key != DESTINATIONS[0] && key != "queue.max.deliveries");
    check_queue(server, "other-queue", &queue)?;
    kafka_replace(server, KAFKA_TOPIC, "other-queue", &settings("", "flush.ms=1"))?;
    ensure!(topic_config(server, "other-queue")? == own_topic, "AlterConfigs has changed a queue's topic");
    Ok(())
}

/// Only a manifest resets offsets, and Kafka has no key for the other two settings.
fn group(server: &Server) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (mut client, token) =
        (GroupsClient::new(runtime.block_on(server.secure.channel())?), &server.secure.admin);
    let spec = json!({ "topics": ["source"], "startAt": "earliest", "offsetsRetention": "30d" });
    apply_manifest(server, "ConsumerGroup", "declared", spec)?;
    let stored = |client: &mut GroupsClient<_>, group: &str| {
        let request = with_token(token, v1::GetGroupConfigRequest { group: group.to_owned() })?;
        runtime.block_on(client.get_group_config(request))?.into_inner().config.context("no configuration")
    };
    let declared: v1::GroupConfig = stored(&mut client, "declared")?;
    ensure!(declared.offsets_retention_ms == 30 * 86_400_000 && declared.start_at.is_some(), "{declared:?}");

    let request = v1::ConfigureGroupRequest {
        group: "configured".to_owned(),
        config: Some(declared.clone()),
        version: None,
    };
    runtime.block_on(client.configure_group(with_token(token, request)?))?;
    for group in ["declared", "configured"] {
        let change = settings("", "consumer.session.timeout.ms=50000");
        let results = [
            kafka_alter(server, KAFKA_GROUP, group, &change),
            kafka_replace(server, KAFKA_GROUP, group, &change),
        ];
        let now = stored(&mut client, group)?;
        let is_kept =
            now.offsets_retention_ms == declared.offsets_retention_ms && now.start_at == declared.start_at;
        ensure!(is_kept, "{group} is {now:?} after {results:?}");
    }
    Ok(())
}

fn samples(decisions: &[Decision]) -> Settings {
    decisions.iter().map(|decision| (decision.key.to_owned(), decision.sample.to_owned())).collect()
}

fn topic_config(server: &Server, name: &str) -> Result<Value> {
    Ok(server.call("Metadata/Describe", &json!({ "topics": [name] }))?["topics"][0]["config"].take())
}

fn check_topic(server: &Server, name: &str, expected: &Settings) -> Result<()> {
    let config = topic_config(server, name)?;
    let missing: Vec<_> = expected.iter().filter(|(key, value)| config[key] != **value).collect();
    ensure!(missing.is_empty(), "topic {name} lacks {missing:?}: {config}");
    Ok(())
}

fn check_queue(server: &Server, name: &str, expected: &Settings) -> Result<()> {
    let queue = server.queue(name)?;
    let has = |key: &str, value: &str| {
        queue["settings"][key] == value || queue["policies"]["settings"][key] == value
    };
    let missing: Vec<_> = expected.iter().filter(|(key, value)| !has(key, value)).collect();
    ensure!(missing.is_empty(), "queue {name} lacks {missing:?}: {queue}");
    Ok(())
}

fn by_cli(server: &Server, command: &str, flag: &str, all: Settings) -> Result<Settings> {
    let flags: Vec<String> = all.iter().map(|(key, value)| format!("--{flag}={key}={value}")).collect();
    let mut line = format!("{command} {}", flags.join(" "));
    if command.starts_with("queue create") {
        line = line.replace("--set=queue.topics", "--topic");
    }
    server.cli(&line, "").map(|_| all)
}

/// The settings that have one of `names`, under that name and under their own.
fn rename(mut all: Settings, names: &[(&str, &str)]) -> (Settings, Settings) {
    all.retain(|key, _| names.iter().any(|(own, _)| own == key));
    let renamed = names.iter().filter_map(|(own, other)| Some(((*other).to_owned(), all.get(*own)?.clone())));
    (renamed.collect(), all)
}

fn by_sqs(server: &Server, name: &str, action: &str, all: Settings) -> Result<Settings> {
    let names = [
        ("queue.ttl.ms", "MessageRetentionPeriod"),
        ("queue.dedup.content", "ContentBasedDeduplication"),
        ("queue.dedup.scope", "DeduplicationScope"),
    ];
    let (renamed, passed) = rename(all, &names);
    let mut parameters = vec![action.to_owned()];
    for (n, (name, value)) in (1..).zip(renamed) {
        let value = match value.parse::<u64>() {
            Ok(ms) => (ms / 1_000).to_string(),
            Err(_) => value.replace("group", "messageGroup"),
        };
        parameters.push(format!("Attribute.{n}.Name={name}&Attribute.{n}.Value={value}"));
    }
    server.sqs(name, &parameters.join("&")).map(|()| passed)
}

/// The settings that a policy has as its definition, which an argument names with `x-`, and as they are.
fn rabbitmq(mut all: Settings) -> (serde_json::Map<String, Value>, Settings) {
    let mut definition = serde_json::Map::new();
    all.retain(|key, value| {
        let Some(name) = tidemill_queue::Row::find(key).and_then(|row| row.setting.policy) else {
            return false;
        };
        // RabbitMQ's limit does not count the first delivery.
        let first = i64::from(name == "delivery-limit");
        definition.insert(
            name.to_owned(),
            value.parse::<i64>().map_or_else(|_| json!(value), |n| json!(n - first)),
        );
        true
    });
    (definition, all)
}

fn values(all: &Settings) -> Vec<ConfigValue> {
    all.iter().map(|(name, value)| ConfigValue { name: name.clone(), value: Some(value.clone()) }).collect()
}

fn kafka_replace(server: &Server, kind: i8, name: &str, all: &Settings) -> Result<()> {
    let resources = vec![ReplacedConfig { kind, name: name.to_owned(), configs: values(all) }];
    let response = server.kafka(&AlterConfigsRequest { resources, validate_only: false })?;
    ensure!(response.resources[0].error == Code::NONE, "{response:?}");
    Ok(())
}

fn kafka_alter(server: &Server, kind: i8, name: &str, all: &Settings) -> Result<()> {
    let set = |ConfigValue { name, value }| ConfigChange { name, operation: 0, value };
    let resources = vec![ConfigChanges {
        kind,
        name: name.to_owned(),
        configs: values(all).into_iter().map(set).collect(),
    }];
    let response = server.kafka(&IncrementalAlterConfigsRequest { resources, validate_only: false })?;
    ensure!(response.resources[0].error == Code::NONE, "{response:?}");
    Ok(())
}

/// Sets the setting's field in `spec`. Returns whether it has one.
fn set_field(spec: &mut Value, setting: &Setting, key: &str, value: &str) -> bool {
    let Some(path) = setting.field else { return false };
    let name = setting.prefix().and_then(|prefix| key.strip_prefix(prefix));
    let field = path.split('.').chain(name).fold(spec, |object, part| &mut object[part]);
    let spelled = setting.spellings.iter().find(|(own, _)| *own == value);
    *field = match (spelled, setting.values, value.parse::<i64>()) {
        (Some((_, spelling)), ..) => json!(spelling),
        (None, Values::Boolean, _) => json!(value == "true"),
        (None, Values::List, _) => json!([value]),
        (None, _, Ok(ms)) if key.rsplit('.').next() == Some("ms") => json!(format!("{}s", ms / 1_000)),
        (None, _, Ok(number)) if !key.contains("bytes") => json!(number),
        (None, ..) => json!(value),
    };
    true
}

fn apply_manifest(server: &Server, kind: &str, name: &str, mut spec: Value) -> Result<()> {
    spec["clusterRef"] = json!({ "name": "c" });
    let object = json!({ "apiVersion": "tidemill.dev/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec });
    server.cli("apply -f -", &object.to_string()).map(drop)
}

fn topic_manifest(server: &Server, name: &str, all: Settings) -> Result<Settings> {
    let mut spec = json!({ "partitions": 1, "adoption": "Take" });
    for (key, value) in &all {
        let row = tidemill_topic_config::Row::find(key).context("no such setting")?;
        if !set_field(&mut spec, &row.setting, key, value) {
            spec["config"][key] = json!(value);
        }
    }
    apply_manifest(server, "Topic", name, spec).map(|()| all)
}

fn queue_manifest(server: &Server, name: &str, mut all: Settings) -> Result<Settings> {
    let mut spec = json!({ "mode": "Queue" });
    all.retain(|key, value| {
        tidemill_queue::Row::find(key).is_some_and(|row| set_field(&mut spec, &row.setting, key, value))
    });
    apply_manifest(server, "ConsumerGroup", name, spec).map(|()| all)
}
