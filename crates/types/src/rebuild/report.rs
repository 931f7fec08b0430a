//! What a rebuild tells the administrator.

use serde::{Deserialize, Serialize};

use super::MissingBookie;
use crate::TopicName;

/// The result of a rebuild.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebuildReport {
    /// Quorum time at its end, ms since the Unix epoch. Set by the quorum.
    pub finished_ms: i64,
    /// The number of ledgers that the backup lacked and that are in a chain now.
    pub ledgers: u64,
    /// Their payload bytes.
    pub bytes: u64,
    /// The bookies that it continued without.
    pub without: Vec<MissingBookie>,
    /// The number of further ones, whose IDs are unknown.
    pub without_unnamed: u32,
    /// At most [`MAX_FINDINGS`](super::MAX_FINDINGS), in order of kind.
    pub findings: Vec<Finding>,
    /// The number of findings above that limit.
    pub omitted: u64,
}

/// One thing that differs from the backup, or that could not be rebuilt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Its kind.
    pub kind: FindingKind,
    /// The topic.
    pub topic: TopicName,
    /// The index of the partition, unless it is about the whole topic.
    pub partition: Option<u32>,
    /// What happened and why, with the offsets of a gap. It does not repeat the topic and the partition.
    pub text: String,
}

/// The kinds of findings, with the losses first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FindingKind {
    /// Offsets that have no records now, and may have had some.
    Gap,
    /// The partition may have had later records, whose offsets will be used again.
    Unsure,
    /// A topic of the backup was deleted or replaced after it.
    TopicDeleted,
    /// A topic's settings changed after the backup, so it keeps its records until they are set.
    SettingsUnknown,
    /// A topic was created after the backup.
    TopicFound,
    /// A mirror topic was promoted after the backup, and stays promoted. Requires feature level 18.
    Promoted,
}

impl FindingKind {
    /// Its name in the output of commands.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Gap => "gap",
            Self::Unsure => "unsure",
            Self::TopicDeleted => "topic-deleted",
            Self::SettingsUnknown => "settings-unknown",
            Self::TopicFound => "topic-found",
            Self::Promoted => "promoted",
        }
    }
}
