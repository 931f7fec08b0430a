//! Checks that a queue will deliver what a send reports as stored.

use std::sync::Arc;

use tidemill_broker_base::{
    access::RequestContext, api::OutgoingMessage, error::RequestError, metadata::Topic,
};
use tidemill_queue::Filter;

use super::Sends;
use crate::{bounds::millis, catalog::definition::Definition};

/// Refuses a message that would expire, or be deleted by retention, before its delay ends.
pub(super) fn check_timing(
    queue: &Definition,
    topic: &Topic,
    i: usize,
    message: &OutgoingMessage,
) -> Result<(), RequestError> {
    let checked = queue.options.check_timing(
        message.delay.map(millis),
        message.ttl.map(millis),
        topic.retention_for(&queue.record),
    );
    checked.map_err(|e| {
        let allowed = format!("a delay of less than {} ms", e.limit_ms);
        RequestError::invalid_because(&format!("messages[{i}].delay"), &e.to_string(), &allowed)
    })
}

/// Whether the queue's messages carry its ID, so that a concurrent change of its filter cannot make it skip them.
pub(super) fn marks_messages(queue: &Definition) -> bool {
    queue.options.id != 0 && queue.options.filter != Filter::default()
}

impl Sends {
    /// Fails if the queue has changed during a send to `topic` in such a way that it may skip the messages.
    pub(super) fn check_still_taken(&self, queue: &Definition, topic: &Topic) -> Result<(), RequestError> {
        if self
            .metadata
            .mirror()
            .table()
            .group(queue.name())
            .is_some_and(|now| Arc::ptr_eq(now, &queue.record))
        {
            return Ok(());
        }
        // The deletion of a queue includes the messages that are sent at the same time.
        let Ok(now) = self.catalog.definition(queue.name()) else { return Ok(()) };
        let filter = &now.options.filter;
        let passes = marks_messages(queue) || *filter == queue.options.filter || *filter == Filter::default();
        if passes && now.topic(topic.id).is_some() {
            return Ok(());
        }
        Err(RequestError::outcome_unknown(format!(
            "the filter or the topics of queue {} changed during the send, so it may skip the messages",
            queue.name()
        )))
    }

    /// Whether a purge that this broker did not know of has removed the originals of the duplicates that a send has found.
    pub(super) async fn was_purged(&self, ctx: &RequestContext, queue: &Definition) -> bool {
        // Sends continue without the quorum, and a purge cannot succeed without it.
        if let Err(error) = self.metadata.refresh_metadata(ctx).await {
            tracing::debug!(queue = %queue.name(), %error, "cannot check for a recent purge");
        }
        self.catalog
            .definition(queue.name())
            .is_ok_and(|now| now.options.dedup_salt != queue.options.dedup_salt)
    }
}
