//! Linearizable reads.

use serde::{Deserialize, Serialize};

use crate::{
    BookieId, ClusterId, GroupName, GroupRecord, LedgerId, LedgerRecord, Member, PartitionId,
    PartitionRecord, Revision, TopicId, TopicName, TopicRecord,
};

/// Partitions that one [`Query::Partitions`] is answered for. Each comes with all its ledgers, so far fewer than a page.
pub const MAX_VIEWS: usize = 256;

/// A read request. Lists are paginated: a page has at most `limit` (1..=10 000) elements and starts after `after`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// The cluster's IDs, time and counters.
    Cluster,
    /// All members.
    Members,
    /// A topic by name.
    TopicByName(TopicName),
    /// A topic by id.
    Topic(TopicId),
    /// Topics in order of id.
    Topics {
        /// Start after this topic.
        after: Option<TopicId>,
        /// Maximum number of results.
        limit: u32,
    },
    /// A partition with the records of its ledgers.
    Partition(PartitionId),
    /// A ledger. A missing ledger is a valid result, not an error.
    Ledger(LedgerId),
    /// Ledgers that refer to the bookie, in ID order. Used for garbage collection and to boot out of limbo.
    LedgersOf {
        /// The bookie.
        bookie: BookieId,
        /// Start after this ledger.
        after: Option<LedgerId>,
        /// Maximum number of results.
        limit: u32,
    },
    /// All ledgers in order of id.
    Ledgers {
        /// Start after this ledger.
        after: Option<LedgerId>,
        /// Maximum number of results.
        limit: u32,
    },
    /// All state that a watch covers, at one revision.
    View,
    /// The configuration of a consumer group.
    Group(GroupName),
    /// Configured consumer groups in order of name.
    Groups {
        /// Start after this group.
        after: Option<GroupName>,
        /// Maximum number of results.
        limit: u32,
    },
    /// Claims, tombstones, the operator epoch, dry runs.
    Control(super::ControlQuery),
    /// Ledgers with a repair in progress, in ID order. The response is `Ledgers`.
    Repairs {
        /// Return only repairs whose worker is this bookie.
        worker: Option<BookieId>,
        /// Start after this ledger.
        after: Option<LedgerId>,
        /// Maximum number of results.
        limit: u32,
    },
    /// [`Query::Partition`] for many partitions. Only the first 256 are returned.
    Partitions(Vec<PartitionId>),
    /// Tiered storage. Requires feature level 9.
    Tier(super::TierQuery),
    /// Restores. Requires feature level 9.
    Restore(crate::restore::RestoreQuery),
}

/// The response to a query, with the revision at which it was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// `Cluster`.
    Cluster(ClusterInfo),
    /// `Members`.
    Members(Vec<Member>),
    /// `TopicByName`, `Topic`.
    Topic(Option<TopicRecord>),
    /// `Topics`.
    Topics(Vec<TopicRecord>),
    /// `Partition`.
    Partition(Option<PartitionView>),
    /// `Ledger`.
    Ledger(Option<LedgerRecord>),
    /// `LedgersOf`, `Ledgers`, `Repairs`. A page with fewer than `limit` elements is the last.
    Ledgers(Vec<LedgerRecord>),
    /// `View`.
    View(MetaView),
    /// `Group`.
    Group(Option<GroupRecord>),
    /// `Groups`.
    Groups(Vec<GroupRecord>),
    /// `Control`.
    Control(super::ControlAnswer),
    /// `Partitions`, in request order.
    Partitions(Vec<Option<PartitionView>>),
    /// `Tier`.
    Tier(super::TierAnswer),
    /// `Restore`.
    Restore(crate::restore::RestoreAnswer),
}

/// The cluster's IDs, time and counters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterInfo {
    /// `None` before `Init`.
    pub cluster: Option<ClusterId>,
    /// Feature level of the state machine.
    pub feature_level: u32,
    /// The next ledger ID to be allocated (R27).
    pub next_ledger: LedgerId,
    /// Quorum time, ms since the Unix epoch; 0 before the first tick.
    pub wall_ms: i64,
    /// The revision at which this was read.
    pub revision: Revision,
    /// Number of topics, partitions, ledgers.
    pub counts: (u64, u64, u64),
}

/// A partition and its ledgers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionView {
    /// The partition.
    pub partition: PartitionRecord,
    /// One record per chain element, same order.
    pub ledgers: Vec<LedgerRecord>,
    /// Whether the owner's session is live.
    pub owner_live: bool,
}

/// All state that a watch covers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetaView {
    /// The revision of this view.
    pub revision: Revision,
    /// The cluster.
    pub cluster: Option<ClusterId>,
    /// Quorum time, ms.
    pub wall_ms: i64,
    /// Members.
    pub members: Vec<Member>,
    /// Topics.
    pub topics: Vec<TopicRecord>,
    /// Partitions.
    pub partitions: Vec<PartitionRecord>,
    /// Configured consumer groups.
    pub groups: Vec<GroupRecord>,
}
