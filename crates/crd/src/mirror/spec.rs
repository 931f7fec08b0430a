//! The desired state of a Mirror.

use serde::{Deserialize, Serialize};
use tidemill_types::{mirror::DEFAULT_MAX_LAG_MS, units::format_millis};

use super::MirrorStatus;
use crate::{ClusterRef, Duration, Quantity, topic::Adoption};

#[cfg(not(feature = "kube"))]
crate::object::kind!(
    "A mirror, which copies topics from a Kafka or Tidemill cluster and keeps their offsets.",
    Mirror,
    MirrorSpec,
    MirrorStatus
);

/// A mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::CustomResource, kube::KubeSchema))]
#[cfg_attr(feature = "kube", kube(
    group = "tidemill.dev",
    version = "v1alpha1",
    kind = "Mirror",
    namespaced,
    doc = "A mirror, which copies topics from a Kafka or Tidemill cluster and keeps their offsets.",
    status = "MirrorStatus",
    derive = "PartialEq",
    shortname = "tmm",
    category = "tidemill",
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Source", type_ = "string", json_path = ".spec.source"),
    printcolumn(name = "Lag", type_ = "string", json_path = ".status.lagBucket"),
    printcolumn(name = "Mirroring", type_ = "integer", json_path = ".status.topics.mirroring"),
    printcolumn(name = "Promoted", type_ = "integer", json_path = ".status.topics.promoted"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        priority = 1
    ),
    validation = Rule::new("self.metadata.name.size() <= 249").message("a Mirror name must have at most 249 characters")
))]
#[serde(rename_all = "camelCase")]
pub struct MirrorSpec {
    /// The Cluster that the topics are copied to. It must be in this object's namespace. Immutable.
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self == oldSelf").message("clusterRef is immutable: create a new Mirror instead")))]
    pub cluster_ref: ClusterRef,
    /// Name of an entry in the Cluster's `spec.mirrorSources`.
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 63)))]
    pub source: String,
    /// The topics to copy. Defaults to all. Internal topics are never copied.
    #[serde(default)]
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.include.size() > 0").message("topics.include must have at least one pattern")))]
    pub topics: NameSelection,
    /// The consumer groups and queues whose positions are copied. Defaults to all; an empty `include` selects none.
    #[serde(default)]
    pub groups: NameSelection,
    /// The lag above which the condition LagWithinLimit is false and the alert fires. At least 1s.
    #[serde(default = "max_lag")]
    pub max_lag: Duration,
    /// The most that each broker fetches in a second, such as 100Mi. At least 1Ki. Defaults to no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<Quantity>,
    /// Stops copying these topics and makes them writable. Removing it never undoes a promotion that has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promote: Option<Promotion>,
    /// Deletes the local records of these topics and copies them again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resync: Option<Resync>,
    /// What to do if the mirror already exists and no object manages it. Fail reports a conflict, IfMatches adopts the mirror if it
    /// matches this spec, and Take adopts and updates it.
    #[serde(default)]
    pub adoption: Adoption,
    /// If true, the operator stops reconciling this Mirror. The brokers continue to copy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

fn max_lag() -> Duration {
    Duration(format_millis(DEFAULT_MAX_LAG_MS))
}

/// Selects names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct NameSelection {
    /// Names, or prefixes followed by `*`.
    #[serde(default = "every_name")]
    #[cfg_attr(
        feature = "kube",
        schemars(length(max = 1000), inner(regex(pattern = "^[^*]*[*]?$"), length(min = 1, max = 250)))
    )]
    pub include: Vec<String>,
    /// Names or prefixes to leave out, even if they are included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(
        feature = "kube",
        schemars(length(max = 1000), inner(regex(pattern = "^[^*]*[*]?$"), length(min = 1, max = 250)))
    )]
    pub exclude: Vec<String>,
}

fn every_name() -> Vec<String> {
    vec!["*".to_owned()]
}

impl Default for NameSelection {
    fn default() -> Self {
        Self { include: every_name(), exclude: Vec::new() }
    }
}

/// The topics to promote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Promotion {
    /// Names, or prefixes followed by `*`. They also apply to topics that appear later.
    #[cfg_attr(
        feature = "kube",
        schemars(length(max = 1000), inner(regex(pattern = "^[^*]*[*]?$"), length(min = 1, max = 250)))
    )]
    pub topics: Vec<String>,
    /// Planned waits until everything is copied and the source's clients have stopped. Forced does not contact the source, so records
    /// that were not copied stay there.
    #[serde(default)]
    pub mode: PromotionMode,
}

/// How topics are promoted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum PromotionMode {
    /// Once everything is copied.
    #[default]
    Planned,
    /// At once.
    Forced,
}

/// The topics to copy again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Resync {
    /// Any text. Each ID is carried out once, so change it to resync again.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 128)))]
    pub id: String,
    /// Names of topics. Each must be a mirror topic that is not being promoted, or be read-only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(
        feature = "kube",
        schemars(
            length(max = 1000),
            inner(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 249))
        )
    )]
    pub topics: Vec<String>,
}

impl Mirror {
    /// Name of the mirror in the cluster, which is that of this object.
    #[must_use]
    pub fn mirror_name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }
}
