//! Tiered storage.

use tidemill_types::Offset;

/// The state of the cluster's bucket.
#[derive(Clone, Debug)]
pub struct OffloadStatus {
    /// The prefix that the cluster writes to. `None` if it only reads the one that it was restored from.
    pub url: Option<String>,
    /// The last check succeeded.
    pub healthy: bool,
    /// One word for machines, such as `AccessDenied`.
    pub reason: &'static str,
    /// The store's own error; empty if there is none.
    pub error: String,
    /// Quorum time of the newest catalog, in milliseconds since the Unix epoch.
    pub catalog_ms: Option<i64>,
    /// The prefix that the cluster was restored from.
    pub restored_from: Option<String>,
    /// Committed offsets that the restore moved back to the end of their partition.
    pub offsets_moved: u64,
    /// How much a restore from the bucket would bring back.
    pub recovery: RecoveryStatus,
}

/// The cluster's recovery point, and what holds it back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryStatus {
    /// The quorum time that a restore returns to, in milliseconds since the Unix epoch. `None` if the bucket has no recovery point.
    pub point_ms: Option<i64>,
    /// The next recovery point has been due for too long.
    pub stalled: bool,
    /// What the next recovery point waits for. Empty if nothing does.
    pub held_back_by: String,
    /// The first 100 topics with `offload.enabled=false`. They never hold the recovery point back, and a restore lacks their records.
    pub excluded_topics: Vec<String>,
}

/// Where a partition's records are stored.
#[derive(Clone, Debug)]
pub struct PartitionTiers {
    /// The first offset that still exists.
    pub log_start: Offset,
    /// The offset after the last acknowledged record.
    pub high_watermark: Offset,
    /// The first offset that the bookies still have.
    pub local_start: Offset,
    /// The records before this offset are in the bucket.
    pub offloaded_end: Offset,
    /// Bytes on the bookies, for one replica.
    pub local_bytes: u64,
    /// Bytes in the bucket.
    pub offloaded_bytes: u64,
    /// Bytes of the sealed ledgers that are not uploaded yet.
    pub pending_bytes: u64,
    /// Why the last upload failed, if it did.
    pub error: Option<String>,
    /// Set if an upload was requested: it is complete once `offloaded_end` reaches this offset.
    pub target: Option<Offset>,
}
