//! The metadata record of a partition (ledger protocol 1.8).

use serde::{Deserialize, Serialize};

use crate::{Epoch, LedgerId, MemberId, Offset, PartitionId, SessionId, Version};

/// One ledger of a partition's chain.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ChainElement {
    /// The ledger.
    pub ledger: LedgerId,
    /// Offset of its first record.
    pub base_offset: Offset,
}

/// The record of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartitionRecord {
    /// Its id.
    pub id: PartitionId,
    /// Incremented on every change, to order watch events. Commands are conditional on the epoch, not on this version.
    pub version: Version,
    /// The broker that holds the epoch, with the session named in its `Acquire`.
    pub owner: Option<Owner>,
    /// Epoch of the last `Acquire`; 0 before the first.
    pub epoch: Epoch,
    /// The owner that the planner chose. It acquires the partition once the previous owner has released it or lost its session.
    pub assigned: Option<MemberId>,
    /// Ledgers in order. All but the last are always CLOSED.
    pub chain: Vec<ChainElement>,
    /// The log start offset. Records below it have been deleted.
    pub log_start: Offset,
}

/// The holder of an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Owner {
    /// The broker.
    pub broker: MemberId,
    /// The session named in the `Acquire` of this epoch.
    pub session: SessionId,
}
