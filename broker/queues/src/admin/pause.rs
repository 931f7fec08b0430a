//! Pauses and resumes the deliveries of a queue.
//!
//! The pause is an internal setting, so every change of the configuration keeps it. The
//! coordinator copies it into the queue's state, where every protocol's leases are decided.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::QueueInfo,
    error::RequestError,
    names::group_name,
};
use tidemill_queue::keys;
use tidemill_types::{
    GroupName,
    meta::{QueueChange, Rejection},
};

use super::{QueueAdmin, delete::rejected};
use crate::{
    calls::requests::Forget,
    catalog::{definition::is_paused, grants::authorize_sources},
    configs::change::ATTEMPTS,
};

impl QueueAdmin {
    /// Pauses or resumes a consumer group that this broker coordinates, or a queue.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, `WRONG_STATE` if the group has Kafka's consumers, or as [`Self::set_paused`].
    pub fn set_group_paused<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        paused: bool,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Group(name.as_str()))?;
            self.metadata.refresh_metadata(ctx).await?;
            if self.catalog.definition(name).is_ok() {
                return self.set_paused(ctx, name.as_str(), paused).await.map(drop);
            }
            self.groups.set_paused(ctx, name, paused).await
        })
    }

    /// Pauses or resumes a queue. Once a pause has returned, the queue leases no message. It still accepts messages, and
    /// workers can settle those that they hold. Repeating the request succeeds.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `UNSUPPORTED` for a temporary queue, or `OUTCOME_UNKNOWN` if the queue's
    /// coordinator has not confirmed the change.
    pub fn set_paused<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        paused: bool,
    ) -> BoxFuture<'a, Result<QueueInfo, RequestError>> {
        Box::pin(async move {
            self.admit_queue_admin(ctx, name).await?;
            let (name, verb) = (group_name(name)?, if paused { "pause" } else { "resume" });
            let action = format!("{verb} queue {name}");
            for attempt in 1..=ATTEMPTS {
                let queue = self.catalog.current_definition(ctx, &name).await?;
                authorize_sources(ctx, &name, &queue.record.config)?;
                queue.check_stored(verb)?;
                if is_paused(&queue.record) == paused {
                    break;
                }
                let mut settings = queue.record.config.settings.clone();
                settings.set(keys::PAUSED, paused.then(|| true.to_string()));
                let (id, version) = (queue.record.queue_id(), queue.record.version);
                let change = QueueChange::Configure { name: name.clone(), id, version, settings };
                match self.catalog.change_queue(ctx, &action, change).await? {
                    Ok(()) => break,
                    Err(Rejection::VersionMismatch { .. }) if attempt < ATTEMPTS => {}
                    Err(rejection) => return Err(rejected(&name, &action, &rejection)),
                }
            }
            // This request makes the coordinator compare its queues with the metadata.
            self.calls.call_queue(ctx, &name, Forget).await.map_err(|error| {
                RequestError::outcome_unknown(format!(
                    "{action}: the change is stored, but the queue's coordinator has not confirmed it: {error}"
                ))
            })?;
            Ok(self.catalog.stored_definition(&name)?.info_for(ctx, &self.catalog))
        })
    }
}
