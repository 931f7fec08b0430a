//! What the operator says.

use serde::{Deserialize, Serialize};

use crate::Condition;

/// Observed state of a ConsumerGroup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ConsumerGroupStatus {
    /// The generation that this status describes, or -1 before the first reconcile.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = -1)))]
    pub observed_generation: Option<i64>,
    /// Conditions, one per type.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// Name of the group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_name: Option<String>,
    /// State of a stream group: Empty (no members), Rebalancing, Stable or Paused. State of a queue: Empty (no messages), Active
    /// (workers process messages), Waiting (it has messages that no worker processes) or Paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// Number of members.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 1_000_000)))]
    pub members: Option<i32>,
    /// Partitions of each member, limited to 100 members and 1000 partitions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub assignments: Vec<AssignmentStatus>,
    /// Approximate lag in records: `0`, `<1k`, `<100k` or `>=100k`. It changes after the lag has stayed in another range for a minute.
    /// The lag of a queue is the number of messages that wait for a worker. The metrics, `tidemill group describe` and
    /// `tidemill queue describe` have exact values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_bucket: Option<String>,
    /// The most recent completed reset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_reset: Option<LastReset>,
    /// Number of bindings from `spec.bindings` that were last applied. Absent if this object manages none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 1000)))]
    pub bindings: Option<i32>,
}

/// Partitions of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct AssignmentStatus {
    /// Name of the member.
    pub member: String,
    /// Partitions, as TOPIC/PARTITION.
    pub partitions: Vec<String>,
}

/// A completed reset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct LastReset {
    /// ID of the reset.
    pub id: String,
    /// Position that the offsets were reset to.
    pub to: String,
}
