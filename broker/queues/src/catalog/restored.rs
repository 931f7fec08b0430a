//! What a restore leaves of queues: holds, and topics whose settings are unknown.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, permits},
    error::RequestError,
};
use tidemill_partition_log::envelope::cleanup_digest;
use tidemill_topic_config::deleting_settings;
use tidemill_types::{
    ErrorCode, GroupName, Settings, TopicConfig, TopicId, TopicRecord,
    gate::{Cause, Guard, Permit},
    meta::Command,
    protection::DELETE_ON_ACK,
    rebuild::{FORMER_CLEANUP, RESTORE_SETTINGS},
    restore::RestoreCommand,
};

use super::{Catalog, definition::is_queue};

/// Whether the settings of `topic` are unknown, and its ledgers show that it deleted records exactly as `config` does.
pub(crate) fn had_cleanup(topic: &TopicRecord, config: &TopicConfig) -> bool {
    topic.config.is_unknown()
        && topic.config.is_held()
        && topic.config.settings.parse(FORMER_CLEANUP) == Some(cleanup_digest(config))
}

impl Catalog {
    /// Asks the gate whether a topic may free what its queues have settled. Their settings decide that too, so their holds count.
    pub(crate) fn permit_freeing(&self, id: TopicId) -> Option<Permit> {
        let topic = self.metadata.mirror().table().topic(id).cloned()?;
        let readers = self.metadata.readers(topic.name.as_str()).unwrap_or_default();
        let is_held = topic.config.is_held() || readers.queues().any(|(_, options)| options.held);
        Guard::of_settings(is_held).permit(Cause::Acknowledgement).ok()
    }

    /// The live topic with this name, unless a manifest manages it.
    pub(crate) fn unclaimed_topic(&self, name: &str) -> Option<Arc<TopicRecord>> {
        let id = self.metadata.topic(name).ok()?.id;
        let table = self.metadata.mirror().table();
        table.topic(id).filter(|_| table.topic_control(id).is_none_or(|c| c.claim.is_none())).cloned()
    }

    /// Gives the held `topic` the configuration of a declaration. Its settings are then known, but it stays held. The caller has
    /// authorized that.
    pub(crate) fn redeclare_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a TopicRecord,
        mut config: TopicConfig,
        permit: Permit,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            config.settings.set(FORMER_CLEANUP, None);
            config.settings.set(RESTORE_SETTINGS, None);
            config.settings.set_held_since_ms(topic.config.settings.held_since_ms());
            let command = permit.alter_topic(topic, None, Some(config));
            let result =
                self.metadata.propose(ctx, &format!("configure topic {}", topic.name), command).await;
            self.metadata.refresh_metadata(ctx).await?;
            let is_known = |now: Arc<TopicRecord>| !now.config.is_unknown();
            match result {
                // The instances of an application declare at the same time.
                Err(error)
                    if error.code() == ErrorCode::Conflict
                        && self.unclaimed_topic(topic.name.as_str()).is_some_and(is_known) =>
                {
                    Ok(())
                }
                result => result.map(drop),
            }
        })
    }

    /// The topic that was created for the queue `name`, if it is held and no manifest manages it.
    fn held_own_topic(&self, name: &GroupName) -> Option<Arc<TopicRecord>> {
        let is_own = self.stored_definition(name).is_ok_and(|queue| queue.options.topics.is_empty());
        self.unclaimed_topic(name.as_str())
            .filter(|topic| is_own && topic.config.is_held() && self.deletes_on_ack(topic.id))
    }

    /// Ends the hold of the group or queue `name`, whose settings the caller has confirmed. That includes a queue's own
    /// topic if the caller manages it. Returns whether anything was held.
    pub(crate) fn release_hold<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let topic = self
                .held_own_topic(name)
                .filter(|_| permits(ctx, Permission::Manage, Resource::Topic(name.as_str())));
            let is_held = self.metadata.mirror().table().group(name).is_some_and(|g| g.config.is_held());
            if !is_held && topic.is_none() {
                return Ok(false);
            }
            self.release(ctx, name, topic.map(|topic| topic.id), is_held).await.map(|()| true)
        })
    }

    /// Ends the hold of the group or queue `name` if a request that has just changed it confirms its settings. The request names
    /// these keys, and found the settings `old`. A queue's own topic is included, unless it has limits of its own.
    pub(crate) fn release_if_confirmed<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        old: &'a Settings,
        named: &'a [&'a str],
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let find = || self.metadata.mirror().table().group(name).cloned();
            if !find().is_some_and(|group| group.config.is_held()) && self.held_own_topic(name).is_none() {
                return Ok(false);
            }
            self.metadata.refresh_metadata(ctx).await?;
            let Some(group) = find() else { return Ok(false) };
            if is_queue(&group)
                && !tidemill_queue::confirms(name.as_str(), old, &group.config.settings, named)
            {
                return Ok(false);
            }
            let has_limits = self.held_own_topic(name).is_some_and(|topic| {
                deleting_settings(&topic.config).iter().any(|limit| limit.key != DELETE_ON_ACK)
            });
            if has_limits {
                return self.release(ctx, name, None, true).await.map(|()| true);
            }
            self.release_hold(ctx, name).await
        })
    }

    /// Ends the hold of `topic`, and with `with_group` that of the group `name`. The caller has authorized that.
    fn release<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        topic: Option<TopicId>,
        with_group: bool,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let command = Command::Restore(RestoreCommand::ReleaseHolds {
                topics: topic.into_iter().collect(),
                groups: with_group.then(|| name.clone()).into_iter().collect(),
            });
            self.metadata.propose(ctx, &format!("release the hold of {name}"), command).await?;
            self.metadata.refresh_metadata(ctx).await
        })
    }
}
