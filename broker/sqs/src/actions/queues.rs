//! Creating, configuring, describing, purging and deleting a queue.

use serde_json::{Map, Value, json};
use tidemill_broker_core::{
    Declaration,
    api::{Existing, QueueInfo, QueueSpec, queue_keys},
    quoted,
};
use tidemill_types::{
    ErrorCode, Settings,
    user::{Permission, ResourceKind},
};

use super::{Call, object, tags, unless_empty};
use crate::{
    address,
    error::{Kind, Result, SqsError},
    params::Params,
    queue_attributes::{self, Change, DEFAULT_RETENTION_MS, RedrivePolicy, render, stored_key},
    warnings,
};

/// When the attributes were last set, in seconds since the Unix epoch.
const MODIFIED: &str = "sqs.modified";
const COUNTS: [&str; 3] = [
    "ApproximateNumberOfMessages",
    "ApproximateNumberOfMessagesNotVisible",
    "ApproximateNumberOfMessagesDelayed",
];
/// Attributes that a client may ask for although the queue does not have them.
const OPTIONAL: [&str; 10] = [
    "Policy",
    "RedrivePolicy",
    "RedriveAllowPolicy",
    "KmsMasterKeyId",
    "KmsDataKeyReusePeriodSeconds",
    "FifoQueue",
    "ContentBasedDeduplication",
    "DeduplicationScope",
    "FifoThroughputLimit",
    warnings::ATTRIBUTE,
];

pub(super) async fn create(call: &Call, params: &mut Params) -> Result<Value> {
    let name = params.required("QueueName")?;
    let mut attributes = params.string_map("Attributes")?;
    let fifo = attributes.iter().find(|(name, _)| name == "FifoQueue");
    let fifo = fifo.map_or(Ok(false), |(name, value)| queue_attributes::boolean(name, value))?;
    address::check_name(&name, fifo)?;
    if tidemill_types::TopicName::is_internal_name(&name) {
        return Err(SqsError::invalid(
            "QueueName",
            &name,
            "Names that start with two underscores are reserved",
        ));
    }
    let output = json!({ "QueueUrl": call.endpoint.url(&name) });
    if repeats_hidden_redrive(call, &name, fifo, &attributes).await? {
        attributes.retain(|(name, _)| name != "RedrivePolicy");
        let changes = changes(call, &name, fifo, attributes).await?;
        return check_same(call, &call.queue_named(&name).await?, fifo, &changes).map(|()| output);
    }
    let changes = changes(call, &name, fifo, attributes).await?;
    // Only this action spells the parameter in lower case, and only in JSON.
    let tags = tags::changes(
        [params.string_map("tags")?, params.string_map("Tags")?].concat(),
        &Settings::default(),
    )?;
    let defaults = [(queue_keys::TTL, DEFAULT_RETENTION_MS.to_string())].into_iter().collect();
    let settings = with(with(defaults, &changes), &tags);
    let mut spec = QueueSpec { name: name.clone(), fifo, settings, ..QueueSpec::default() };
    // After a restore, the attributes that the request names are newer than those of the backup. The others stay, as always.
    let known = call.broker.queues().catalog().known_queue(&call.ctx, &name);
    let may_change = Declaration::queue(&call.ctx, &name).may_change();
    if let Some(held) = known.filter(|queue| may_change && queue.options.held && queue.fifo == fifo) {
        let queues = call.broker.queues();
        let changed = queues.admin().configure_unattended(&call.ctx, &name, &changes).await?;
        queues.catalog().log_warnings(&changed, Some(&held));
        // The creation below must only repair the queue's topic, and not replace the other settings.
        spec.settings = changed.settings;
        spec.existing = Some(Existing::Keep);
    }
    match call.broker.queues().admin().create_queue(&call.ctx, spec).await {
        Ok(queue) => call.broker.queues().catalog().log_warnings(&queue, None),
        Err(error) if error.code() == ErrorCode::QueueExists => {
            let queue = call.queue_named(&name).await?;
            check_same(call, &queue, fifo, &changes)?;
            // This creates the queue's own topic again, and fails if another one is missing.
            if may_change && queue.topics.len() < queue.options.topics.len().max(1) {
                let QueueInfo { name, fifo, settings, .. } = queue;
                let spec = QueueSpec { name, fifo, settings, if_not_exists: true, ..QueueSpec::default() };
                call.broker.queues().admin().create_queue(&call.ctx, spec).await?;
            }
        }
        Err(error) => return Err(error.into()),
    }
    Ok(output)
}

/// Whether the queue exists with the request's `RedrivePolicy`, whose target the caller may not look up. A worker needs no grant
/// on its dead-letter queue.
async fn repeats_hidden_redrive(
    call: &Call,
    name: &str,
    fifo: bool,
    attributes: &[(String, String)],
) -> Result<bool> {
    let Some((_, text)) = attributes.iter().find(|(name, _)| name == "RedrivePolicy") else {
        return Ok(false);
    };
    let Some(policy) = RedrivePolicy::parse(text)? else { return Ok(false) };
    let Some(target) = address::name_in_arn(&policy.arn) else { return Ok(false) };
    if [ResourceKind::Group, ResourceKind::Topic]
        .into_iter()
        .all(|kind| call.ctx.permits(Permission::Describe, kind, target))
    {
        return Ok(false);
    }
    let [topic, deliveries, _arn] = RedrivePolicy::changes(Some((&policy, target)));
    let (name, settings) = (name.to_owned(), with(Settings::default(), &[topic, deliveries]));
    let spec =
        QueueSpec { name, fifo, settings, existing: Some(Existing::MatchNamed), ..QueueSpec::default() };
    Ok(call.broker.queues().admin().has_queue(&call.ctx, &spec).await?)
}

/// Creating an existing queue succeeds if the attributes that the request names have the same values.
fn check_same(call: &Call, queue: &QueueInfo, fifo: bool, changes: &[Change]) -> Result<()> {
    let existing = render(&queue.settings, queue.fifo, &call.endpoint);
    let requested = render(&with(queue.settings.clone(), changes), fifo, &call.endpoint);
    match requested.keys().chain(existing.keys()).find(|name| existing.get(*name) != requested.get(*name)) {
        None => Ok(()),
        Some(name) => {
            let message = format!(
                "A queue already exists with the same name and a different value for attribute {name}."
            );
            Err(SqsError::new(Kind::QueueNameExists, message))
        }
    }
}

fn with(mut settings: Settings, changes: &[Change]) -> Settings {
    for (key, value) in changes {
        settings.set(key, value.clone());
    }
    settings
}

pub(super) async fn set_attributes(call: &Call, params: &mut Params) -> Result<Value> {
    let queue = call.queue(params).await?;
    let mut attributes = params.string_map("Attributes")?;
    if attributes.is_empty() {
        return Err(SqsError::missing("Attributes"));
    }
    let queue = call.broker.queues().catalog().current_queue_info(&call.ctx, &queue.name).await?;
    // An attribute only approximates a setting of another protocol. For example, a queue without a TTL shows 14 days.
    let current = render(&queue.settings, queue.fifo, &call.endpoint);
    let is_repeated = |(name, value): &(String, String)| current.get(name) == Some(value);
    let repeats_redrive = attributes.iter().any(|pair| pair.0 == "RedrivePolicy" && is_repeated(pair));
    attributes.retain(|pair| !is_repeated(pair));
    let mut changes = changes(call, &queue.name, queue.fifo, attributes).await?;
    if !changes.is_empty() {
        changes.push((MODIFIED.to_owned(), Some((call.broker.node().now_ms() / 1_000).to_string())));
    }
    // Naming the destination again resumes dead-lettering that has stopped.
    if repeats_redrive {
        let topic = queue.settings.get(queue_keys::DEAD_LETTER_TOPIC).map(str::to_owned);
        changes.insert(0, (queue_keys::DEAD_LETTER_TOPIC.to_owned(), topic));
    }
    call.configure(&queue, &changes).await
}

async fn changes(
    call: &Call,
    queue: &str,
    fifo: bool,
    attributes: Vec<(String, String)>,
) -> Result<Vec<Change>> {
    let mut changes = Vec::new();
    for (name, value) in attributes {
        match name.as_str() {
            "FifoQueue" if queue_attributes::boolean(&name, &value)? == fifo => {}
            "FifoQueue" => {
                return Err(queue_attributes::invalid_value(
                    &name,
                    "the type that the queue was created with",
                ));
            }
            warnings::ATTRIBUTE => {}
            "RedrivePolicy" => match RedrivePolicy::parse(&value)? {
                None => changes.extend(RedrivePolicy::changes(None)),
                Some(policy) => {
                    let topic = dead_letter_topic(call, queue, fifo, &policy.arn).await?;
                    changes.extend(RedrivePolicy::changes(Some((&policy, &topic))));
                }
            },
            _ => changes.push(queue_attributes::change(&name, &value, fifo)?),
        }
    }
    Ok(changes)
}

/// The topic of the queue `arn`, if that may be the dead-letter queue of `source`.
async fn dead_letter_topic(call: &Call, source: &str, fifo: bool, arn: &str) -> Result<String> {
    let invalid = |reason: &str| SqsError::invalid("RedrivePolicy", quoted(arn), reason);
    let missing = || invalid("Dead letter target does not exist");
    let target = call.for_destination().queue_at(arn).await?.ok_or_else(missing)?;
    if target.fifo != fifo {
        return Err(invalid("Dead-letter queue must be same type of queue as the source"));
    }
    if target.name == source {
        return Err(invalid("A queue cannot be its own dead-letter queue"));
    }
    let allow_policy = target.settings.get(&stored_key("RedriveAllowPolicy"));
    if allow_policy.and_then(|policy| queue_attributes::allows(policy, source)) == Some(false) {
        return Err(invalid("The RedriveAllowPolicy of the dead-letter queue does not allow this queue"));
    }
    target.topics.into_iter().next().map(|topic| topic.name).ok_or_else(missing)
}

pub(super) async fn get_attributes(call: &Call, params: &mut Params) -> Result<Value> {
    let mut queue = call.queue(params).await?;
    let names = params.strings("AttributeNames")?;
    let wanted = |name: &str| names.iter().any(|asked| asked == "All" || asked == name);
    let mut counts = None;
    if COUNTS.into_iter().any(wanted) {
        let stats;
        (queue, stats) = call.broker.queues().admin().describe_queue(&call.ctx, &queue.name).await?;
        // A message that waits for its dead-letter queue is still in this one, and cannot be received.
        counts = Some([stats.available + stats.unread, stats.in_flight + stats.moving, stats.delayed]);
    }
    let created = (queue.created_ms / 1_000).to_string();
    let mut attributes = render(&queue.settings, queue.fifo, &call.endpoint);
    attributes.insert("QueueArn".to_owned(), call.endpoint.arn(&queue.name));
    attributes.insert(
        "LastModifiedTimestamp".to_owned(),
        queue.settings.get(MODIFIED).unwrap_or(&created).to_owned(),
    );
    attributes.insert("CreatedTimestamp".to_owned(), created);
    attributes.extend(warnings::attribute(&call.broker.queues().catalog().warnings(&queue)));
    attributes.extend(
        COUNTS
            .into_iter()
            .zip(counts.into_iter().flatten())
            .map(|(name, n)| (name.to_owned(), n.to_string())),
    );
    let is_known = |name: &str| name == "All" || attributes.contains_key(name) || OPTIONAL.contains(&name);
    if let Some(name) = names.iter().find(|name| !is_known(name)) {
        return Err(queue_attributes::unknown(name));
    }
    let selected: Map<String, Value> = attributes
        .into_iter()
        .filter(|(name, _)| wanted(name))
        .map(|(name, value)| (name, value.into()))
        .collect();
    Ok(object([("Attributes", unless_empty(selected))]))
}

pub(super) async fn get_url(call: &Call, params: &mut Params) -> Result<Value> {
    let queue = call.queue_named(&params.required("QueueName")?).await?;
    Ok(json!({ "QueueUrl": call.endpoint.url(&queue.name) }))
}

pub(super) async fn purge(call: &Call, params: &mut Params) -> Result<Value> {
    let queue = call.queue(params).await?;
    call.broker.queues().admin().purge_queue(&call.ctx, &queue.name).await?;
    Ok(Value::Null)
}

pub(super) async fn delete(call: &Call, params: &mut Params) -> Result<Value> {
    let queue = call.queue(params).await?;
    call.broker.queues().admin().delete_queue(&call.ctx, &queue.name).await?;
    Ok(Value::Null)
}
