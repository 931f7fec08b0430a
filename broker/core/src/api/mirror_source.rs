//! What the loops that read a mirror's source exchange with [`Mirrors`](crate::Mirrors).

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use tidemill_partition_log::PartitionLog;
use tidemill_types::{
    GroupName, Offset, TopicName, TopicRecord,
    mirror::{MirrorRecord, MirrorTopic},
};
use tokio::time::Instant;
use uuid::Uuid;

/// What this broker has to do for one mirror.
#[derive(Clone, Debug, PartialEq)]
pub struct MirrorWork {
    /// The mirror.
    pub record: Arc<MirrorRecord>,
    /// The partitions to fetch, in order. Their state was read from the quorum after this broker acquired them.
    pub partitions: Vec<MirroredPartition>,
    /// Set if this broker follows the source's topics and groups, to the mirror's topics that are not stopped.
    pub led_topics: Option<Vec<LedTopic>>,
}

/// A partition that this broker serves, of a topic in the state `Mirroring`.
#[derive(Clone)]
pub struct MirroredPartition {
    /// Its log, which has its ID and epoch.
    pub log: Arc<PartitionLog>,
    /// Its topic, with the name and the configuration.
    pub topic: Arc<TopicRecord>,
    /// The cluster ID and the topic ID that the source must have.
    pub copy: Arc<MirrorTopic>,
}

impl PartialEq for MirroredPartition {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.log, &other.log)
            && self.topic.version == other.topic.version
            && self.copy.version == other.copy.version
    }
}

impl fmt::Debug for MirroredPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic.name, self.log.id().index)
    }
}

/// A local topic of a mirror that this broker leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedTopic {
    /// Its name.
    pub name: TopicName,
    /// Whether the positions of groups in it are copied.
    pub is_mirroring: bool,
    /// Whether the source's high watermarks are needed, because a planned promotion is requested or the topic is promoted.
    pub needs_ends: bool,
}

/// How far a partition is behind its source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyProgress {
    /// The source's last known high watermark.
    pub source_end: Option<Offset>,
    /// The lag is the time since then. `None` means no lag.
    pub behind_since: Option<Instant>,
    /// Why it makes no progress. Users see it, so it must not change while its cause lasts.
    pub error: Option<String>,
}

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
    pub skipped: Vec<super::SkippedTopic>,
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

/// A setting of a source's topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceSetting {
    /// Its key, such as `retention.ms`.
    pub key: String,
    /// Its value.
    pub value: String,
    /// Whether it is set on the topic itself. Only such keys are reported when they are skipped.
    pub is_explicit: bool,
}

/// The positions in the source. Read the members first, then the offsets, then the ends: a planned promotion relies on that order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourcePositions {
    /// The source's cluster ID.
    pub cluster: String,
    /// The groups and queues that the mirror selects.
    pub groups: Vec<SourceGroup>,
    /// Why some groups are missing or incomplete. Any entry blocks planned promotions.
    pub errors: Vec<String>,
    /// For each topic that needs them, the high watermarks of all the source's partitions in order, or why they are unknown.
    pub ends: Vec<(TopicName, Result<Vec<Offset>, String>)>,
    /// For each group, the topics in which it has offsets that are not copied.
    pub other_topics: BTreeMap<GroupName, BTreeSet<TopicName>>,
    /// The sets of topics that one producer has written. They are read only for a promotion that leaves topics out.
    pub producers: BTreeSet<BTreeSet<TopicName>>,
    /// Why some of those may be missing.
    pub producers_error: Option<String>,
}

impl SourcePositions {
    /// All topics in which one of its groups has offsets.
    pub(crate) fn topics_of<'a>(&'a self, group: &'a SourceGroup) -> BTreeSet<&'a TopicName> {
        let others = self.other_topics.get(&group.name).into_iter().flatten();
        group.offsets.iter().map(|offset| &offset.topic).chain(others).collect()
    }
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
    pub settled: super::Runs,
}
