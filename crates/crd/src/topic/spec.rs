//! What a user asks for.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Placement, TopicSchema, TopicStatus};
use crate::{ClusterRef, Duration, Quantity, binding::BindingSpec};

#[cfg(not(feature = "kube"))]
crate::object::kind!("A topic of a Tidemill cluster.", Topic, TopicSpec, TopicStatus);

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::CustomResource, kube::KubeSchema))]
#[cfg_attr(feature = "kube", kube(
    group = "tidemill.dev",
    version = "v1alpha1",
    kind = "Topic",
    namespaced,
    doc = "A topic of a Tidemill cluster.",
    status = "TopicStatus",
    derive = "PartialEq",
    shortname = "tmt",
    category = "tidemill",
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Topic", type_ = "string", json_path = ".status.topicName"),
    printcolumn(name = "Partitions", type_ = "integer", json_path = ".status.partitions"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        priority = 1
    ),
    validation = Rule::new("has(self.spec.topicName) || self.metadata.name.size() <= 249")
        .message("a topic name must have at most 249 characters: set a shorter one in spec.topicName")
))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("has(self.topicName) == has(oldSelf.topicName) && (!has(self.topicName) || self.topicName == oldSelf.topicName)")
    .message("topicName is immutable and cannot be added or removed: create a new Topic instead")))]
pub struct TopicSpec {
    /// The Cluster that stores the topic. Immutable.
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self == oldSelf").message("clusterRef is immutable: create a new Topic instead")))]
    pub cluster_ref: ClusterRef,
    /// Name of the topic. Defaults to the name of this object. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 249)))]
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self != '.' && self != '..' && (!self.startsWith('__') || self.startsWith('__debezium'))")
        .message("a topic name must not be '.' or '..', and names that start with two underscores are reserved")))]
    pub topic_name: Option<String>,
    /// Number of partitions. It can only be increased, and not while a compacted topic has records.
    #[serde(default = "one")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 100_000)))]
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self >= oldSelf").message("partitions cannot be decreased, because records never move between partitions")))]
    pub partitions: i32,
    /// If true, adding partitions does not keep the order of the keys that move, and no writer or consumer waits for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unordered_growth: Option<bool>,
    /// Replication factor and ack quorum. Defaults to the Cluster's `topicDefaults`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Replication>,
    /// How long records are kept. Defaults to the Cluster's `topicDefaults`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// What a partition does at `retention.bytes`. DropOldest, the default, deletes its oldest records, and Reject refuses new ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_overflow: Option<RetentionOverflow>,
    /// How old records are removed. Delete applies the retention limits, Compact keeps the latest record of each key, and
    /// CompactAndDelete does both.
    #[serde(default)]
    pub cleanup_policy: CleanupPolicy,
    /// Offload of closed ledgers to the Cluster's bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offload: Option<TopicOffload>,
    /// Preferred bookie pools and partition owners. The condition PlacementMet reports whether they are in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    /// Where records without a key go. Any, the default, uses all partitions, and Zone those whose owner is in the zone of the broker
    /// that receives the records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyless_routing: Option<KeylessRouting>,
    /// Period during which records with the same idempotency key or deduplication ID are stored only once, such as 5m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedup_window: Option<Duration>,
    /// If true, records are deleted once every queue that reads the topic has settled them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delete_on_ack: Option<bool>,
    /// If true, the topic refuses writes. The Topic is Ready once every broker does so and no transaction is open, so set it before a
    /// planned promotion in another Cluster. It stays in effect when a mirror topic is promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_only: Option<bool>,
    /// The schemas with which records are validated and decoded. The condition `SchemasFound` reports whether they exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<TopicSchema>,
    /// Maximum size of a record batch, such as 1Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_message_bytes: Option<Quantity>,
    /// Additional topic configuration, such as `roll.bytes`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, String>,
    /// Messages that the topic gets from exchanges. Their routing key becomes the key of the record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 1000)))]
    pub bindings: Vec<BindingSpec>,
    /// What to do if the topic already exists and no object manages it. Fail reports a conflict, IfMatches adopts the topic if it matches
    /// this spec, and Take adopts and updates it.
    #[serde(default)]
    pub adoption: Adoption,
    /// If true, the topic refuses its deletion, a truncation, a mirror's resync and every change that deletes records sooner, through
    /// any protocol. Deleting this object then keeps the topic. Only false lifts the protection. Without this field, the topic keeps
    /// the protection that it has, or gets it from the Cluster's `topicDefaults`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_protection: Option<bool>,
    /// What happens to the topic when this object is deleted. Delete deletes it, Retain keeps it, and DeleteIfEmpty waits until it has no
    /// records.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// How long the records of a deleted topic are kept. Applying the Topic again within this time restores them.
    #[serde(default = "purge_after")]
    pub purge_after: Duration,
    /// If true, the operator stops reconciling this Topic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

fn one() -> i32 {
    1
}

fn purge_after() -> Duration {
    Duration::new("72h")
}

/// Copies of each record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.copies >= self.ackQuorum")
    .message("ackQuorum must not exceed copies (the replication factor)")))]
pub struct Replication {
    /// Replication factor: the number of bookies that store each record.
    #[serde(default = "copies")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 7)))]
    pub copies: i32,
    /// Number of replicas that must be on disk before a record is acknowledged.
    #[serde(default = "ack_quorum")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 7)))]
    pub ack_quorum: i32,
}

fn copies() -> i32 {
    3
}

fn ack_quorum() -> i32 {
    2
}

/// Offload to object storage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct TopicOffload {
    /// Whether closed ledgers are offloaded. Defaults to true if the Cluster has a bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// How long offloaded records also stay on the bookies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_retention: Option<Retention>,
    /// Longest time that a record waits for its upload to start, such as 10m.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_wait: Option<Duration>,
}

/// What a partition does at its size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum RetentionOverflow {
    /// Delete the oldest records.
    DropOldest,
    /// Refuse new records.
    Reject,
}

/// Where records without a key go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum KeylessRouting {
    /// To any partition.
    Any,
    /// To a partition whose owner is in the zone of the broker that receives them.
    Zone,
}

/// How long records stay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Retention {
    /// Maximum age of a record, such as 7d, or Unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<RetentionTime>,
    /// Maximum size of each partition, such as 10Gi, or Unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<RetentionBytes>,
}

macro_rules! or_unlimited {
    ($(#[$doc:meta])* $name:ident($inner:ident), $pattern:literal) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub String);

        impl $name {
            /// `None` = Unlimited.
            #[must_use]
            pub fn limit(&self) -> Option<$inner> {
                (self.0 != "Unlimited").then(|| $inner(self.0.clone()))
            }
        }

        #[cfg(feature = "kube")]
        impl schemars::JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            fn inline_schema() -> bool {
                true
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({"type": "string", "maxLength": 32, "pattern": $pattern})
            }
        }
    };
}

or_unlimited!(
    /// A duration or Unlimited.
    RetentionTime(Duration),
    r"^(Unlimited|([0-9]{1,12}(ms|s|m|h|d|w))+)$"
);
or_unlimited!(
    /// A size or Unlimited.
    RetentionBytes(Quantity),
    r"^(Unlimited|[0-9]{1,18}(\.[0-9]{1,9})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?)$"
);

/// What becomes of old records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum CleanupPolicy {
    /// They go by retention.
    #[default]
    Delete,
    /// The newest record of each key stays.
    Compact,
    /// Both.
    CompactAndDelete,
}

/// What happens when the topic is there already and nobody claims it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum Adoption {
    /// A conflict.
    #[default]
    Fail,
    /// It is claimed when it is as the spec says, else a conflict.
    IfMatches,
    /// It is claimed and changed.
    Take,
}

/// What becomes of the topic when its object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum DeletionPolicy {
    /// It goes; its records stay for `purgeAfter`.
    #[default]
    Delete,
    /// It stays.
    Retain,
    /// It goes when it has no records; else the deletion waits and says so.
    DeleteIfEmpty,
}

impl TopicSpec {
    /// Whether it asks for deletion protection, itself or through the `defaults` of its Cluster.
    #[must_use]
    pub fn is_protected(&self, defaults: Option<&crate::cluster::TopicDefaults>) -> bool {
        self.protection().or_else(|| defaults?.deletion_protection) == Some(true)
    }

    /// Whether it lifts the protection that its topic may have. Only its own `false` does, and no default.
    #[must_use]
    pub fn lifts_protection(&self) -> bool {
        self.protection() == Some(false)
    }

    fn protection(&self) -> Option<bool> {
        let in_config =
            self.config.get(tidemill_types::protection::TOPIC_KEY).filter(|value| !value.is_empty());
        self.deletion_protection.or(in_config.map(|value| value == "true"))
    }
}

impl Topic {
    /// Name of the topic in the cluster.
    #[must_use]
    pub fn topic_name(&self) -> &str {
        let object = self.metadata.name.as_deref().unwrap_or_default();
        self.spec.topic_name.as_deref().unwrap_or(object)
    }
}
