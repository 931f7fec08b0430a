//! What the loops that read a mirror's source exchange with `Mirrors`.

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

use super::SourceGroup;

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
    pub fn topics_of<'a>(&'a self, group: &'a SourceGroup) -> BTreeSet<&'a TopicName> {
        let others = self.other_topics.get(&group.name).into_iter().flatten();
        group.offsets.iter().map(|offset| &offset.topic).chain(others).collect()
    }
}
