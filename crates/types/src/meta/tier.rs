//! The commands and queries of tiered storage.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::PartitionView;
use crate::{
    Epoch, LedgerId, PartitionId,
    tier::{Garbage, TierKey, TierRecord, TierSegment},
};

/// A change to what is stored in object storage. The response is `Done`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierCommand {
    /// A step of the partition's owner.
    Step {
        /// The partition.
        partition: PartitionId,
        /// The owner's epoch.
        epoch: Epoch,
        /// The step to apply.
        step: TierStep,
    },
    /// Removes the garbage records of objects that were deleted. Unknown keys are skipped.
    Forget(Vec<TierKey>),
}

/// See [`TierCommand::Step`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierStep {
    /// Records an upload before its first byte is written. The partition's previous upload, if unfinished, becomes garbage.
    BeginUpload {
        /// A CLOSED ledger of the chain that bookies still store, or `None` for a manifest.
        ledger: Option<LedgerId>,
        /// A new ID.
        id: Uuid,
    },
    /// Records that the upload of a ledger is complete and verified.
    Offloaded(TierSegment),
    /// Clears the fragments of an offloaded ledger, after which bookies delete it (R20).
    DropLocal {
        /// The ledger.
        ledger: LedgerId,
        /// The ID of its object.
        id: Uuid,
    },
    /// Removes a ledger that covers no offsets from the chain. A later CLOSED ledger must have records.
    RemoveEmpty {
        /// The ledger.
        ledger: LedgerId,
    },
    /// Replaces consecutive tier-only elements of the chain with the manifest that was just uploaded.
    Collapse {
        /// The elements, in chain order. Never the last of the chain.
        old: Vec<LedgerId>,
        /// It ends where `old` ends. It may omit ledgers before the log start. The quorum assigns its ID.
        manifest: TierSegment,
        /// The ledgers that it omits. They become garbage.
        expired: Vec<TierSegment>,
    },
    /// Puts the first ledgers of a manifest back into the chain, so that they can be rewritten without the others.
    Split {
        /// The manifest.
        old: LedgerId,
        /// Its first ledgers, in order.
        front: Vec<TierSegment>,
        /// The manifest of the others, which was just uploaded. The quorum assigns its ID.
        rest: TierSegment,
    },
}

/// A read of the metadata of tiered storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierQuery {
    /// A partition with its ledgers and its objects.
    Partition(PartitionId),
    /// Objects that have yet to be deleted, in key order.
    Garbage {
        /// Start after this key.
        after: Option<TierKey>,
        /// Maximum number of results.
        limit: u32,
    },
}

/// The response to a [`TierQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "a response is never stored")]
pub enum TierAnswer {
    /// `Partition`. `None` if it does not exist.
    Partition(Option<(PartitionView, TierRecord)>),
    /// `Garbage`. A page with fewer than `limit` elements is the last.
    Garbage(Vec<Garbage>),
}
