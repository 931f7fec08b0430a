//! Looks topics up in this broker's mirror of the metadata.

use std::{num::NonZeroU32, sync::Arc};

use tidemill_partition_log::WriteMode;
use tidemill_types::{
    ErrorCode, GroupRecord, PartitionId, TopicId, TopicName, TopicRecord,
    topic_schema::{Part, TopicSchema, Validation},
};

use super::Metadata;
use crate::{
    access::RequestContext,
    error::RequestError,
    names::{topic_name, user_topic_name},
    topic_settings::MERGE_BATCHES,
};

/// What a produce or fetch needs to know of a topic.
#[derive(Clone, Debug)]
pub struct Topic {
    /// The topic's ID.
    pub id: TopicId,
    /// The topic's name.
    pub name: Arc<str>,
    /// Number of partitions.
    pub count: NonZeroU32,
    /// Largest batch, bytes.
    pub max_batch: usize,
    /// It is compacted: every record needs a key.
    pub compacted: bool,
    /// The broker's time replaces the timestamps of its records.
    pub stamps: bool,
    /// Its small batches may be merged for consumers.
    pub merges_batches: bool,
    /// Its records go by time, size or order.
    pub deletes: bool,
    /// The age at which its records are deleted, if there is one.
    pub retention_ms: Option<u64>,
    /// That age is the brokers' default, which waits for the topic's queues.
    pub has_default_retention: bool,
    /// The settings of the parts of a record that it validates, if there are any.
    pub schemas: Option<Arc<[TopicSchema]>>,
}

impl Topic {
    /// The schemas of the parts of a record that the topic validates, or `None` if it validates nothing.
    pub fn validated_parts(t: &TopicRecord) -> Option<Arc<[TopicSchema]>> {
        let settings = &t.config.settings;
        settings.get(Part::Value.keys().validation).or_else(|| settings.get(Part::Key.keys().validation))?;
        let parts =
            Part::BOTH.into_iter().filter_map(|part| TopicSchema::of(t.name.as_str(), part, settings));
        let parts: Vec<_> = parts.filter(|part| part.validation != Validation::None).collect();
        (!parts.is_empty()).then(|| parts.into())
    }

    /// Reads the topic's record, and applies this broker's defaults.
    pub fn of(t: &TopicRecord, metadata: &Metadata) -> Self {
        let max = t.config.max_message_bytes.unwrap_or(metadata.node.config().max_message_bytes);
        Self {
            id: t.id,
            schemas: Self::validated_parts(t),
            name: t.name.as_str().into(),
            count: NonZeroU32::new(t.partitions).unwrap_or(NonZeroU32::MIN),
            compacted: t.config.cleanup.policy.compacts(),
            stamps: t.config.settings.get("message.timestamp.type") == Some("LogAppendTime"),
            merges_batches: t.config.settings.get(MERGE_BATCHES) != Some("false"),
            deletes: t.config.cleanup.policy.deletes(),
            retention_ms: crate::topic_config::retention_ms(&t.config, metadata.node.config()),
            has_default_retention: t.config.retention_ms.is_none(),
            max_batch: usize::try_from(max).unwrap_or(usize::MAX).min(crate::limits::MAX_PRODUCE_BYTES),
        }
    }

    /// The age at which it deletes a message that `queue` has not settled, if there is one.
    pub fn retention_for(&self, queue: &GroupRecord) -> Option<u64> {
        let waits = self.has_default_retention && super::is_awaited(queue, &self.name);
        if waits { None } else { self.retention_ms }
    }

    /// The topic as a destination of dead letters. Its `max.message.bytes` does not apply to them, because their queue has
    /// accepted them, and either limit can change at any time.
    pub fn without_size_limit(self) -> Self {
        Self { max_batch: crate::limits::MAX_PRODUCE_BYTES, ..self }
    }

    /// Checks that this is the topic that the client means, so that no offset, epoch or sequence number is applied to another one.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC` if the topic was re-created, `NOT_READY` if this broker has not seen that yet.
    pub fn with_id(self, expected: Option<TopicId>) -> Result<Self, RequestError> {
        let name = &self.name;
        match expected {
            Some(id) if id < self.id => {
                let why =
                    format!("topic {name} was deleted and re-created: topic_id is {}, not {id}", self.id);
                Err(RequestError::new(ErrorCode::UnknownTopic, why))
            }
            Some(id) if id > self.id => {
                Err(RequestError::not_ready(&format!("it has not seen topic {name} with topic_id {id} yet")))
            }
            _ => Ok(self),
        }
    }

    /// The ids of all its partitions.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let topic = self.id;
        (0..self.count.get()).map(move |index| PartitionId { topic, index })
    }

    /// The id of one of its partitions.
    ///
    /// # Errors
    /// `UNKNOWN_PARTITION` with the allowed range.
    pub fn partition(&self, index: u32) -> Result<PartitionId, RequestError> {
        if index < self.count.get() {
            Ok(PartitionId { topic: self.id, index })
        } else {
            Err(RequestError::unknown_partition(&self.name, index, self.count.get()))
        }
    }
}

impl Metadata {
    /// The name of a topic, also of one that is being deleted. No grant is checked, so a front must not reveal it unchecked.
    #[must_use]
    pub fn find_topic_name(&self, ctx: &RequestContext, id: TopicId) -> Option<String> {
        self.topic_name_of(id).filter(|_| ctx.is_authenticated())
    }

    /// The id of the topic that has this name now. No grant is checked, so a front must not reveal it unchecked.
    #[must_use]
    pub fn find_topic_id(&self, ctx: &RequestContext, name: &str) -> Option<TopicId> {
        self.topic_id_of(name).filter(|_| ctx.is_authenticated())
    }

    /// The name of a topic, also of one that is being deleted.
    pub fn topic_name_of(&self, id: TopicId) -> Option<String> {
        self.mirror.table().topic(id).map(|t| t.name.to_string())
    }

    /// The id of the topic that has this name now.
    pub fn topic_id_of(&self, name: &str) -> Option<TopicId> {
        let name = TopicName::new(name).ok()?;
        self.mirror.table().topic_by_name(&name).map(|t| t.id)
    }

    /// The name of a topic that still exists.
    pub fn live_topic_name(&self, id: TopicId) -> Option<String> {
        self.mirror.table().topic(id).filter(|t| !t.deleting).map(|t| t.name.to_string())
    }

    /// A topic by name, from the view, to be written or read.
    ///
    /// # Errors
    /// `INVALID_TOPIC_NAME`, `UNKNOWN_TOPIC`, `TOPIC_TOMBSTONED`.
    pub fn topic(&self, name: &str) -> Result<Topic, RequestError> {
        let topic = self.any_topic(name)?;
        if self.mirror.table().is_tombstone(topic.id) {
            return Err(RequestError::tombstoned(name));
        }
        Ok(topic)
    }

    /// A topic by name, from the view, tombstones included: to be looked at.
    ///
    /// # Errors
    /// `INVALID_TOPIC_NAME`, `UNKNOWN_TOPIC`.
    pub fn any_topic(&self, name: &str) -> Result<Topic, RequestError> {
        let valid = topic_name(name)?;
        let table = self.mirror.table();
        table
            .topic_by_name(&valid)
            .map(|t| Topic::of(t, self))
            .ok_or_else(|| RequestError::unknown_topic(name))
    }

    /// A topic that clients may write to: not one of the system's.
    ///
    /// # Errors
    /// As [`Self::topic`]; `INVALID_TOPIC_NAME` for an internal topic.
    pub fn client_topic(&self, name: &str) -> Result<Topic, RequestError> {
        user_topic_name("topic", name)?;
        self.topic(name)
    }

    /// Fails with `TOPIC_READ_ONLY` if this broker knows that the topic refuses changes. For a write, only the check in the
    /// partition's log is final. `action` is followed by the topic's name in the error.
    pub fn check_writable(&self, action: &str, topic: &Topic) -> Result<(), RequestError> {
        let mode = self.mirror.table().topic(topic.id).map(|t| WriteMode::of(&t.config));
        match mode {
            None | Some(WriteMode::Writable) => Ok(()),
            Some(mode) => Err(RequestError::read_only(&format!("{action} {}", topic.name), mode.reason())),
        }
    }

    /// A topic by name, even if it was created through another broker a moment ago. `field` names it in an error.
    pub async fn existing_topic(
        &self,
        ctx: &RequestContext,
        field: &str,
        name: &str,
    ) -> Result<Topic, RequestError> {
        if let Ok(topic) = self.topic(name) {
            return Ok(topic);
        }
        self.refresh_metadata(ctx).await?;
        self.topic(name).map_err(|e| e.with_field(field, "an existing topic"))
    }
}

/// `topic/index`, for messages.
pub fn name_of(topic: &Topic, id: PartitionId) -> String {
    format!("{}/{}", topic.name, id.index)
}
