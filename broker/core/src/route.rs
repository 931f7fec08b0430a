//! From a topic's name and a partition's index to the log that serves it, or to an error that names the owner.

use std::{num::NonZeroU32, sync::Arc};

use tidemill_meta_client::MetaTable;
use tidemill_partition_log::{FetchError, LogState, PartitionLog};
use tidemill_types::{
    Epoch, ErrorCode, Member, PartitionId, PartitionRecord, TopicId, TopicName, TopicRecord,
};

use crate::{
    broker::Broker,
    context::RequestContext,
    deadline::Deadline,
    error::RequestError,
    names::{address, topic_name, user_topic_name},
    ownership::table::Held,
};

/// What a produce or fetch needs to know of a topic.
#[derive(Clone, Debug)]
pub(crate) struct Topic {
    pub(crate) id: TopicId,
    pub(crate) name: Arc<str>,
    /// Number of partitions.
    pub(crate) count: NonZeroU32,
    /// Largest batch, bytes.
    pub(crate) max_batch: usize,
    /// It is compacted: every record needs a key.
    pub(crate) compacted: bool,
    /// The broker's time replaces the timestamps of its records.
    pub(crate) stamps: bool,
    /// Its records go by time, size or order.
    pub(crate) deletes: bool,
}

impl Topic {
    fn of(t: &TopicRecord, broker: &Broker) -> Self {
        let max = t.config.max_message_bytes.unwrap_or(broker.config.max_message_bytes);
        Self {
            id: t.id,
            name: t.name.as_str().into(),
            count: NonZeroU32::new(t.partitions).unwrap_or(NonZeroU32::MIN),
            compacted: t.config.cleanup.policy.compacts(),
            stamps: t.config.settings.get("message.timestamp.type") == Some("LogAppendTime"),
            deletes: t.config.cleanup.policy.deletes(),
            max_batch: usize::try_from(max).unwrap_or(usize::MAX).min(crate::limits::MAX_PRODUCE_BYTES),
        }
    }

    /// Checks that this is the topic that the client means, so that no offset, epoch or sequence number is applied to another one.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC` if the topic was re-created, `NOT_READY` if this broker has not seen that yet.
    pub(crate) fn with_id(self, expected: Option<TopicId>) -> Result<Self, RequestError> {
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
    pub(crate) fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let topic = self.id;
        (0..self.count.get()).map(move |index| PartitionId { topic, index })
    }

    /// The id of one of its partitions.
    ///
    /// # Errors
    /// `UNKNOWN_PARTITION` with the allowed range.
    pub(crate) fn partition(&self, index: u32) -> Result<PartitionId, RequestError> {
        if index < self.count.get() {
            Ok(PartitionId { topic: self.id, index })
        } else {
            Err(RequestError::unknown_partition(&self.name, index, self.count.get()))
        }
    }
}

/// The partition's owner, as long as the session that acquired it is live.
pub(crate) fn live_owner<'a>(p: &PartitionRecord, table: &'a MetaTable) -> Option<&'a Member> {
    let owner = p.owner?;
    table.member(owner.broker).map(AsRef::as_ref).filter(|m| m.session == Some(owner.session))
}

impl Broker {
    /// The name of a topic, also of one that is being deleted.
    #[must_use]
    pub fn topic_name_of(&self, id: TopicId) -> Option<String> {
        self.mirror.table().topic(id).map(|t| t.name.to_string())
    }

    /// The id of the topic that has this name now.
    #[must_use]
    pub fn topic_id_of(&self, name: &str) -> Option<TopicId> {
        let name = TopicName::new(name).ok()?;
        self.mirror.table().topic_by_name(&name).map(|t| t.id)
    }

    /// The name of a topic that still exists.
    pub(crate) fn live_topic_name(&self, id: TopicId) -> Option<String> {
        self.mirror.table().topic(id).filter(|t| !t.deleting).map(|t| t.name.to_string())
    }

    /// The address of a partition's live owner, if that is another broker.
    pub(crate) fn remote_owner(&self, id: PartitionId) -> Option<String> {
        let table = self.mirror.table();
        let owner = live_owner(table.partition(id)?, &table)?;
        (owner.id != self.member).then(|| address(&owner.endpoint))
    }

    /// The broker to which a request about a partition should be forwarded, if any.
    pub(crate) fn forward_to(&self, ctx: &RequestContext, id: PartitionId) -> Option<String> {
        if ctx.forwarded || self.owned.get(id).is_some() { None } else { self.remote_owner(id) }
    }

    /// A topic by name, from the view, to be written or read.
    ///
    /// # Errors
    /// `INVALID_TOPIC_NAME`, `UNKNOWN_TOPIC`, `TOPIC_TOMBSTONED`.
    pub(crate) fn topic(&self, name: &str) -> Result<Topic, RequestError> {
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
    pub(crate) fn any_topic(&self, name: &str) -> Result<Topic, RequestError> {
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
    pub(crate) fn client_topic(&self, name: &str) -> Result<Topic, RequestError> {
        user_topic_name("topic", name)?;
        self.topic(name)
    }

    /// The log of a partition that this broker holds, in whatever state. `known`: the epoch that the client knows, 0 = none.
    ///
    /// # Errors
    /// `NOT_OWNER` with the owner, `NO_OWNER`. Both mean that nothing was written.
    pub(crate) fn log(
        &self,
        topic: &Topic,
        id: PartitionId,
        known: Epoch,
    ) -> Result<Arc<PartitionLog>, RequestError> {
        match self.owned.get(id) {
            // Every request carries the epoch that the client knows; a broker with a lower one is not the owner (metadata,
            // Sessions). An older one is fine: the response carries the new one.
            Some(Held::Log(log)) if matches!(log.state(), LogState::Recovering | LogState::Serving) => {
                if known <= log.epoch() {
                    Ok(log)
                } else {
                    Err(self.stale_epoch(topic, id, log.epoch()))
                }
            }
            Some(Held::Log(_)) => Err(self.not_here(topic, id)),
            Some(Held::Opening(epoch)) if known > epoch => Err(self.stale_epoch(topic, id, epoch)),
            Some(Held::Opening(_)) => {
                self.owned.want(id);
                self.metrics.no_owner.inc();
                Err(RequestError::opening(&name_of(topic, id)))
            }
            _ => Err(self.not_here(topic, id)),
        }
    }

    /// As [`Self::log`], but waits for a take-over by this broker, at most until `deadline`.
    ///
    /// # Errors
    /// As [`Self::log`]; `NO_OWNER` when the wait ends.
    pub(crate) async fn ready_log(
        &self,
        topic: &Topic,
        id: PartitionId,
        known: Epoch,
        deadline: Deadline,
    ) -> Result<Arc<PartitionLog>, RequestError> {
        let mut changed = self.owned.subscribe();
        loop {
            changed.mark_unchanged();
            match self.log(topic, id, known) {
                Ok(log) if log.state() == LogState::Recovering => {
                    if deadline.bound(log.ready()).await.is_err() {
                        return Err(RequestError::opening(&name_of(topic, id)));
                    }
                }
                Err(f) if f.code() == ErrorCode::NoOwner && self.is_mine(id) => {
                    if !matches!(deadline.bound(changed.changed()).await, Ok(Ok(()))) {
                        return Err(f);
                    }
                }
                done => return done,
            }
        }
    }

    /// Translates a read error of the log.
    pub(crate) fn read_error(&self, topic: &Topic, id: PartitionId, e: &FetchError) -> RequestError {
        let name = name_of(topic, id);
        let error = RequestError::new(e.code(), format!("read {name}: {e}"));
        match e {
            FetchError::NotOwner => self.not_here(topic, id),
            FetchError::NotReady => RequestError::opening(&name),
            FetchError::OutOfRange { log_start, high_watermark, .. } => {
                error.with_log(*log_start, *high_watermark)
            }
            FetchError::Trimmed { log_start } => {
                error.with_log(*log_start, self.owned.log(id).map_or(*log_start, |l| l.high_watermark()))
            }
            _ => error,
        }
    }

    /// The planner wants this broker to own it.
    fn is_mine(&self, id: PartitionId) -> bool {
        self.mirror.table().partition(id).is_some_and(|p| p.assigned == Some(self.member))
    }

    /// The client knows a newer epoch than the one that this broker holds: somebody else owns it by now, known here or not.
    fn stale_epoch(&self, topic: &Topic, id: PartitionId, held: Epoch) -> RequestError {
        let error = self.not_here(topic, id);
        if error.code() == ErrorCode::NotOwner {
            return error;
        }
        self.metrics.not_owner.inc();
        RequestError::not_owner(&name_of(topic, id), None, held)
    }

    /// Who owns it, if not this broker.
    pub(crate) fn not_here(&self, topic: &Topic, id: PartitionId) -> RequestError {
        let table = self.mirror.table();
        let error = not_here(&table, topic, id, self);
        drop(table);
        match error.code() {
            ErrorCode::NotOwner => self.metrics.not_owner.inc(),
            _ => self.metrics.no_owner.inc(),
        };
        error
    }
}

fn not_here(table: &MetaTable, topic: &Topic, id: PartitionId, broker: &Broker) -> RequestError {
    let name = name_of(topic, id);
    let Some(p) = table.partition(id) else { return RequestError::no_owner(&name) };
    match live_owner(p, table) {
        Some(m) if m.id != broker.member => {
            RequestError::not_owner(&name, Some(address(&m.endpoint)), p.epoch)
        }
        _ => {
            if p.assigned == Some(broker.member) {
                broker.owned.want(id);
            }
            RequestError::no_owner(&name)
        }
    }
}

/// `topic/index`, for messages.
pub(crate) fn name_of(topic: &Topic, id: PartitionId) -> String {
    format!("{}/{}", topic.name, id.index)
}
