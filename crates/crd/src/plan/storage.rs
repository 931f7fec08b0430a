//! The topic of a queue with `storage`. No object claims it, because brokers already refuse to delete a queue's own topic.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_topic_config::limits::MAX_MESSAGE_CEILING;
use tidemill_types::{
    TopicName,
    hold::RESTORE_HOLD,
    protection::{DELETE_ON_ACK, TOPIC_KEY},
    rebuild::RESTORE_SETTINGS,
};

use super::{GroupAction, GroupPlan, TopicSeen};
use crate::{ConsumerGroup, Outcome, Verdict, cluster::TopicDefaults};

/// How long a deleted topic can be restored, in ms. It is the default of a Topic's `purgeAfter`.
const PURGE_AFTER_MS: i64 = 72 * 3_600_000;
/// As for the topics that brokers create for queues. It is small, because space comes back by whole ledgers.
const ROLL_BYTES: u64 = 64 << 20;

/// What a cluster has of the topics that [`topics_to_observe`] names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueTopics {
    /// Those that exist or can be restored, by name.
    pub found: BTreeMap<String, TopicSeen>,
    /// Those that other manifests are about to create.
    pub expected: BTreeSet<String>,
    /// Whether another queue reads the queue's own topic. Only a deletion needs it.
    pub is_shared: bool,
    /// The values of the keys that a topic does not set.
    pub defaults: BTreeMap<String, String>,
    /// The `topicDefaults` of the Cluster.
    pub topic_defaults: Option<TopicDefaults>,
}

/// One change of a queue's own topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StorageAction {
    /// Create it. That must fail if it has appeared meanwhile, so that another topic's settings are not replaced.
    Create {
        /// Name of the topic.
        name: String,
        /// Number of partitions.
        partitions: u32,
        /// Its settings.
        config: BTreeMap<String, String>,
    },
    /// Add partitions, and change nothing else.
    Grow {
        /// Name of the topic.
        name: String,
        /// The new number of partitions.
        partitions: u32,
    },
    /// Bring back a topic that was deleted, or whose settings a restore has lost or holds.
    Reinstate {
        /// Name of the topic.
        name: String,
        /// The number of partitions that it has.
        partitions: u32,
        /// All of its settings.
        config: BTreeMap<String, String>,
    },
    /// Delete it. Brokers refuse that if it is protected, or if its queue still exists.
    Delete {
        /// Name of the topic.
        name: String,
        /// How long it can be restored, in ms.
        purge_after_ms: i64,
    },
}

/// A queue's own topic and its dead-letter topic, unless their names are invalid.
#[must_use]
pub fn topics_to_observe(queue: &ConsumerGroup) -> BTreeSet<&str> {
    let is_valid = |name: &&str| TopicName::new(name).is_ok() && !TopicName::is_internal_name(name);
    queue.own_topic().into_iter().chain(queue.dead_letter_topic()).filter(is_valid).collect()
}

/// The settings of the topic that `storage` creates.
#[must_use]
pub fn new_storage_config(
    queue: &ConsumerGroup,
    defaults: Option<&TopicDefaults>,
) -> BTreeMap<String, String> {
    let defaults = defaults.cloned().unwrap_or_default();
    let is_protected =
        defaults.deletion_protection == Some(true) && queue.spec.deletion_protection != Some(false);
    let all = [
        (DELETE_ON_ACK, Some(true.to_string())),
        ("retention.ms", Some("-1".to_owned())),
        ("max.message.bytes", Some(MAX_MESSAGE_CEILING.to_string())),
        ("roll.bytes", Some(ROLL_BYTES.to_string())),
        ("copies", defaults.copies.map(|copies| copies.to_string())),
        ("ackQuorum", defaults.ack_quorum.map(|quorum| quorum.to_string())),
        (TOPIC_KEY, is_protected.then(|| true.to_string())),
    ];
    all.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

fn setting<'a>(topic: &'a TopicSeen, key: &str) -> &'a str {
    topic.config.get(key).map_or("", String::as_str)
}

impl TopicSeen {
    /// Whether `storage` describes it: it deletes what its queues have settled, and neither a Topic nor a mirror manages it.
    #[must_use]
    pub fn is_queue_storage(&self) -> bool {
        self.tombstone.is_none()
            && self.claim.is_none()
            && !self.is_mirror_topic()
            && setting(self, DELETE_ON_ACK) == "true"
    }
}

impl QueueTopics {
    fn is_missing(&self, name: &str) -> bool {
        !self.expected.contains(name) && self.found.get(name).is_none_or(|topic| topic.tombstone.is_some())
    }

    fn missing_dead_letter_topic(&self, queue: &ConsumerGroup) -> Option<String> {
        let name = queue.dead_letter_topic().filter(|name| self.is_missing(name))?;
        Some(format!(
            "dead-letter topic {name} does not exist: dead letters stay in the queue until it is created"
        ))
    }

    /// Describes a topic that the queue needs, and that nothing creates.
    pub(super) fn first_missing(&self, queue: &ConsumerGroup) -> Option<String> {
        match queue.own_topic() {
            Some(name) if queue.spec.storage.is_none() && self.is_missing(name) => Some(format!(
                "topic {name} does not exist, so every send fails: set spec.storage to create it"
            )),
            _ => self.missing_dead_letter_topic(queue),
        }
    }
}

/// Adds the changes of the topic to the plan of its queue, before that is declared.
///
/// # Errors
/// The verdict if the topic with the queue's name is not one for a queue.
pub(super) fn plan(plan: &mut GroupPlan, queue: &ConsumerGroup, topics: &QueueTopics) -> Result<(), Verdict> {
    let Some(storage) = queue.spec.storage else { return Ok(()) };
    let changes = changes(queue, storage.partition_count(), topics)?;
    if !changes.is_empty() && plan.actions.is_empty() {
        let why = format!("topic {} is being configured", queue.group_name());
        plan.verdict = Verdict::new(Outcome::Working, "Configuring", why);
    }
    let (actions, differences): (Vec<_>, Vec<_>) = changes.into_iter().unzip();
    plan.actions.splice(..0, actions.into_iter().map(GroupAction::Storage));
    plan.differences.extend(differences);
    if plan.verdict.outcome == Outcome::Done
        && let Some(why) = topics.missing_dead_letter_topic(queue)
    {
        plan.verdict = Verdict::new(Outcome::Working, "WaitingForTopic", why);
    }
    Ok(())
}

/// Each action, with its line among the differences.
fn changes(
    queue: &ConsumerGroup,
    partitions: u32,
    topics: &QueueTopics,
) -> Result<Vec<(StorageAction, String)>, Verdict> {
    let name = queue.group_name().to_owned();
    let new_config = || new_storage_config(queue, topics.topic_defaults.as_ref());
    if topics.expected.contains(&name) {
        return Ok(Vec::new());
    }
    let Some(topic) = topics.found.get(&name) else {
        let line = format!("storage.partitions: (none) -> {partitions}");
        return Ok(vec![(StorageAction::Create { name, partitions, config: new_config() }, line)]);
    };
    if topic.claim.is_some() || topic.is_mirror_topic() {
        return Ok(Vec::new());
    }
    let is_lost =
        !setting(topic, RESTORE_SETTINGS).is_empty() && setting(topic, "cleanup.policy") != "compact";
    if !is_lost && setting(topic, DELETE_ON_ACK) != "true" {
        let (reason, state) = match topic.tombstone {
            Some(_) => ("Tombstoned", "was deleted and is not purged yet, and has"),
            None => ("Exists", "already exists and has"),
        };
        let why = format!(
            "topic {name} {state} no deleteOnAck, so others may need its records; remove spec.storage, or use another name"
        );
        return Err(Verdict::new(Outcome::Rejected, reason, why));
    }
    // The spec says nothing about a limit, so it cannot confirm one.
    let is_unlimited = setting(topic, "retention.ms") == "-1" && setting(topic, "retention.bytes").is_empty();
    let mut config = topic.own_settings(&topics.defaults);
    let was_held = is_unlimited && config.remove(RESTORE_HOLD).is_some();
    if is_lost {
        let protection = config.remove_entry(TOPIC_KEY);
        config = new_config().into_iter().chain(protection).collect();
    }
    let mut all = Vec::new();
    if topic.tombstone.is_some() || is_lost || was_held {
        let state = if topic.tombstone.is_some() { "deleted" } else { "restored" };
        let action = StorageAction::Reinstate { name: name.clone(), partitions: topic.partitions, config };
        all.push((action, format!("storage: {state} -> in use")));
    }
    if partitions > topic.partitions {
        let line = format!("storage.partitions: {} -> {partitions}", topic.partitions);
        all.push((StorageAction::Grow { name, partitions }, line));
    }
    Ok(all)
}

/// The deletion of the topic that follows that of its queue.
pub(super) fn deletion(queue: &ConsumerGroup, topics: &QueueTopics) -> Option<StorageAction> {
    let name = queue.group_name();
    let topic = topics.found.get(name)?;
    let is_deleted = queue.spec.storage.is_some()
        && topic.is_queue_storage()
        && !topics.is_shared
        && setting(topic, TOPIC_KEY) != "true";
    is_deleted.then(|| StorageAction::Delete { name: name.to_owned(), purge_after_ms: PURGE_AFTER_MS })
}
