//! Inspecting and changing topics, ledgers and bookies.

use std::collections::HashMap;

use tidemill_ledger::Holds;
use tidemill_meta_client::{DrainStatus, RepairStatus};
use tidemill_partition_log::{CompactionStatus, LogState};
use tidemill_types::{
    BookieId, ClusterId, Epoch, LedgerId, LedgerRecord, Member, MemberId, Offset, TopicRecord,
};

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
    pub chain: Vec<LedgerInfo>,
}

/// A partition after records were deleted.
#[derive(Clone, Debug, Copy)]
pub struct Truncated {
    /// The first offset that is still stored.
    pub log_start: Offset,
    /// The offset after the last acknowledged record.
    pub high_watermark: Offset,
}

/// A ledger.
#[derive(Clone, Debug)]
pub struct LedgerInfo {
    /// Its metadata.
    pub record: LedgerRecord,
    /// The name of its topic; empty if the topic is gone.
    pub topic: String,
    /// Its first offset, if it is part of a partition's chain.
    pub base_offset: Option<Offset>,
    /// The names of the bookies in its fragments.
    pub bookie_names: HashMap<MemberId, String>,
    /// What each bookie stores. Filled only when a single ledger is requested.
    pub replicas: Vec<(BookieId, Holds)>,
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

/// The ledgers that still depend on a bookie.
#[derive(Clone, Debug)]
pub struct BookieUsage {
    /// The bookie.
    pub bookie: Member,
    /// Fragments and repairs that refer to it. It can be retired at 0.
    pub references: u64,
    /// Ledgers that refer to it.
    pub ledgers: u64,
    /// Payload bytes of the closed ones.
    pub bytes: u64,
    /// The first of these ledgers, each with the name of its topic.
    pub examples: Vec<(LedgerRecord, String)>,
    /// The progress of its drain, or the estimate for one, if the quorum's leader reports it.
    pub drain: Option<DrainStatus>,
}

/// The state of a whole cluster.
#[derive(Clone, Debug)]
pub struct ClusterStatus {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// Each member with its load: partitions for a broker, ledgers for a bookie.
    pub members: Vec<(Member, u64)>,
    /// The number of topics.
    pub topics: u64,
    /// The number of partitions.
    pub partitions: u64,
    /// The number of ledgers.
    pub ledgers: u64,
    /// Ledgers that lack replicas or are unchecked after a recovery.
    pub under_replicated: u64,
    /// Partitions without a live owner.
    pub partitions_without_owner: u64,
    /// The quorum's clock, in milliseconds since the Unix epoch.
    pub quorum_time_ms: i64,
    /// Reported by the quorum's leader.
    pub repair: Option<RepairStatus>,
    /// The progress or the estimate of each bookie's drain, also from the leader.
    pub drains: Vec<DrainStatus>,
    /// The members of the metadata quorum.
    pub quorum: Vec<QuorumMember>,
}

/// A member of the metadata quorum.
#[derive(Clone, Debug, Default)]
pub struct QuorumMember {
    /// Its `host:port`.
    pub address: String,
    /// Its raft role, or `unreachable`.
    pub role: String,
    /// Its raft term.
    pub term: u64,
    /// The index of the last log entry that it applied.
    pub applied: u64,
    /// It responded.
    pub reachable: bool,
    /// It is a voter.
    pub voter: bool,
}
