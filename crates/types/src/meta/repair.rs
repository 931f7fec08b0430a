//! The commands of a repair (R23).

use serde::{Deserialize, Serialize};

use crate::{BookieId, EntryId, LedgerId, Version};

/// Start of a repair (R23).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRepair {
    /// The ledger.
    pub ledger: LedgerId,
    /// The expected ledger version.
    pub version: Version,
    /// The bookie that receives the replicas: a member of a fragment, or any other bookie that is `rw`.
    pub target: BookieId,
    /// The target's limbo count when it was chosen.
    pub limbo_count: u32,
    /// The bookie that copies the entries.
    pub worker: BookieId,
}

/// End of a repair (R23).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishRepair {
    /// The ledger.
    pub ledger: LedgerId,
    /// The expected ledger version.
    pub version: Version,
    /// The target of the repair to finish.
    pub target: BookieId,
    /// The result of the repair.
    pub outcome: RepairOutcome,
}

/// The result of a repair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairOutcome {
    /// The target has every entry of these fragments and replaces `from` in them.
    Replaced {
        /// The bookie that is replaced.
        from: BookieId,
        /// First entries of the fragments.
        fragments: Vec<EntryId>,
    },
    /// The target has every entry of these fragments of a CLOSED ledger and joins them as an additional replica.
    Grown {
        /// First entries of the fragments.
        fragments: Vec<EntryId>,
    },
    /// The target was already a member and has received its missing entries. The `under` ranges remain until `MarkChecked`.
    Filled,
    /// The repair was abandoned, and the state of the replicas is unknown.
    Abandoned,
}
