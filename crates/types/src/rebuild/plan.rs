//! What a rebuild changes in the restored metadata. A plan is neither stored nor sent.

use std::collections::BTreeSet;

use super::{Orphan, RebuildReport, Returned};
use crate::{BookieId, Epoch, LedgerRecord, Offset, PartitionId, TopicId, TopicRecord, tier::TierSegment};

/// The difference between the restored metadata and what the bookies and the bucket hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RebuildPlan {
    /// Topics of the backup that no longer exist, including those whose name a newer topic has.
    pub removed_topics: Vec<TopicId>,
    /// New topics, and topics of the backup with more partitions or another configuration.
    pub topics: Vec<TopicRecord>,
    /// Topics that are tombstones in the backup, and were undeleted after it.
    pub revived_topics: Vec<TopicId>,
    /// The partitions whose chains are replaced. Others keep the chain of the backup, or start empty.
    pub partitions: Vec<RebuiltPartition>,
    /// The partitions that have lost no record, so that their mirrors may continue.
    pub intact: BTreeSet<PartitionId>,
    /// Mirror topics of the backup that were promoted after it.
    pub promoted_topics: Vec<TopicId>,
    /// Every topic and queue that may have returned from a deletion, a truncation or a purge. It is never cut.
    pub returned: Vec<Returned>,
    /// Whether queues must drop their state and deliver what their topics hold, because offsets may be used again.
    pub restart_queues: bool,
    /// All orphans. They replace those of the backup.
    pub orphans: Vec<Orphan>,
    /// The bookies whose ledgers the plan accounts for. They delete every ledger that is neither theirs nor an orphan.
    pub surveyed: Vec<BookieId>,
    /// Bookies of the backup that have not joined and are no longer waited for. They are declared lost.
    pub lost_bookies: Vec<BookieId>,
    /// The report. It may exceed its limits, and is cut when the plan is installed.
    pub report: RebuildReport,
}

/// A partition as it was when the quorum was lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebuiltPartition {
    /// The partition.
    pub id: PartitionId,
    /// The highest epoch in any of its ledger headers. The partition gets one that is far above it.
    pub epoch: Epoch,
    /// Its log start.
    pub log_start: Offset,
    /// Its whole chain. Each element starts where the previous one ends.
    pub chain: Vec<RebuiltElement>,
}

/// An element of a rebuilt chain.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "nearly all elements are ledgers")]
pub enum RebuiltElement {
    /// A ledger, or a manifest of the backup.
    Ledger {
        /// Its first offset.
        base_offset: Offset,
        /// Its record. Every ensemble must have at least `ack_quorum` bookies, all of them members.
        record: LedgerRecord,
        /// Its object, if it is offloaded. A record without fragments needs one.
        segment: Option<TierSegment>,
    },
    /// A manifest that only the bucket knows. It gets a new ledger ID.
    Manifest(TierSegment),
    /// Offsets whose records are lost. They get a new ledger ID, and a [segment](TierSegment::gap) without an object.
    Gap {
        /// The first of them.
        base_offset: Offset,
        /// The offset after the last of them.
        end: Offset,
        /// The time from which retention counts, ms since the Unix epoch.
        last_append_ms: i64,
        /// The largest record timestamp of the partition before the gap, ms since the Unix epoch.
        max_timestamp_ms: i64,
    },
}
