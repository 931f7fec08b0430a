//! What stands beside a topic's record: whose it is, and whether it is a tombstone.

use serde::{Deserialize, Serialize};

use crate::{TopicId, Version, growth::Growths};

/// Identifies the owner of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Identity of the claiming object: the UID of a custom resource, or a stable name that the caller chooses.
    pub uid: String,
    /// Human-readable owner, such as `Topic default/orders`. The same owner may restore what it deleted.
    pub owner: String,
}

impl Claim {
    /// The start of the UID of a manifest that was applied without Kubernetes.
    pub const MANIFEST: &str = "manifest:";
}

/// A deleted topic whose data has not been purged yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tombstone {
    /// Quorum time of the deletion, ms since the Unix epoch.
    pub deleted_ms: i64,
    /// Quorum time from which the topic may be purged.
    pub purge_at_ms: i64,
    /// The claim that the topic had before it was deleted.
    pub former: Option<Claim>,
}

// Its bytes are written by hand: `control_encoding.rs`.
/// Claim, tombstone and growths of a topic. A topic without any has no such record, or an empty one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicControl {
    /// The topic.
    pub topic: TopicId,
    /// Incremented on every change to this record.
    pub version: Version,
    /// The owner's claim.
    pub claim: Option<Claim>,
    /// Set if the topic is deleted but not yet purged.
    pub tombstone: Option<Tombstone>,
    /// How it has gained partitions, from feature level 20.
    pub growths: Growths,
}

/// The operator that holds the epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorEpoch {
    /// 0 = never acquired.
    pub epoch: u64,
    /// Human-readable name of the holder.
    pub holder: String,
}
