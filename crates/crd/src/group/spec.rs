//! What a user asks for.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ConsumerGroupStatus, DedupScope, Filter, GivenUp, Overflow};
use crate::{ClusterRef, Duration, Quantity, binding::BindingSpec, topic::RetentionTime};

#[cfg(not(feature = "kube"))]
crate::object::kind!(
    "A consumer group of a Tidemill cluster.",
    ConsumerGroup,
    ConsumerGroupSpec,
    ConsumerGroupStatus
);

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::CustomResource, kube::KubeSchema))]
#[cfg_attr(
    feature = "kube",
    kube(
        group = "tidemill.dev",
        version = "v1alpha1",
        kind = "ConsumerGroup",
        namespaced,
        doc = "A consumer group of a Tidemill cluster.",
        status = "ConsumerGroupStatus",
        derive = "PartialEq",
        shortname = "tmcg",
        category = "tidemill",
        printcolumn(
            name = "Ready",
            type_ = "string",
            json_path = ".status.conditions[?(@.type=='Ready')].status"
        ),
        printcolumn(
            name = "Reason",
            type_ = "string",
            json_path = ".status.conditions[?(@.type=='Ready')].reason"
        ),
        printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
        printcolumn(name = "Mode", type_ = "string", json_path = ".spec.mode"),
        printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
        printcolumn(name = "Lag", type_ = "string", json_path = ".status.lagBucket"),
        printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
        printcolumn(
            name = "Message",
            type_ = "string",
            json_path = ".status.conditions[?(@.type=='Ready')].message",
            priority = 1
        )
    )
)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("has(self.groupName) == has(oldSelf.groupName) && (!has(self.groupName) || self.groupName == oldSelf.groupName)")
    .message("groupName is immutable and cannot be added or removed: create a new ConsumerGroup instead")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.mode != 'Stream' || !has(self.delivery)")
    .message("delivery requires mode Queue or FifoQueue")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.mode != 'Stream' || !has(self.filter)")
    .message("filter requires mode Queue or FifoQueue")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.mode != 'Stream' || !has(self.bindings)")
    .message("bindings requires mode Queue or FifoQueue: bind the group's Topic instead")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.mode != 'Stream' || !has(self.deletionProtection) || !self.deletionProtection")
    .message("deletionProtection requires mode Queue or FifoQueue")))]
pub struct ConsumerGroupSpec {
    /// The Cluster that the group belongs to. Immutable.
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self == oldSelf").message("clusterRef is immutable: create a new ConsumerGroup instead")))]
    pub cluster_ref: ClusterRef,
    /// Name of the group. Defaults to the name of this object. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 249)))]
    pub group_name: Option<String>,
    /// Topics that the group reads, by their names in the Cluster. A queue without topics reads the topic with the group's name, and
    /// messages that are sent to a queue go to its first topic.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 256), inner(length(min = 1, max = 249))))]
    pub topics: Vec<String>,
    /// Makes the queue create the topic with its name, which keeps each message until it is settled. It excludes `topics`, and has no
    /// effect while a Topic manages that topic. For the modes Queue and FifoQueue only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<QueueStorage>,
    /// How records are delivered. Stream assigns each partition to one member. Queue leases each message to any worker. FifoQueue does
    /// the same, in order for each key. Immutable.
    #[serde(default)]
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self == oldSelf").message("mode is immutable: create a new ConsumerGroup instead")))]
    pub mode: GroupMode,
    /// How partitions are assigned to members. Set either `strategy` or `static`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignment: Option<Assignment>,
    /// Where to start if there is no committed offset: earliest, latest, or a time such as 2026-01-31T00:00:00Z.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "kube",
        schemars(
            regex(
                pattern = "^(earliest|latest|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+(Z|[+-][0-9]{2}:[0-9]{2}))$"
            ),
            length(max = 40)
        )
    )]
    pub start_at: Option<String>,
    /// How long the group keeps its committed offsets while it has no members, such as 30d. Defaults to Unlimited. For the mode
    /// Stream only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offsets_retention: Option<RetentionTime>,
    /// Lease and dead-letter settings, for the modes Queue and FifoQueue only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delivery: Option<Delivery>,
    /// Selects the records that become messages, for the modes Queue and FifoQueue only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<Filter>,
    /// Messages that the queue gets from exchanges, for the modes Queue and FifoQueue only. They are stored in its first topic.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 1000)))]
    pub bindings: Vec<BindingSpec>,
    /// Thresholds for the LagWithinLimit condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<GroupLimits>,
    /// Paused makes the members finish what they hold and get nothing more, and Active lets them continue. A `reset` waits for the
    /// pause, and the end of a pause waits for the `reset`. Without this field, `tidemill group pause` and `resume` decide.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumption: Option<Consumption>,
    /// Resets the committed offsets, once for each new `id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reset: Option<Reset>,
    /// If true, the queue and its topics refuse their deletion, a purge and every change that removes messages sooner, through any
    /// protocol. Deleting this object then keeps the queue. Only false lifts the protection, and leaving the field out does not.
    /// For the modes Queue and FifoQueue only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_protection: Option<bool>,
    /// What happens to the group when this object is deleted. Retain keeps its offsets and configuration. Delete deletes them once the
    /// group has no members, and with `storage` also the topic, which can be restored for 72 hours.
    #[serde(default)]
    pub deletion_policy: GroupDeletionPolicy,
    /// If true, the operator stops reconciling this ConsumerGroup. To pause its consumers, set `consumption` instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

/// The topic that a queue creates for itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct QueueStorage {
    /// Number of partitions. Defaults to 1. A topic that has more keeps them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 100_000)))]
    pub partitions: Option<i32>,
}

impl QueueStorage {
    /// `partitions` or its default.
    #[must_use]
    pub fn partition_count(self) -> u32 {
        self.partitions.map_or(1, i32::unsigned_abs)
    }
}

/// How records are handed out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum GroupMode {
    /// Each partition to one member, in order.
    #[default]
    Stream,
    /// Each message to any member, with a lease.
    Queue,
    /// As Queue, in order within a message group.
    FifoQueue,
}

/// Whether the members of a group, or the workers of a queue, get records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum Consumption {
    /// They do.
    Active,
    /// They stay connected, and get none.
    Paused,
}

/// Who reads which partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Assignment {
    /// Assignment strategy. cooperative-sticky balances with as few moves as possible, range assigns adjacent partitions together, and
    /// uniform spreads them evenly.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strategy: Option<Strategy>,
    /// Fixed assignment from instance ID to partitions, each as TOPIC/PARTITION. Partitions that are not listed are not consumed.
    #[serde(rename = "static", skip_serializing_if = "BTreeMap::is_empty")]
    pub fixed: BTreeMap<String, MemberPartitions>,
}

/// Partitions of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct MemberPartitions(
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 1000), inner(length(min = 1, max = 260))))]
    pub Vec<String>,
);

/// How partitions are spread over members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Strategy {
    /// Evenly, moving as few as possible while the others go on.
    CooperativeSticky,
    /// Neighbours together.
    Range,
    /// Evenly.
    Uniform,
}

/// Leases and dead letters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Delivery {
    /// How long a member may process a message before it is delivered again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_duration: Option<Duration>,
    /// Number of deliveries after which a message is given up, instead of by time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 1000)))]
    pub max_deliveries: Option<i32>,
    /// Delay before a released message is delivered again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Duration>,
    /// Topic for the messages that are rejected or keep failing. Without one, the queue keeps those that it gives up.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 249)))]
    pub dead_letter_topic: Option<String>,
    /// With a dead-letter topic or exchange and no `maxDeliveries`: how long after its first failure a message is given up. Defaults
    /// to 1h.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub give_up_after: Option<Duration>,
    /// Whether the queue will Keep, which is the default, or Drop a message that is given up and reaches no destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub given_up: Option<GivenUp>,
    /// Period during which messages with the same deduplication ID are accepted only once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dedup_window: Option<Duration>,
    /// If true, a message without a deduplication ID is deduplicated by its body.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dedup_by_content: Option<bool>,
    /// Whether deduplication IDs are compared in the whole Queue, which is the default, or in each MessageGroup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dedup_scope: Option<DedupScope>,
    /// If set, `backoff` doubles with each delivery up to this duration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_backoff: Option<Duration>,
    /// Delay before the first delivery of a message that has no delay of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay: Option<Duration>,
    /// Age at which a message expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Duration>,
    /// If true, expired messages become dead letters instead of being dropped. Defaults to true only with `deadLetterExchange`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter_expired: Option<bool>,
    /// Maximum number of leased messages in each partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 1_000_000)))]
    pub max_in_flight: Option<i32>,
    /// If true, the queue's topics and its dead-letter topic may be compacted. Compaction deletes waiting messages that share a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_compacted: Option<bool>,
    /// Instead of `deadLetterTopic`: the exchange that routes dead letters. An empty name is the default exchange, which takes the
    /// routing key for the name of a queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[a-zA-Z0-9._-]*$"), length(max = 249)))]
    pub dead_letter_exchange: Option<String>,
    /// Routing key of the messages for `deadLetterExchange`. Defaults to their own keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(max = 255)))]
    pub dead_letter_routing_key: Option<String>,
    /// The AMQP virtual host in which the default exchange looks for that queue. An empty name is the virtual host `/`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(max = 255)))]
    pub dead_letter_virtual_host: Option<String>,
    /// Maximum number of waiting messages. Messages that a worker holds do not count.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 9_007_199_254_740_991i64)))]
    pub max_length: Option<i64>,
    /// Maximum size of the bodies of the waiting messages, such as 1Gi.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_length_bytes: Option<Quantity>,
    /// What happens at a length limit. DropHead removes the oldest messages, which become dead letters if the queue has those.
    /// RejectPublish refuses new messages, and RejectPublishDeadLetter makes them dead letters. The default is RejectPublish for a
    /// new queue with its own topic, and otherwise DropHead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overflow: Option<Overflow>,
    /// If true, only one AMQP consumer at a time gets messages, and another takes over when it leaves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub single_active_consumer: Option<bool>,
    /// How long an AMQP consumer may hold a message before its channel is closed. There is no limit by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_timeout: Option<Duration>,
    /// Highest priority of a message. Higher ones count as this, and 0 turns priorities off. Defaults to 9.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 255)))]
    pub max_priority: Option<i32>,
    /// If true, messages expire exactly at their `ttl`. Otherwise they expire up to a second late.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exact_ttl: Option<bool>,
}

/// When the group counts as behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct GroupLimits {
    /// Maximum acceptable lag, in records.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 9_007_199_254_740_991i64)))]
    pub max_lag: Option<i64>,
}

/// Moves the committed offsets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Reset {
    /// Identifies the reset. Change it to reset again; applying the same ID again has no effect.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 64)))]
    pub id: String,
    /// New position: earliest, latest, or a time such as 2026-01-31T00:00:00Z. A time only rewinds.
    #[cfg_attr(
        feature = "kube",
        schemars(
            regex(
                pattern = "^(earliest|latest|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+(Z|[+-][0-9]{2}:[0-9]{2}))$"
            ),
            length(max = 40)
        )
    )]
    pub to: String,
    /// If true, the reset waits until the group is paused or has no members. If false, the members are removed first and rejoin automatically.
    #[serde(default = "yes")]
    pub require_empty: bool,
}

fn yes() -> bool {
    true
}

/// What becomes of the group when its object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum GroupDeletionPolicy {
    /// Offsets and configuration stay.
    #[default]
    Retain,
    /// They go, once the group has no members.
    Delete,
}

impl ConsumerGroup {
    /// Name of the group in the cluster.
    #[must_use]
    pub fn group_name(&self) -> &str {
        let object = self.metadata.name.as_deref().unwrap_or_default();
        self.spec.group_name.as_deref().unwrap_or(object)
    }

    /// The topic with its name, if it is a queue that reads that one.
    #[must_use]
    pub fn own_topic(&self) -> Option<&str> {
        (self.spec.topics.is_empty() && self.spec.mode != GroupMode::Stream).then(|| self.group_name())
    }

    /// `spec.delivery.deadLetterTopic`.
    #[must_use]
    pub fn dead_letter_topic(&self) -> Option<&str> {
        self.spec.delivery.as_ref()?.dead_letter_topic.as_deref()
    }
}
