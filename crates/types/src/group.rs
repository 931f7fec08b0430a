//! Consumer groups as the quorum knows them: names and configuration. Members, assignments and committed offsets are not
//! here, they lie in the internal topic [`OFFSETS_TOPIC`].

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Settings, TopicName, Version};

/// The internal topic that holds members, assignments and committed offsets of all groups.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The internal topic that holds the state of all queues.
pub const QUEUE_STATE_TOPIC: &str = "__queue_state";

/// The value of [`GroupConfig::offsets_retention_ms`] with which offsets never expire. It is the largest one that the quorum accepts.
pub const UNLIMITED_OFFSETS_RETENTION_MS: u64 = u64::MAX >> 1;

/// Returns a retention of offsets, or `None` if it counts as unlimited: 100 years or more.
#[must_use]
pub fn offsets_retention_limit(ms: u64) -> Option<u64> {
    (ms < 100 * 365 * 86_400_000).then_some(ms)
}

/// A valid group name: 1 to 249 printable ASCII characters without a space.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct GroupName(String);

/// Why a name was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid group name {name:?}: expected 1 to 249 printable ASCII characters without spaces")]
pub struct InvalidGroupName {
    /// The refused name, cut at 64 characters.
    pub name: String,
}

impl GroupName {
    /// Longest name, in bytes.
    pub const MAX_LEN: usize = 249;

    /// Checks `name`.
    ///
    /// # Errors
    /// [`InvalidGroupName`] when it is empty, too long, or has a character outside the set.
    pub fn new(name: &str) -> Result<Self, InvalidGroupName> {
        if !name.is_empty() && name.len() <= Self::MAX_LEN && name.bytes().all(|b| b.is_ascii_graphic()) {
            Ok(Self(name.to_owned()))
        } else {
            Err(InvalidGroupName { name: name.chars().take(64).collect() })
        }
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for GroupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for GroupName {
    type Error = InvalidGroupName;

    fn try_from(s: String) -> Result<Self, Self::Error> {
        Self::new(&s)
    }
}

impl From<GroupName> for String {
    fn from(n: GroupName) -> Self {
        n.0
    }
}

/// The delivery mode of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupMode {
    /// Partitions are assigned to members, and positions are committed offsets.
    #[default]
    Stream,
    /// Messages are leased and acknowledged individually.
    Queue,
    /// Like `Queue`, but ordered within each message group.
    FifoQueue,
}

/// The partition assignment strategy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Assignor {
    /// For each topic, assigns contiguous partitions to members in member ID order. The same partition index of two topics goes
    /// to the same member.
    Range,
    /// Spreads all partitions as evenly as possible, so that counts differ by at most one.
    Uniform,
    /// Like `Uniform`, but a partition stays with its member unless that member has too many.
    #[default]
    CooperativeSticky,
    /// Assigns partitions by instance ID, as configured. Other partitions are not assigned.
    Static,
}

/// Where a member starts in a partition that has no committed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartAt {
    /// At the log start.
    Earliest,
    /// After the last record.
    Latest,
    /// At the first record whose timestamp is at or after this, ms since the Unix epoch.
    Timestamp(i64),
}

/// The partitions of one topic that are assigned to one instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StaticAssignment {
    /// The instance id of the member.
    pub instance: String,
    /// The topic.
    pub topic: TopicName,
    /// Its partitions.
    pub partitions: Vec<u32>,
}

/// Configuration of a group. `None` means the cluster default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupConfig {
    /// The delivery mode.
    pub mode: GroupMode,
    /// The partition assignment strategy.
    pub assignor: Assignor,
    /// The partitions of each instance, for [`Assignor::Static`]. A partition may appear only once.
    pub static_assignment: Vec<StaticAssignment>,
    /// Where to start if there is no committed offset. With `None`, the member decides.
    pub start_at: Option<StartAt>,
    /// Session timeout in ms. A member that is silent for this long is removed.
    pub session_ms: Option<u32>,
    /// Rebalance timeout in ms. A member that does not confirm a revocation within this time is removed.
    pub rebalance_ms: Option<u32>,
    /// How long the committed offsets of an empty group are retained, in ms.
    pub offsets_retention_ms: Option<u64>,
    /// ID of the last declaratively requested reset. Each new ID is executed once.
    pub last_reset: Option<String>,
    /// Further options, such as those of queues.
    pub settings: Settings,
}

/// The record of a configured group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRecord {
    /// Its name.
    pub name: GroupName,
    /// Incremented on every change.
    pub version: Version,
    /// Configuration.
    pub config: GroupConfig,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names() {
        for ok in ["a", "billing", "a.b_c-D9", "team/app:v1", &"x".repeat(249)] {
            assert!(GroupName::new(ok).is_ok(), "{ok}");
        }
        for bad in ["", "a b", "a\n", "ü", &"x".repeat(250)] {
            assert!(GroupName::new(bad).is_err(), "{bad}");
        }
    }
}
