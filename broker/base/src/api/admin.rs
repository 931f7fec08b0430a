//! Inspecting and changing topics, ledgers and bookies.

use std::collections::HashMap;

use tidemill_partition_log::{CompactionStatus, LogState};
use tidemill_proto::v1;
use tidemill_types::{ClusterId, Epoch, LedgerId, Member, Offset, TopicRecord};

/// A topic with its partitions.
#[derive(Clone, Debug)]
pub struct TopicInfo {
    /// Its metadata.
    pub topic: TopicRecord,
    /// The effective value of every configuration key.
    pub config: HashMap<String, String>,
    /// Its partitions that this broker knows of.
    pub partitions: Vec<PartitionInfo>,
    /// It was deleted and is not purged yet.
    pub deleted: bool,
    /// How it has gained partitions.
    pub growths: tidemill_types::growth::Growths,
}

/// A partition and its owner.
#[derive(Clone, Debug)]
pub struct PartitionInfo {
    /// The partition's index.
    pub index: u32,
    /// The ownership epoch.
    pub epoch: Epoch,
    /// Name and `host:port` of the live owner.
    pub owner: Option<(String, String)>,
}

/// What a client needs to route its requests.
#[derive(Clone, Debug)]
pub struct ClusterMetadata {
    /// The zone of this broker; empty if unknown.
    pub zone: String,
    /// The cluster's id.
    pub cluster: ClusterId,
    /// All brokers, live or not.
    pub brokers: Vec<Member>,
    /// The requested topics that exist.
    pub topics: Vec<TopicInfo>,
    /// The requested names that do not exist.
    pub unknown: Vec<String>,
}

/// What a partition's owner knows beyond the metadata.
#[derive(Clone, Debug, Copy)]
pub struct OwnerStatus {
    /// `None` if the broker does not hold the partition.
    pub state: Option<LogState>,
    /// The first offset that is still stored.
    pub log_start: Offset,
    /// `None` until the log is open.
    pub high_watermark: Option<Offset>,
    /// The owner knows that the topic is deleted, and so accepts no more writes.
    pub deleted: bool,
    /// Set for a compacted topic.
    pub compaction: Option<CompactionStatus>,
}

/// A partition with its ledgers.
#[derive(Clone, Debug)]
pub struct PartitionDescription {
    /// Its owner and epoch.
    pub partition: PartitionInfo,
    /// From the owner, or from the metadata alone if the owner did not respond.
    pub status: OwnerStatus,
    /// Its ledgers, oldest first.
    pub chain: Vec<v1::Ledger>,
}

/// A partition after records were deleted.
#[derive(Clone, Debug, Copy)]
pub struct Truncated {
    /// The first offset that is still stored.
    pub log_start: Offset,
    /// The offset after the last acknowledged record.
    pub high_watermark: Offset,
}

/// Selects ledgers.
#[derive(Clone, Debug)]
pub struct LedgerQuery {
    /// One ledger. The other fields then select nothing.
    pub ledger: Option<LedgerId>,
    /// Only the ledgers of this topic.
    pub topic: Option<String>,
    /// Only the ledgers of this partition of `topic`.
    pub partition: Option<u32>,
    /// Only ledgers with higher ids.
    pub after: Option<LedgerId>,
    /// Maximum number of ledgers; 0 selects the default.
    pub limit: u32,
}
