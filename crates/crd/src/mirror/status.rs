//! The observed state of a Mirror. It has no exact lag, so a steady state does not change it.

use serde::{Deserialize, Serialize};
use tidemill_proto::v1;

use crate::Condition;

/// Observed state of a Mirror.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorStatus {
    /// The generation that this status describes, or -1 before the first reconcile.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = -1)))]
    pub observed_generation: Option<i64>,
    /// Conditions, one per type.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// ID of the source cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_cluster_id: Option<String>,
    /// The largest lag of a topic: `<10s`, `<5m` or `>=5m`. Absent while no topic follows the source. `tidemill mirror describe` and the
    /// metrics have exact figures.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_bucket: Option<String>,
    /// The number of topics in each state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<MirrorTopicCounts>,
    /// Offsets whose records the source deleted, lost or redrove.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_offsets: Option<i64>,
    /// The first 20 problems, the most serious first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<MirrorProblem>,
    /// The number of all problems.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem_count: Option<i64>,
}

/// The number of topics in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorTopicCounts {
    /// Topics that follow the source.
    pub mirroring: i64,
    /// Topics that no longer follow it, and need a resync or a forced promotion.
    pub stopped: i64,
    /// Topics whose promotion has begun.
    pub promoting: i64,
    /// Topics that are promoted.
    pub promoted: i64,
}

/// A problem or a warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MirrorProblem {
    /// Machine-readable reason, such as Diverged.
    pub reason: String,
    /// The topic that it concerns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// Human-readable message.
    pub message: String,
}

impl MirrorStatus {
    /// Sets everything but the generation and the conditions from what the cluster reports.
    pub fn observe(&mut self, seen: &v1::MirrorStatus) {
        let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let positive = |n: u64| (n > 0).then_some(i64::try_from(n).unwrap_or(i64::MAX));
        let counts = seen.counts.unwrap_or_default();
        self.source_cluster_id = seen.mirror.as_ref().and_then(|mirror| text(&mirror.source_cluster_id));
        self.lag_bucket = text(&seen.lag_bucket).filter(|_| counts.mirroring > 0);
        self.topics = Some(MirrorTopicCounts {
            mirroring: counts.mirroring.into(),
            stopped: counts.stopped.into(),
            promoting: counts.promoting.into(),
            promoted: counts.promoted.into(),
        });
        self.lost_offsets = positive(seen.lost_offsets);
        let problems = seen.problems.iter().map(|problem| MirrorProblem {
            reason: problem.reason.clone(),
            topic: text(&problem.topic),
            message: problem.message.clone(),
        });
        self.problems = problems.collect();
        self.problem_count = positive(seen.problem_count.into());
    }
}
