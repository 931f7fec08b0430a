//! The quorum's commands and responses about mirrors.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Backlog, MirrorRecord, MirrorResync, MirrorSpec, MirrorTopic, PromotedEnd, PromotionMode, StopReason,
};
use crate::{
    Claim, Epoch, Offset, TopicConfig, TopicId, TopicName, Version,
    meta::{Adoption, TopicDone},
    user::NamePattern,
};

/// A change to one mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorChange {
    /// Creates or replaces it.
    Put {
        /// Its desired state.
        spec: Box<MirrorSpec>,
        /// The requester's claim.
        claim: Option<Claim>,
        /// The policy for a mirror that exists and is unclaimed.
        adoption: Adoption,
    },
    /// Deletes it. Its topics keep their state.
    Delete {
        /// Delete only if this UID holds the claim. With `None`, delete only if it is unclaimed.
        uid: Option<String>,
    },
    /// Releases its claim, if this UID holds it.
    Release(String),
    /// Accepts a resync, whoever holds the claim.
    Resync(MirrorResync),
    /// Requests or cancels the promotion of topics, whoever holds the claim.
    Promote {
        /// Their names.
        topics: Vec<NamePattern>,
        /// `None` cancels an earlier request.
        mode: Option<PromotionMode>,
    },
    /// Stores the source's cluster ID. Topics of another cluster prevent that, unless they are promoted or a resync is pending.
    SetSourceCluster {
        /// The expected version of the mirror.
        version: Version,
        /// The ID.
        cluster: String,
    },
    /// Changes its topics. Each element is validated independently.
    Steps {
        /// The expected version of the mirror, if the change is conditional.
        version: Option<Version>,
        /// The steps.
        steps: Vec<MirrorStep>,
    },
    /// Moves all topics whose promotion is requested in this mode to `Promoting`, or none. Requires feature level 16.
    BeginPromotions {
        /// The expected version of the mirror.
        version: Version,
        /// How they are promoted.
        mode: PromotionMode,
        /// Exactly those topics in order of ID, each with the expected version of its `MirrorTopic`.
        topics: Vec<(TopicId, Version)>,
    },
    /// A step of a revert. Requires feature level 16.
    Revert(super::revert::RevertChange),
}

/// A topic that is to be copied from its start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicCopy {
    /// Its name.
    pub name: TopicName,
    /// The source's partition count.
    pub partitions: u32,
    /// The complete configuration.
    pub config: TopicConfig,
    /// The ID of the source's topic.
    pub source_topic: Option<Uuid>,
    /// The source's `mirror.promoted.digest`.
    pub source_digest: Option<String>,
}

/// A change to one topic of a mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorStep {
    /// Creates a mirror topic.
    Create(TopicCopy),
    /// Purges a topic that waits for a resync, and creates it again under a new ID. It keeps its claim and its bindings.
    Recreate {
        /// The topic.
        topic: TopicId,
        /// The expected version of the topic's record.
        version: Version,
        /// What replaces it. A claimed topic keeps its configuration.
        copy: TopicCopy,
    },
    /// Turns an existing topic into a mirror topic.
    Adopt {
        /// The topic.
        topic: TopicId,
        /// The expected version of the topic's record.
        version: Version,
        /// The ID of the source's topic.
        source_topic: Option<Uuid>,
        /// Set if the topic is read-only and has the source's digest. Otherwise it must never have been written.
        failback: bool,
        /// The source's `mirror.promoted.digest`.
        source_digest: Option<String>,
    },
    /// Continues a topic that has lost its mirror, and comes from the same source cluster.
    Attach(TopicId),
    /// Follows the source's partition count and configuration.
    Update {
        /// The topic.
        topic: TopicId,
        /// The expected version of the topic's record.
        version: Version,
        /// The source's partition count.
        partitions: u32,
        /// The complete configuration. A claimed topic keeps its own.
        config: TopicConfig,
        /// The source's `mirror.promoted.digest`. `None` keeps the stored one.
        source_digest: Option<String>,
    },
    /// From `Mirroring` to `Stopped`.
    Stop {
        /// The topic.
        topic: TopicId,
        /// The expected version of its `MirrorTopic`.
        version: Version,
        /// Why it stops.
        reason: StopReason,
        /// What explains it.
        detail: String,
    },
    /// From `Stopped` with `SourceChanged` back to `Mirroring`, because the original cluster responds again.
    Resume {
        /// The topic.
        topic: TopicId,
        /// The expected version of its `MirrorTopic`.
        version: Version,
    },
    /// Clears `flags_offsets`.
    OffsetsFlagged {
        /// The topic.
        topic: TopicId,
        /// The expected version of its `MirrorTopic`.
        version: Version,
    },
    /// Counts the offsets whose records the source deleted, lost or redrove. Repeating it counts nothing twice.
    CountLost {
        /// The topic.
        topic: TopicId,
        /// The partition's index.
        partition: u32,
        /// The first lost offset.
        from: Offset,
        /// The offset after the last one.
        to: Offset,
    },
    /// To `Promoting`. The promotion must still be requested in this mode.
    BeginPromotion {
        /// The topic.
        topic: TopicId,
        /// The expected version of its `MirrorTopic`.
        version: Version,
        /// How it is promoted.
        mode: PromotionMode,
    },
    /// From `Promoting` to `Promoted`. It also removes `read.only`, unless the topic is claimed.
    FinishPromotion {
        /// The topic.
        topic: TopicId,
        /// The expected version of its `MirrorTopic`.
        version: Version,
        /// The durable end of each partition.
        ends: Vec<PromotedEnd>,
        /// The value of `mirror.promoted.digest`.
        digest: Option<String>,
    },
    /// Replaces a partition's backlog.
    NoteBacklog {
        /// The topic.
        topic: TopicId,
        /// The partition's index.
        partition: u32,
        /// The epoch of its owner.
        epoch: Epoch,
        /// `None` once it has caught up.
        backlog: Option<Backlog>,
    },
    /// Notes that empty partitions follow the source from offset 0.
    NoteStarted {
        /// The topic.
        topic: TopicId,
        /// The partitions' indexes.
        partitions: Vec<u32>,
    },
    /// From `Stopped` with `UnsupportedBatch` back to `Mirroring`. It counts `offset` as lost, which lets the partition's owner
    /// leave out the batch there. Needs feature level 16.
    SkipBatch {
        /// The topic.
        topic: TopicId,
        /// The expected version of its `MirrorTopic`.
        version: Version,
        /// The partition's index.
        partition: u32,
        /// The batch's first offset that is not copied.
        offset: Offset,
    },
    /// Adds the source's growths that the topic lacks, and their partitions. Needs feature level 20.
    CopyGrowths {
        /// The topic.
        topic: TopicId,
        /// Oldest first: the partition count after each, and the mark of each earlier partition.
        growths: Vec<(u32, Vec<Offset>)>,
    },
}

impl MirrorStep {
    /// The number of partitions that it may create or list. It limits the size of a command.
    #[must_use]
    pub fn partitions(&self) -> u64 {
        match self {
            Self::Create(copy) | Self::Recreate { copy, .. } => copy.partitions.into(),
            Self::Update { partitions, .. } => (*partitions).into(),
            Self::FinishPromotion { ends, .. } => ends.len() as u64,
            Self::NoteStarted { partitions, .. } => partitions.len() as u64,
            Self::CopyGrowths { growths, .. } => {
                growths.iter().map(|(to, _)| u64::from(*to)).max().unwrap_or(0)
            }
            _ => 0,
        }
    }
}

/// The result of `Put`, `Resync` and `SetSourceCluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorApplied {
    /// Whether the mirror was created, changed or left as it was.
    pub done: TopicDone,
    /// The mirror afterwards.
    pub mirror: MirrorRecord,
}

/// A part of the table of mirrors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorPage {
    /// Increases with every change to a mirror or a mirror topic.
    pub version: Version,
    /// All mirrors in order of name, on the first page.
    pub mirrors: Vec<MirrorRecord>,
    /// Mirror topics in order of ID.
    pub topics: Vec<MirrorTopic>,
    /// Whether further topics follow.
    pub more: bool,
}
