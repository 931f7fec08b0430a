//! What a member reports about its handler. It is never stored.

use tidemill_types::PartitionId;

/// Failures of an application's handler.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HandlerFailures {
    /// Number of failures.
    pub count: u64,
    /// The text of the last one.
    pub last_error: String,
    /// When the last one was reported, in milliseconds since the Unix epoch.
    pub last_ms: i64,
}

/// A partition that a member does not advance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionReport {
    /// The partition.
    pub id: PartitionId,
    /// The failures since it last advanced.
    pub failures: Option<HandlerFailures>,
    /// Whether the application has paused it.
    pub paused: bool,
}

/// The state of a member's handler.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HandlerReport {
    /// All failures since the member joined.
    pub failures: Option<HandlerFailures>,
    /// The partitions that are failing or paused.
    pub partitions: Vec<PartitionReport>,
}
