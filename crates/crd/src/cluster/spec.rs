//! What a user asks for.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    AutoGrow, Backups, ClusterStatus, Listener, MirrorSource, Offload, RestoreMetadata, Security, Storage,
    StoragePolicy, Tls, Updates, defaults,
};
use crate::{CommonMetadata, Duration, LocalRef, PodTemplate, Quantity, Resources};

#[cfg(not(feature = "kube"))]
crate::object::kind!(
    "A Tidemill cluster: metadata quorum, bookies and brokers.",
    Cluster,
    ClusterSpec,
    ClusterStatus
);

/// A Tidemill cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::CustomResource, kube::KubeSchema))]
#[cfg_attr(feature = "kube", kube(
    group = "tidemill.dev",
    version = "v1alpha1",
    kind = "Cluster",
    namespaced,
    doc = "A Tidemill cluster: metadata quorum, bookies and brokers.",
    status = "ClusterStatus",
    derive = "PartialEq",
    shortname = "tmc",
    category = "tidemill",
    scale(
        spec_replicas_path = ".spec.brokers.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(
        name = "Access",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='ClientsAuthenticated')].reason"
    ),
    printcolumn(name = "Brokers", type_ = "integer", json_path = ".status.replicas"),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.version"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Cluster-Id", type_ = "string", json_path = ".status.clusterId", priority = 1),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        priority = 1
    ),
    validation = Rule::new("self.metadata.name.size() <= 24 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("a Cluster name must have at most 24 lower-case letters, digits and '-', and start with a letter, because pods and volumes are named after it"),
    // These rules stand here because they read the status: a size that was never applied can be taken back.
    validation = Rule::new("quantity(self.spec.meta.storage.size).compareTo(quantity(oldSelf.spec.meta.storage.size)) >= 0 || (has(oldSelf.status) && has(oldSelf.status.metaVolumeSize) && quantity(self.spec.meta.storage.size).compareTo(quantity(oldSelf.status.metaVolumeSize)) >= 0)")
        .message("a volume can grow but not shrink: only bookies can move to smaller volumes, by replacing their pool").field_path(".spec.meta.storage"),
    validation = Rule::new("self.spec.bookiePools.all(p, oldSelf.spec.bookiePools.all(o, o.name != p.name || quantity(p.storage.size).compareTo(quantity(o.storage.size)) >= 0) || (has(oldSelf.status) && has(oldSelf.status.pools) && oldSelf.status.pools.exists(s, s.name == p.name && has(s.volumeSize) && quantity(p.storage.size).compareTo(quantity(s.volumeSize)) >= 0)))")
        .message("a volume can grow but not shrink: only bookies can move to smaller volumes, by replacing their pool").field_path(".spec.bookiePools")
))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("!(has(self.image) && has(self.version))")
    .message("version and image are mutually exclusive: image is a full reference, and version sets only the tag of the default image")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("has(self.restoreFrom) == has(oldSelf.restoreFrom) && (!has(self.restoreFrom) || self.restoreFrom == oldSelf.restoreFrom)")
    .message("restoreFrom is immutable and cannot be added or removed: create a new Cluster instead")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("(has(self.restoreDrill) && self.restoreDrill) == (has(oldSelf.restoreDrill) && oldSelf.restoreDrill)")
    .message("restoreDrill is immutable: create a new Cluster instead")))]
pub struct ClusterSpec {
    /// Tidemill version, such as 0.6.0. Defaults to the operator's version when the Cluster is created, and then stays pinned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^[A-Za-z0-9_][A-Za-z0-9._-]*$"), length(min = 1, max = 128))
    )]
    pub version: Option<String>,
    /// Full image reference. Mutually exclusive with `version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 512)))]
    pub image: Option<String>,
    /// Feature level to raise the cluster to, once all pods support it. This cannot be undone, and prevents a rollback. A lower value
    /// has no effect. A new cluster starts at the highest level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 10_000)))]
    pub feature_level: Option<i32>,
    /// Image pull policy: Always, IfNotPresent or Never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^(Always|IfNotPresent|Never)$"), length(max = 12))
    )]
    pub image_pull_policy: Option<String>,
    /// Secrets with credentials for the image registry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 8)))]
    pub image_pull_secrets: Vec<LocalRef>,
    /// CPU architectures that the image supports, such as amd64 and arm64. Pods run only on such nodes. Without `image`, a new Cluster
    /// defaults to those of the operator's image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(
        feature = "kube",
        schemars(
            length(max = 8),
            inner(regex(pattern = "^(amd64|arm64|ppc64le|riscv64|s390x)$"), length(max = 7))
        )
    )]
    pub architectures: Vec<String>,
    /// The metadata quorum, which records topics, ledgers and partition owners.
    #[serde(default)]
    pub meta: Meta,
    /// Pools of bookies, which store the records. A pool that is removed from the list is drained and then deleted.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 16)))]
    pub bookie_pools: Vec<BookiePool>,
    /// Moves stored data to emptier bookies. Overrides the same settings in `config`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance: Option<super::Balance>,
    /// The brokers, which serve clients and store no data.
    #[serde(default)]
    pub brokers: Brokers,
    /// Object storage for closed ledgers. With it, topics are offloaded unless they opt out. It cannot be removed once it is in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offload: Option<Offload>,
    /// URL of another cluster's bucket and prefix, such as `s3://bucket/old`, from which this Cluster is restored when it is created. It is
    /// read with the endpoint and credentials of `offload`, and is never changed. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^(s3|gs|az)://[^/]"), length(max = 512)))]
    pub restore_from: Option<String>,
    /// Makes `restoreFrom` a drill, which writes nothing outside its own volumes and runs no backups. Immutable.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restore_drill: bool,
    /// Scheduled backups of the metadata. With `offload`, each run also verifies that the bucket can be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups: Option<Backups>,
    /// Omits SQS secret keys and the keys that sign receipts from backup files and the bucket. A change restarts the quorum's pods.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub omit_keys_from_backups: bool,
    /// Rebuilds the metadata quorum from the bookies' data and a backup or a surviving member, if it is lost. Bookies and brokers are
    /// restarted. Records come back, but other changes after the backup are lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_metadata: Option<RestoreMetadata>,
    /// Kafka or Tidemill clusters that Mirrors may copy from. A change restarts the brokers. The Secrets are optional volumes, so a
    /// missing one affects only its Mirrors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 32)))]
    pub mirror_sources: Vec<MirrorSource>,
    /// Virtual hosts with their policies. Removing an entry deletes its settings and policies, but no queue or exchange.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 256)))]
    pub virtual_hosts: Vec<super::VirtualHost>,
    /// Labels and annotations of every object that the operator creates for this Cluster, including pods and volume claims. A change
    /// restarts the pods.
    #[serde(default, skip_serializing_if = "CommonMetadata::is_empty")]
    pub common_metadata: CommonMetadata,
    /// Pod placement.
    #[serde(default)]
    pub placement: Placement,
    /// With `nodeReplacement: {}`, the operator replaces a bookie or quorum member whose volume is tied to a node that is gone or
    /// cordoned. It deletes one claim at a time, and never one that may hold the last replica of a record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_replacement: Option<super::NodeReplacement>,
    /// Ports of the client Service. If none has the protocol GRPC, port 7450 is added with the name grpc.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 8)))]
    pub listeners: Vec<Listener>,
    /// Certificates, and encryption between the roles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,
    /// Authentication of clients. They need TLS and the credentials of a User, unless `openListeners` is true. A Cluster that is created
    /// without this field gets the User NAME-app. A Cluster that an earlier operator created without it stays open until it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security: Option<Security>,
    /// When and how rolling updates run.
    #[serde(default)]
    pub updates: Updates,
    /// What happens to the volumes when the Cluster is deleted.
    #[serde(default)]
    pub storage_policy: StoragePolicy,
    /// Which namespaces may use the Cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    /// Default settings for the Topics of this Cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic_defaults: Option<TopicDefaults>,
    /// Time within which deleted records are erased from bookies and bucket, such as 7d. The default is 30d.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure_time: Option<Duration>,
    /// Server configuration as ROLE.KEY, such as `broker.roll-bytes` or `bookie.gc-pass-ms`. A change restarts that role's pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.all(k, k.matches('^(meta|bookie|broker)[.][a-z][a-z0-9-]*$'))")
        .message("keys must be ROLE.KEY, where ROLE is meta, bookie or broker, such as broker.roll-bytes")))]
    pub config: BTreeMap<String, String>,
    /// Detail of the servers' logs: Warn, Info or Debug. Defaults to Info. A change restarts the pods in a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^(Warn|Info|Debug)$"), length(max = 5)))]
    pub log_level: Option<String>,
    /// If true, the operator changes no pods and volumes. It still renews certificates, and updates disruption budgets, backups and the status.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

/// The metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.replicas >= oldSelf.replicas")
    .message("the quorum can grow but not shrink: replicas can only increase from 1 to 3 to 5")))]
pub struct Meta {
    /// Number of quorum members: 1, 3 or 5. It can only be increased.
    #[serde(default = "defaults::default_meta")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 5)))]
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self in [1, 3, 5]").message("the quorum must have 1, 3 or 5 members")))]
    pub replicas: i32,
    /// Persistent volume of each member.
    #[serde(default = "meta_storage")]
    pub storage: Storage,
    /// CPU and memory of each pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Additions to the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<PodTemplate>,
}

fn meta_storage() -> Storage {
    Storage { size: Quantity::new("10Gi"), class: None }
}

impl Default for Meta {
    fn default() -> Self {
        Self { replicas: defaults::default_meta(), storage: meta_storage(), resources: None, template: None }
    }
}

/// A group of bookies with the same kind of volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
pub struct BookiePool {
    /// Name of the pool. Its pods are named CLUSTER-bookie-NAME-N.
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$"), length(min = 1, max = 20))
    )]
    pub name: String,
    /// Number of bookies. Scaling in drains and removes the pods with the highest ordinals.
    #[serde(default = "defaults::bookies")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 1000)))]
    pub replicas: i32,
    /// Persistent volume of each bookie.
    pub storage: Storage,
    /// Lets the pool grow when its disks fill. `storage.size` and `replicas` are then minimums, and `status.pools` has the current values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_grow: Option<AutoGrow>,
    /// Zones in which the pods may run. Defaults to all zones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 32), inner(length(min = 1, max = 63))))]
    pub zones: Vec<String>,
    /// CPU and memory of each pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Additions to the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<PodTemplate>,
}

/// The brokers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Brokers {
    /// Number of brokers. Omit it if an autoscaler manages it.
    #[serde(default = "defaults::default_brokers")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 1000)))]
    pub replicas: i32,
    /// CPU and memory of each pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Additions to the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<PodTemplate>,
}

impl Default for Brokers {
    fn default() -> Self {
        Self { replicas: defaults::default_brokers(), resources: None, template: None }
    }
}

/// Pod placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    /// Node label that identifies the failure zone. Pods and replicas are spread across its values.
    #[serde(default = "defaults::topology_key")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 316)))]
    pub topology_key: String,
    /// Whether the Services for any broker send a client to a broker in its own zone, if one is ready. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefer_client_zone: Option<bool>,
    /// With Required, no node runs two bookies or two quorum members, and a pod without such a node stays pending. With Preferred, it
    /// shares a node. By default, a role is treated as Required once its pods run on different nodes, except while it grows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_spread: Option<Spread>,
    /// With Required, the quorum's pods and those of each pool are spread evenly across the zones, or stay pending. Defaults to Preferred.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone_spread: Option<Spread>,
    /// The number of zones that `zoneSpread: Required` expects. While fewer have nodes, each zone takes one new pod of the quorum and of each
    /// pool, and the others stay pending. A pool that lists fewer `zones` expects only those. By default, only zones with nodes count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 32)))]
    pub min_zones: Option<i32>,
}

impl Default for Placement {
    fn default() -> Self {
        Self {
            topology_key: defaults::topology_key(),
            prefer_client_zone: None,
            node_spread: None,
            zone_spread: None,
            min_zones: None,
        }
    }
}

/// How strictly pods are spread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum Spread {
    /// Where there is room.
    Preferred,
    /// Always.
    Required,
}

/// Who may use the Cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Access {
    /// Other namespaces whose Topics, ConsumerGroups and Exchanges may refer to this Cluster. `*` allows all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 256), inner(length(min = 1, max = 63))))]
    pub topic_namespaces: Vec<String>,
}

/// For Topics that do not say otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("!has(self.copies) || !has(self.ackQuorum) || self.copies >= self.ackQuorum")
    .message("ackQuorum must not exceed copies")))]
pub struct TopicDefaults {
    /// Replication factor: the number of bookies that store each record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 7)))]
    pub copies: Option<i32>,
    /// Number of replicas that must be on disk before a record is acknowledged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 7)))]
    pub ack_quorum: Option<i32>,
    /// How long records are kept, such as 7d.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_time: Option<Duration>,
    /// Maximum size of each partition, such as 10Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_bytes: Option<Quantity>,
    /// If true, each Topic has deletion protection unless it sets `deletionProtection` to false. Removing this default, or setting
    /// it to false, lifts no protection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_protection: Option<bool>,
}
