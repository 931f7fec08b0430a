//! The metadata record of a ledger (ledger protocol 1.2).

use serde::{Deserialize, Serialize};

use crate::{BookieId, EntryId, Epoch, FragmentSeq, LedgerId, PartitionId, Version};

/// The lifecycle state of a ledger. CLOSED is final.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LedgerState {
    /// A single writer appends to the ledger.
    Open,
    /// Recovery is determining the ledger's last entry.
    InRecovery,
    /// The ledger's last entry is final.
    Closed,
}

/// Inclusive range of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EntryRange {
    /// First entry.
    pub first: EntryId,
    /// Last entry, inclusive.
    pub last: EntryId,
}

/// A range of entries with one ensemble. An entry belongs to the last fragment whose `first_entry` is not above it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Fragment {
    /// First entry of the fragment.
    pub first_entry: EntryId,
    /// Bookie uuids, E of them, in index order (R26).
    pub ensemble: Vec<BookieId>,
    /// Entries that are stored on fewer than Qw bookies.
    pub under: Vec<EntryRange>,
}

/// A repair in progress (R23).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Repair {
    /// The bookie that receives the replicas.
    pub target: BookieId,
    /// The target's limbo count when it was chosen.
    pub limbo_count: u32,
    /// The bookie that copies the entries.
    pub worker: BookieId,
    /// Quorum time of the start, ms since the Unix epoch.
    pub since_ms: i64,
}

/// The record of a ledger. Every change is conditional on `version` (R9).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LedgerRecord {
    /// Its id.
    pub id: LedgerId,
    /// Incremented on every change.
    pub version: Version,
    /// The partition that it was created for.
    pub partition: PartitionId,
    /// The epoch in which it was created.
    pub epoch: Epoch,
    /// The ack quorum, Qa. 0 if the record stands for a manifest in object storage.
    pub ack_quorum: u8,
    /// OPEN, IN_RECOVERY, CLOSED.
    pub state: LedgerState,
    /// Set when CLOSED: the last entry, or [`EntryId::NONE`] if the ledger is empty.
    pub last_entry: Option<EntryId>,
    /// Set when CLOSED: sum of the payload bytes of all entries.
    pub length: Option<u64>,
    /// Set when CLOSED: the number of offsets that the ledger covers, used to validate the next base offset. It equals the
    /// number of records in its `data` entries, except in a ledger written by compaction, which has gaps.
    pub records: Option<u64>,
    /// The fragments. There is at least one, unless the ledger is stored only in object storage.
    pub fragments: Vec<Fragment>,
    /// Number of ensemble changes so far. Also incremented when a fragment's ensemble is replaced in place.
    pub fragment_seq: FragmentSeq,
    /// The auditor has yet to check the entries below the point where recovery started (1.6).
    pub unchecked: bool,
    /// The repair in progress, if any.
    pub repair: Option<Repair>,
    /// Quorum time at creation, ms since the Unix epoch.
    pub created_ms: i64,
}

impl LedgerRecord {
    /// The last fragment.
    ///
    /// `None` only for a tier-only ledger.
    #[must_use]
    pub fn last_fragment(&self) -> Option<&Fragment> {
        self.fragments.last()
    }

    /// The fragment that `entry` belongs to.
    #[must_use]
    pub fn fragment_of(&self, entry: EntryId) -> Option<&Fragment> {
        self.fragments.iter().rev().find(|f| f.first_entry <= entry)
    }

    /// Whether a fragment or the repair names this uuid.
    #[must_use]
    pub fn names(&self, bookie: BookieId) -> bool {
        self.fragments.iter().any(|f| f.ensemble.contains(&bookie))
            || self.repair.as_ref().is_some_and(|r| r.target == bookie)
    }
}
