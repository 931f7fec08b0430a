//! Comparing a mirror with its source, and reverting to the source.

use std::{sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use tidemill_types::{
    GroupName, Offset, PartitionId, TopicRecord,
    mirror::{MirrorState, MirrorTopic, Promoted},
};

/// What a job does.
#[derive(Clone, Debug)]
pub enum MirrorTask {
    /// Compares both sides.
    Compare,
    /// Appends the records since the promotion to the source.
    Revert(RevertOptions),
}

/// How to revert.
#[derive(Clone, Debug)]
pub struct RevertOptions {
    /// Another entry of `mirror-sources` than the mirror's own.
    pub source: Option<String>,
    /// Only check.
    pub dry_run: bool,
    /// How long to wait for local consumers and transactions.
    pub wait: Duration,
}

/// A topic as it was when its job started.
#[derive(Clone, Debug)]
pub struct JobTopic {
    /// Its name and configuration.
    pub record: Arc<TopicRecord>,
    /// Its state in the mirror.
    pub copy: Arc<MirrorTopic>,
    /// The resource that manages it.
    pub owner: Option<String>,
    /// The queues that read it.
    pub queues: Vec<GroupName>,
}

impl JobTopic {
    /// The ID of one of its partitions.
    #[must_use]
    pub fn partition(&self, index: u32) -> PartitionId {
        PartitionId { topic: self.record.id, index }
    }

    /// Its promotion, if that is complete.
    #[must_use]
    pub fn promoted(&self) -> Option<&Promoted> {
        if let MirrorState::Promoted(promoted) = &self.copy.state { Some(promoted) } else { None }
    }

    /// Where a partition ended at the promotion. That is 0 if it was added later.
    #[must_use]
    pub fn promoted_end(&self, index: u32) -> Option<Offset> {
        Some(self.promoted()?.ends.get(index as usize).map_or(Offset(0), |partition| partition.end))
    }
}

/// A local group's offset in a topic of a job. Brokers send it to each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobPosition {
    /// The group.
    pub group: GroupName,
    /// The partition.
    pub partition: PartitionId,
    /// The committed offset, if there is one yet.
    pub offset: Option<Offset>,
    /// The consumer's metadata.
    pub metadata: String,
    /// Whether the mirror stored it, and not a consumer. It is cleared soon after a promotion, and means nothing from then on.
    pub is_copied: bool,
    /// Whether the group has members, or offsets in an open transaction.
    pub is_active: bool,
}
