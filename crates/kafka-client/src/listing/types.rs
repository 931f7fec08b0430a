//! The topics and groups of a source.

use tidemill_queue::Runs;
use tidemill_types::{GroupName, Offset, TopicName};
use uuid::Uuid;

use crate::settings::SourceSetting;

/// The source's topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceTopics {
    /// The source's cluster ID.
    pub cluster: String,
    /// The topics that the mirror selects.
    pub topics: Vec<SourceTopic>,
    /// The led topics of which the source has confirmed that they do not exist. Being absent from `topics` stops none.
    pub deleted: Vec<TopicName>,
    /// The topics that match the mirror's patterns, and are missing from `topics`.
    pub skipped: Vec<SkippedTopic>,
}

/// A topic of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceTopic {
    /// Its name.
    pub name: TopicName,
    /// Its ID, if the source has IDs.
    pub id: Option<Uuid>,
    /// Its partition count.
    pub partitions: u32,
    /// All its settings with their effective values, or why they cannot be read. A topic is not created without them.
    pub settings: Result<Vec<SourceSetting>, String>,
}

/// A topic that matches a mirror's patterns, is not internal at the source, and is not copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedTopic {
    /// Its name at the source, which need not be valid here.
    pub name: String,
    /// Why it is not copied.
    pub why: String,
}

/// A consumer group or a queue of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceGroup {
    /// Its name.
    pub name: GroupName,
    /// Whether it is a queue or a share group, whose offsets are those of its first unacknowledged messages.
    pub is_queue: bool,
    /// Whether it has members.
    pub has_members: bool,
    /// Its offsets. Those of topics that are not mirrored are ignored.
    pub offsets: Vec<SourceOffset>,
}

/// A group's position in one partition of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceOffset {
    /// The topic.
    pub topic: TopicName,
    /// The partition's index.
    pub partition: u32,
    /// The next offset to read. A negative one is ignored.
    pub offset: Offset,
    /// The consumer's metadata.
    pub metadata: String,
    /// The later offsets that a queue has settled. Only a Tidemill source reports them.
    pub settled: Runs,
}
