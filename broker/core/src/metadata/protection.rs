//! Finds what protects a topic or queue from deletion, according to the mirror.
//!
//! The quorum has the last word on deletions, and on the version of a record that a change was checked against. These checks
//! give a request its error before it has any effect, and decide what the quorum cannot: purges, and which changes delete records.

use tidemill_types::{
    GroupName, GroupRecord, TopicName, TopicRecord,
    protection::Protector,
    setting::{Deletion, sentence},
};

use super::Metadata;
use crate::{
    access::{RequestContext, Resource, may_describe},
    error::RequestError,
};

/// Fails if there is a `protector`.
pub(crate) fn refuse_if_protected(action: &str, protector: Option<Protector>) -> Result<(), RequestError> {
    protector.map_or(Ok(()), |protector| Err(RequestError::protected(action, &protector.explain())))
}

/// Fails if a change has `deletions` and there is a `protector`.
pub(crate) fn refuse_deletions(
    action: &str,
    deletions: &[Deletion],
    protector: Option<Protector>,
) -> Result<(), RequestError> {
    let Some(protector) = protector.filter(|_| !deletions.is_empty()) else { return Ok(()) };
    Err(RequestError::protected(action, &format!("{}, but {}", sentence(deletions), protector.explain())))
}

impl Metadata {
    /// A protected queue that has messages in this topic.
    pub(crate) fn protected_reader(&self, ctx: &RequestContext, topic: &str) -> Option<Protector> {
        let readers = self.readers(topic)?;
        let (queue, _) = readers.queues().find(|(queue, _)| queue.config.is_protected())?;
        Some(match may_describe(ctx, Resource::Group(queue.name.as_str())) {
            true => Protector::Queue(queue.name.clone()),
            false => Protector::UnnamedQueue,
        })
    }

    /// What protects a topic's records: the topic itself, or one of its queues.
    pub(crate) fn topic_protector(&self, ctx: &RequestContext, topic: &TopicRecord) -> Option<Protector> {
        let own = topic.config.is_protected().then(|| Protector::Topic(topic.name.clone()));
        own.or_else(|| self.protected_reader(ctx, topic.name.as_str()))
    }

    /// Fails if the topic with this name exists and is protected. `verb` names the request, as in "delete".
    pub(crate) fn check_topic_unprotected(
        &self,
        ctx: &RequestContext,
        verb: &str,
        name: &str,
    ) -> Result<(), RequestError> {
        let topic = TopicName::new(name).ok().and_then(|name| {
            let table = self.mirror.table();
            table.topic_by_name(&name).filter(|topic| !table.is_tombstone(topic.id)).cloned()
        });
        let protector = topic.and_then(|topic| self.topic_protector(ctx, &topic));
        refuse_if_protected(&format!("{verb} topic {name}"), protector)
    }

    /// A protected topic of the queue that deletes what the queue removes.
    pub(crate) fn protecting_topic(&self, queue: &GroupRecord) -> Option<Protector> {
        let table = self.mirror.table();
        let mut names = queue.managed_topics().filter_map(|name| TopicName::new(name).ok());
        let protects =
            |name: &TopicName| table.topic_by_name(name).is_some_and(|t| t.config.protects_queues());
        names.find(protects).map(Protector::Topic)
    }

    /// What protects a queue's messages: the queue itself, or one of its topics.
    pub(crate) fn queue_protector(&self, queue: &GroupRecord) -> Option<Protector> {
        let own = queue.config.is_protected().then(|| Protector::Queue(queue.name.clone()));
        own.or_else(|| self.protecting_topic(queue))
    }

    /// Fails if `name` is a stored queue whose messages are protected. `verb` names the request, as in "purge".
    pub(crate) fn check_messages_unprotected(
        &self,
        verb: &str,
        name: &GroupName,
    ) -> Result<(), RequestError> {
        let queue = self.mirror.table().group(name).cloned();
        refuse_if_protected(
            &format!("{verb} queue {name}"),
            queue.and_then(|queue| self.queue_protector(&queue)),
        )
    }

    /// [`Self::check_messages_unprotected`] with current metadata. A temporary queue is never protected, and needs no quorum.
    pub(crate) async fn confirm_messages_unprotected(
        &self,
        ctx: &RequestContext,
        verb: &str,
        name: &GroupName,
    ) -> Result<(), RequestError> {
        if self.mirror.table().group(name).is_some() {
            self.refresh_metadata(ctx).await?;
        }
        self.check_messages_unprotected(verb, name)
    }
}
