//! What happens to volumes that are tied to a node when that node is removed.

use serde::{Deserialize, Serialize};

use crate::{Duration, ParseError};

/// Long enough for a node that was deleted by mistake to register again.
const DEFAULT_AFTER_MS: u64 = 300_000;

/// Replaces bookies and quorum members whose volume is tied to a node that is removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct NodeReplacement {
    /// How long a pod stays pending, with its node gone or cordoned, before its volume is given up. Defaults to 5m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Duration>,
    /// Whether a bookie on a cordoned node is drained and moved. Until then, its disruption budget allows no eviction. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_first: Option<bool>,
    /// If set, a cordon means removal only if the node has one of these taints, labels or annotations, as KEY or KEY=VALUE.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(max = 16), inner(length(max = 381))))]
    pub removal_marks: Option<Vec<String>>,
}

impl NodeReplacement {
    /// `after` or its default, in seconds.
    ///
    /// # Errors
    /// `after` is not a duration.
    pub fn after_s(&self) -> Result<u64, ParseError> {
        Ok(self.after.as_ref().map_or(Ok(DEFAULT_AFTER_MS), Duration::millis)?.div_ceil(1_000))
    }

    /// `drainFirst` or its default.
    #[must_use]
    pub fn drains_first(&self) -> bool {
        self.drain_first.unwrap_or(true)
    }
}
