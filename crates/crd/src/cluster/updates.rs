//! When and how pods are replaced.

use serde::{Deserialize, Serialize};

use super::defaults;
use crate::Duration;

/// Rolling updates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
pub struct Updates {
    /// Auto replaces pods as soon as it is safe. Approve waits until `approvedPlan` matches `status.plan.hash`.
    #[serde(default)]
    pub strategy: UpdateStrategy,
    /// Hash of the plan that is approved, from `status.plan.hash`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 64)))]
    pub approved_plan: Option<String>,
    /// Number of brokers that are replaced at the same time. Bookies and quorum members are always replaced one at a time.
    #[serde(default = "defaults::max_concurrent")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 100)))]
    pub max_concurrent: i32,
    /// Maintenance windows, in UTC, during which pods may be replaced. Defaults to any time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 16)))]
    pub windows: Vec<Window>,
}

impl Default for Updates {
    fn default() -> Self {
        Self {
            strategy: UpdateStrategy::Auto,
            approved_plan: None,
            max_concurrent: defaults::max_concurrent(),
            windows: Vec::new(),
        }
    }
}

/// Who starts an update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum UpdateStrategy {
    /// The operator.
    #[default]
    Auto,
    /// A person, by `approvedPlan`.
    Approve,
}

/// A weekly maintenance window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Window {
    /// Days on which the window starts. Defaults to every day.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 7)))]
    pub days: Vec<Weekday>,
    /// Start time as HH:MM in UTC.
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^([01][0-9]|2[0-3]):[0-5][0-9]$"), length(max = 5))
    )]
    pub start: String,
    /// Length of the window, at most 24h.
    pub duration: Duration,
}

/// A day of the week.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[expect(missing_docs, reason = "days")]
pub enum Weekday {
    Mon,
    Tue,
    Wed,
    Thu,
    Fri,
    Sat,
    Sun,
}
