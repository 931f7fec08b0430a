//! Builds the quorum's commands that delete. They are `non_exhaustive`, so other crates cannot build them without a permit.

use super::Permit;
use crate::{
    Claim, Epoch, GroupName, GroupRecord, Offset, PartitionId, Settings, TopicConfig, TopicId, TopicName,
    TopicRecord, Version,
    meta::{Adoption, Command, QueueChange, TopicDeletion, TopicWish},
    mirror::MirrorStep,
};

impl Permit {
    /// [`Command::DeleteTopic`].
    #[must_use]
    pub const fn delete_topic(self, topic: TopicId) -> Command {
        Command::DeleteTopic { topic }
    }

    /// A [`TopicDeletion`].
    #[must_use]
    pub const fn tombstone_topic(
        self,
        name: TopicName,
        uid: Option<String>,
        purge_after_ms: i64,
    ) -> TopicDeletion {
        TopicDeletion { name, uid, purge_after_ms }
    }

    /// [`Command::AdvanceLogStart`].
    #[must_use]
    pub const fn advance_log_start(self, partition: PartitionId, epoch: Epoch, to: Offset) -> Command {
        Command::AdvanceLogStart { partition, epoch, to }
    }

    /// [`Command::DeleteRecords`].
    #[must_use]
    pub const fn delete_records(self, partition: PartitionId, epoch: Epoch, to: Offset) -> Command {
        Command::DeleteRecords { partition, epoch, to }
    }

    /// [`Command::RemoveGroup`].
    #[must_use]
    pub const fn remove_group(self, name: GroupName, version: Option<Version>) -> Command {
        Command::RemoveGroup { name, version }
    }

    /// [`QueueChange::Delete`].
    #[must_use]
    pub const fn delete_queue(
        self,
        name: GroupName,
        id: u64,
        topic: Option<TopicId>,
        version: Option<Version>,
    ) -> QueueChange {
        QueueChange::Delete { name, id, topic, version }
    }

    /// Changes the topic `old`. The command names its version, because the gate has decided only for that.
    #[must_use]
    pub const fn alter_topic(
        self,
        old: &TopicRecord,
        partitions: Option<u32>,
        config: Option<TopicConfig>,
    ) -> Command {
        Command::AlterTopic { topic: old.id, version: Some(old.version), partitions, config }
    }

    /// Gives the mirrored topic `old` what its source has, likewise only in its current version.
    #[must_use]
    pub const fn update_mirrored(
        self,
        old: &TopicRecord,
        partitions: u32,
        config: TopicConfig,
        source_digest: Option<String>,
    ) -> MirrorStep {
        MirrorStep::Update { topic: old.id, version: old.version, partitions, config, source_digest }
    }

    /// Replaces the settings of the queue `old`, likewise only in its current version.
    #[must_use]
    pub fn configure_queue(self, old: &GroupRecord, settings: Settings) -> QueueChange {
        QueueChange::Configure { name: old.name.clone(), id: old.queue_id(), version: old.version, settings }
    }

    /// Creates a topic, or replaces its configuration.
    #[must_use]
    pub const fn apply_topic(
        self,
        name: TopicName,
        partitions: u32,
        config: TopicConfig,
        claim: Option<Claim>,
        adoption: Adoption,
    ) -> TopicWish {
        TopicWish { name, partitions, config, claim, adoption }
    }
}
