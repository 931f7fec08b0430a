//! Compares a queue that exists with a request to create it.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Declaration, RequestContext, keep_protection},
    api::{Existing, QueueSpec},
    error::{RequestError, quoted},
    names::group_name,
};
use tidemill_queue::{keys, visible_settings};
use tidemill_types::{ErrorCode, GroupConfig, GroupMode, GroupName};

use super::{QueueAdmin, create::exists};
use crate::catalog::definition::{Definition, parse_options};

/// Fails with `QUEUE_EXISTS` unless the queue with the configuration `old` satisfies `spec`.
pub(super) fn check_accepted(
    name: &GroupName,
    old: &GroupConfig,
    spec: &QueueSpec,
) -> Result<(), RequestError> {
    let (mut declared, stored) = (spec.settings.clone(), visible_settings(&old.settings));
    keep_protection(&mut declared, &stored, keys::DELETION_PROTECTION);
    let is_same_mode = spec.fifo == (old.mode == GroupMode::FifoQueue);
    let differing = declared.iter().find(|(key, value)| stored.get(key) != Some(*value));
    let what: &str = match (spec.existing, differing) {
        (None, _) if !is_same_mode || stored != declared => "it exists with other settings",
        (None, _) if !spec.if_not_exists => "it exists",
        (Some(_), _) if !is_same_mode && spec.fifo => "it exists and is not FIFO",
        (Some(_), _) if !is_same_mode => "it exists and is FIFO",
        (Some(Existing::MatchNamed), Some((key, value))) => {
            &format!("it exists with another value of {} than {}", quoted(key), quoted(value))
        }
        _ => return Ok(()),
    };
    Err(exists(name, what))
}

impl QueueAdmin {
    /// Whether a queue exists that the caller may describe, and that satisfies `spec`. It changes nothing, and also compares
    /// the settings that a description would hide from the caller.
    ///
    /// # Errors
    /// An invalid setting, or the quorum is unavailable.
    pub fn has_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        spec: &'a QueueSpec,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            if !Declaration::queue(ctx, &spec.name).may_confirm() {
                return Ok(false);
            }
            match self.accepted_queue(ctx, spec).await {
                Err(error) if error.code() == ErrorCode::QueueExists => Ok(false),
                found => Ok(found?.is_some()),
            }
        })
    }

    /// The queue as the quorum has it now, or `None` if it or its own topic is missing. It fails with `QUEUE_EXISTS` unless that
    /// satisfies `spec`.
    pub(super) async fn accepted_queue(
        &self,
        ctx: &RequestContext,
        spec: &QueueSpec,
    ) -> Result<Option<Definition>, RequestError> {
        let Ok(name) = group_name(&spec.name) else { return Ok(None) };
        self.metadata.refresh_metadata(ctx).await?;
        let Ok(queue) = self.catalog.definition(&name) else { return Ok(None) };
        if queue.is_temporary() {
            return Err(exists(&name, "a temporary queue has this name"));
        }
        parse_options(&spec.settings)?;
        check_accepted(&name, &queue.record.config, spec)?;
        let lacks_own_topic = queue.options.topics.is_empty() && queue.topics.is_empty();
        Ok((!lacks_own_topic).then_some(queue))
    }
}
