//! What the quorum knows about one mirror topic.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{MIRROR_DIGEST, MIRROR_SOURCE_TOPIC, MIRROR_STATE, PromotionMode};
use crate::{Offset, Settings, TopicId, Version};

pub(super) const MIRRORING: &str = "mirroring";

/// Why a topic no longer follows its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StopReason {
    /// The source's log no longer contains the local one.
    Diverged,
    /// The source's topic was deleted.
    SourceDeleted,
    /// The source's topic was deleted and created again.
    SourceRecreated,
    /// The source has another cluster ID.
    SourceChanged,
    /// The source may have removed tombstones before they were copied.
    TombstonesMissed,
    /// A batch is corrupt, too large, or in an old format.
    UnsupportedBatch,
}

impl StopReason {
    /// Its name in a status.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Diverged => "Diverged",
            Self::SourceDeleted => "SourceDeleted",
            Self::SourceRecreated => "SourceRecreated",
            Self::SourceChanged => "SourceChanged",
            Self::TombstonesMissed => "TombstonesMissed",
            Self::UnsupportedBatch => "UnsupportedBatch",
        }
    }
}

/// Where a partition ended when it was promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromotedEnd {
    /// The offset after its last copied record.
    pub end: Offset,
    /// The offsets that the source was last known to have beyond it. `None` if its owner had not reached the source.
    pub lag: Option<u64>,
}

/// The outcome of a promotion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promoted {
    /// How the topic was promoted.
    pub mode: PromotionMode,
    /// Quorum time, ms since the Unix epoch.
    pub at_ms: i64,
    /// One element for each partition.
    pub ends: Vec<PromotedEnd>,
    /// The value of `mirror.promoted.digest`. There is none if the source has no topic IDs, or a restore has lost records.
    pub digest: Option<String>,
}

/// The state of a mirror topic. Only the last one takes the writes of clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorState {
    /// It follows its source.
    Mirroring,
    /// It can be read, promoted by force, or copied again.
    Stopped {
        /// Why it has stopped.
        reason: StopReason,
        /// The partition, the offsets and whatever else explains it.
        detail: String,
    },
    /// It takes no records at all, and waits for the durable ends of its partitions.
    Promoting(PromotionMode),
    /// It is an ordinary topic.
    Promoted(Promoted),
}

impl MirrorState {
    /// Its name in a status.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Mirroring => "Mirroring",
            Self::Stopped { .. } => "Stopped",
            Self::Promoting(_) => "Promoting",
            Self::Promoted(_) => "Promoted",
        }
    }

    /// Whether it is `Promoting` or `Promoted`, which nothing undoes.
    #[must_use]
    pub fn has_left_source(&self) -> bool {
        matches!(self, Self::Promoting(_) | Self::Promoted(_))
    }

    /// Whether it has stopped because the source deleted the topic.
    #[must_use]
    pub fn is_source_deleted(&self) -> bool {
        matches!(self, Self::Stopped { reason: StopReason::SourceDeleted, .. })
    }
}

/// The offsets of a partition whose records the source deleted, lost or redrove, so that they were not copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostOffsets {
    /// The partition's index.
    pub partition: u32,
    /// The offset after the latest gap, so that no gap is counted twice.
    pub end: Offset,
    /// The offsets in all its gaps.
    pub count: u64,
}

/// What the owner of a compacted partition that stays behind its source leaves for the next owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// Whether the partition has never caught up.
    pub is_first_copy: bool,
    /// When the source was last known to end at the last sample, ms since the Unix epoch.
    pub contact_ms: i64,
    /// Ends of the source in order, each with the earliest time at which it may have had offsets after the end before.
    pub samples: Vec<(Offset, i64)>,
}

/// The record of a topic that is, or was, copied from a source. It is removed with the topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorTopic {
    /// The topic.
    pub topic: TopicId,
    /// Increases when its state or its mirror changes.
    pub version: Version,
    /// Its mirror. `None` if that was deleted or no longer selects the topic.
    pub mirror: Option<String>,
    /// The name that its last mirror had for the source.
    pub source: String,
    /// The ID of the cluster that its records come from.
    pub source_cluster: String,
    /// The ID of the source's topic, if the source has IDs.
    pub source_topic: Option<Uuid>,
    /// Its state.
    pub state: MirrorState,
    /// A promotion that was requested apart from the mirror's desired state.
    pub requested: Option<PromotionMode>,
    /// Set from an adoption until the offsets that groups had committed here are flagged as copies.
    pub flags_offsets: bool,
    /// The ID of the resync that created the topic.
    pub resync: Option<String>,
    /// The partitions that have gaps, in order.
    pub lost: Vec<LostOffsets>,
    /// The compacted partitions that stay behind the source, by index.
    pub backlogs: BTreeMap<u32, Backlog>,
    /// After a failback: where each partition ended when it was promoted from an earlier source.
    pub earlier_ends: Vec<Offset>,
    /// The source's `mirror.promoted.digest` while it was copied. That promotion precedes the one here, so it causes no failback.
    pub source_digest: Option<String>,
    /// The partitions that are known to follow the source from offset 0, even while they are empty.
    pub started: BTreeSet<u32>,
}

impl MirrorTopic {
    /// Sets the topic keys that show this record, and removes those that do not apply.
    pub fn publish(&self, settings: &mut Settings) {
        let (state, digest) = match &self.state {
            MirrorState::Mirroring => (Some(MIRRORING), None),
            MirrorState::Stopped { .. } => (Some("stopped"), None),
            MirrorState::Promoting(_) => (Some("promoting"), None),
            MirrorState::Promoted(promoted) => (None, promoted.digest.clone()),
        };
        settings.set(MIRROR_STATE, state.map(str::to_owned));
        settings.set(MIRROR_SOURCE_TOPIC, state.and(self.source_topic).map(|id| id.to_string()));
        settings.set(MIRROR_DIGEST, digest);
    }
}
