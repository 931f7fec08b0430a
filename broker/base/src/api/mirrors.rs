//! What users ask of mirrors, and what brokers report to each other for a status.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidemill_types::{
    Claim, GroupName, Offset, TopicName,
    meta::Adoption,
    mirror::{MirrorSpec, StopReason},
};

/// The number of problems that a mirror's status lists.
pub const MAX_MIRROR_PROBLEMS: usize = 20;
/// The number of groups, and of topics without a copy, that it lists.
pub const MAX_MIRROR_NAMES: usize = 2_000;

/// Creates or replaces a mirror.
#[derive(Clone, Debug)]
pub struct ApplyMirror {
    /// Its name.
    pub name: String,
    /// Its desired state.
    pub spec: MirrorSpec,
    /// The requester's claim.
    pub claim: Option<Claim>,
    /// The policy for a mirror that exists and is unclaimed.
    pub adoption: Adoption,
    /// Returns the result and changes nothing.
    pub dry_run: bool,
}

/// What kind of problem a mirror has. The order of the variants is part of the format between brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MirrorProblemKind {
    /// The source does not respond, refuses the login, or is not configured.
    SourceUnreachable,
    /// A topic has stopped, or cannot be adopted, for this reason.
    Stopped(StopReason),
    /// A local topic with the same name has records or extra partitions, or belongs to another mirror.
    TopicExists,
    /// A topic cannot be created, changed, resynced or appended to.
    CopyFailed,
    /// The positions of a group or a queue cannot be copied.
    OffsetsNotCopied,
    /// A promotion is waiting.
    PromotionBlocked,
    /// The resource that claims a topic gives it another cleanup policy or less retention than the source's.
    SettingsOverridden,
    /// The source has records after the end at which a topic was promoted.
    SourceWritten,
    /// Records were not copied because the source deleted, lost or redrove them.
    RecordsLost,
    /// Some of the source's settings are not copied.
    SettingsSkipped,
    /// The source has no topic IDs, so a re-created topic may go unnoticed.
    NoTopicIds,
    /// The mirror names a topic exactly, and the source does not list it.
    TopicNotFound,
    /// A group has read further here than at the source. If that was a trial, it skips records after the promotion.
    GroupAhead,
    /// The mirror names a group, and the source does not list it.
    GroupNotFound,
    /// A group or a transaction uses topics inside and outside a requested promotion.
    PromotionSplits,
    /// Some of the source's settings are copied with other values.
    SettingsChanged,
    /// A topic that matches the mirror's patterns is not copied.
    TopicSkipped,
    /// The source responds, but lacks the protocol of Kafka 2.1.
    SourceTooOld,
    /// A revert of a topic is running, or has failed.
    RevertUnfinished,
    /// A topic has gone back to the source, and is read-only here.
    Reverted,
    /// The source's registry cannot be read, or a schema conflicts or is not supported.
    SchemasNotCopied,
    /// Some of that registry's schemas or settings may be missing here.
    SchemasIncomplete,
}

impl MirrorProblemKind {
    /// Its name in a status.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::SourceUnreachable => "SourceUnreachable",
            Self::SourceTooOld => "SourceTooOld",
            Self::Stopped(reason) => reason.name(),
            Self::TopicExists => "TopicExists",
            Self::CopyFailed => "CopyFailed",
            Self::OffsetsNotCopied => "OffsetsNotCopied",
            Self::PromotionBlocked => "PromotionBlocked",
            Self::SettingsOverridden => "SettingsOverridden",
            Self::SourceWritten => "SourceWritten",
            Self::RecordsLost => "RecordsLost",
            Self::SettingsSkipped => "SettingsSkipped",
            Self::SettingsChanged => "SettingsChanged",
            Self::TopicSkipped => "TopicSkipped",
            Self::NoTopicIds => "NoTopicIds",
            Self::TopicNotFound => "TopicNotFound",
            Self::GroupAhead => "GroupAhead",
            Self::GroupNotFound => "GroupNotFound",
            Self::PromotionSplits => "PromotionSplits",
            Self::RevertUnfinished => "RevertUnfinished",
            Self::Reverted => "Reverted",
            Self::SchemasNotCopied => "SchemasNotCopied",
            Self::SchemasIncomplete => "SchemasIncomplete",
        }
    }

    /// Whether the mirror is ready all the same.
    #[must_use]
    pub fn is_warning(self) -> bool {
        matches!(
            self,
            Self::SettingsOverridden
                | Self::SourceWritten
                | Self::RecordsLost
                | Self::SettingsSkipped
                | Self::SettingsChanged
                | Self::TopicSkipped
                | Self::NoTopicIds
                | Self::TopicNotFound
                | Self::GroupAhead
                | Self::GroupNotFound
                | Self::PromotionSplits
                | Self::Reverted
                | Self::SchemasIncomplete
        )
    }

    /// Whether it usually lasts until somebody resyncs, promotes, excludes or deletes the topic.
    #[must_use]
    pub fn needs_intervention(self) -> bool {
        matches!(self, Self::Stopped(_) | Self::TopicExists)
    }
}

/// A problem of a mirror. Its text stays the same for as long as its cause does, so it can be stored in a resource's status.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MirrorProblem {
    /// Its kind.
    pub kind: MirrorProblemKind,
    /// The topic that it concerns, if it is about one.
    pub topic: Option<TopicName>,
    /// What is wrong, and what to do.
    pub message: String,
}

/// A partition that follows its source, as its owner reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorPartitionStatus {
    /// Its index.
    pub partition: u32,
    /// The end of the local log.
    pub end: Offset,
    /// The source's last known high watermark.
    pub source_end: Option<Offset>,
    /// The age of the oldest high watermark of the source that is not durable here.
    pub lag: Duration,
}

impl MirrorPartitionStatus {
    /// The offsets that the source is known to have beyond the local end.
    #[must_use]
    pub fn lag_offsets(&self) -> Option<u64> {
        self.source_end.map(|source| source.0.saturating_sub(self.end.0).max(0).unsigned_abs())
    }
}

/// How a group's offsets here relate to the source's. The order of the variants is part of the format between brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MirrorGroupState {
    /// They follow the source's.
    Copied,
    /// It has read further here.
    Ahead,
    /// They cannot be copied, which blocks a planned promotion.
    NotCopied,
}

impl MirrorGroupState {
    /// Its name in a status.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Copied => "Copied",
            Self::Ahead => "Ahead",
            Self::NotCopied => "NotCopied",
        }
    }
}

/// A group or a queue of the source that has offsets in topics that are being copied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorGroupStatus {
    /// Its name.
    pub name: GroupName,
    /// Whether it is a queue or a share group.
    pub is_queue: bool,
    /// Whether its offsets are copied.
    pub state: MirrorGroupState,
    /// Whether it has members at the source.
    pub is_active_at_source: bool,
    /// The topics in which it has offsets at the source, including those that are not copied.
    pub topics: Vec<TopicName>,
}
