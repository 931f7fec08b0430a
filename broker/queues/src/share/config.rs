//! The configuration of a share group. A queue needs a topic, so until the group has one, its settings are kept with a prefix in
//! the configuration of an ordinary group.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{ShareConfig, share_config::has_fixed_topics},
    error::RequestError,
};
use tidemill_queue::{Options, keys};
use tidemill_types::{ErrorCode, GroupConfig, GroupMode, GroupName, TopicName, Version, gate::Permit};

use super::{ShareGroups, limit};
use crate::catalog::{definition, grants::authorize_config};

/// Attempts to change a group that others change at the same time.
const ATTEMPTS: u32 = 10;

/// Whether a manager chose the queue's topics. Its workers need `read` on all of them, so a reader that added one could lock
/// the others out. A queue without an ID does not record how it was created.
fn has_chosen_topics(config: &GroupConfig) -> bool {
    config.mode != GroupMode::Stream
        && config.settings.get(keys::ID).is_some()
        && config.settings.get(keys::SUBSCRIBED).is_none()
}

fn consumer_group(group: &GroupName) -> RequestError {
    RequestError::new(
        ErrorCode::UnknownGroup,
        format!("group {group} is a consumer group, not a share group"),
    )
}

impl ShareGroups {
    /// The configuration of a share group, or the one that it would get, without the topics that the caller may not describe.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn share_config<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<ShareConfig, RequestError>> {
        Box::pin(async move {
            Ok(ShareConfig::of(
                &self.configs.describe_group_config(ctx, group).await?.map(|g| g.config).unwrap_or_default(),
            ))
        })
    }

    /// Changes the configuration of a share group, which need not exist yet. `change` may run more than once.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP` if a consumer group has the name, `GROUP_CLAIMED`, or an invalid setting.
    pub async fn configure_share_group(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        change: impl Fn(&mut ShareConfig) + Sync,
    ) -> Result<(), RequestError> {
        authorize(ctx, Permission::Configure, Resource::Group(group.as_str()))?;
        let old =
            self.metadata.mirror().table().group(group).map(|old| old.config.clone()).unwrap_or_default();
        self.edit_share_config(ctx, group, &change).await?;
        // The request names what it sets where nothing is set, and what it removes.
        let (mut set, mut kept) = (ShareConfig::of(&old), ShareConfig::of(&old));
        set.settings = tidemill_types::Settings::default();
        change(&mut set);
        change(&mut kept);
        let removed = old
            .settings
            .iter()
            .filter(|(key, _)| tidemill_queue::Row::find(key).is_some() && kept.settings.get(key).is_none());
        let named: Vec<&str> = set.settings.iter().chain(removed).map(|(key, _)| key).collect();
        self.catalog.release_if_confirmed(ctx, group, &old.settings, &named).await.map(drop)
    }

    /// Fails if the name belongs to a consumer group. Call it only if it does not belong to a queue.
    pub(super) async fn check_share_name(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
    ) -> Result<(), RequestError> {
        match self.configs.name_usage(ctx, group).await? {
            (false, false) => Ok(()),
            _ => Err(consumer_group(group)),
        }
    }

    /// Makes the group read these topics too. Returns whether any was missing.
    pub(super) async fn add_share_topics(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        wanted: &BTreeSet<&TopicName>,
    ) -> Result<bool, RequestError> {
        let read = self.catalog.stored_definition(group).map(|queue| queue.topics).unwrap_or_default();
        if wanted.iter().all(|name| read.iter().any(|topic| *topic.name == *name.as_str())) {
            return Ok(false);
        }
        let add = |config: &mut ShareConfig| {
            let old = config.clone();
            // Deleted topics must not use up the limit.
            let mut topics: Vec<&str> =
                old.topics().filter(|name| self.metadata.any_topic(name).is_ok()).collect();
            topics.extend(
                wanted.iter().map(|name| name.as_str()).filter(|name| !old.topics().any(|t| t == *name)),
            );
            config.set_topics(&topics);
        };
        self.edit_share_config(ctx, group, &add).await.map(|()| true)
    }

    pub(super) async fn remove_share_topics(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        unwanted: &[String],
        _: Permit,
    ) -> Result<(), RequestError> {
        let queue = self.catalog.stored_definition(group)?;
        if has_fixed_topics(&queue.record.config) {
            return Err(fixed_topics(group));
        }
        let remove = |config: &mut ShareConfig| {
            let old = config.clone();
            config.set_topics(
                &old.topics().filter(|name| !unwanted.iter().any(|u| u == name)).collect::<Vec<_>>(),
            );
        };
        self.edit_share_config(ctx, group, &remove).await
    }

    /// Returns once this broker's mirror has the change.
    async fn edit_share_config(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        change: &(dyn Fn(&mut ShareConfig) + Sync),
    ) -> Result<(), RequestError> {
        for _ in 0..ATTEMPTS {
            self.metadata.refresh_metadata(ctx).await?;
            let record = self.metadata.mirror().table().group(group).cloned();
            let (version, old) =
                record.map_or((Version(0), GroupConfig::default()), |g| (g.version, g.config.clone()));
            let before = ShareConfig::of(&old);
            let mut after = before.clone();
            change(&mut after);
            if after == before {
                return Ok(());
            }
            for added in after.topics().filter(|topic| !before.topics().any(|known| known == *topic)) {
                authorize(ctx, Permission::Read, Resource::Topic(added.trim()))?;
            }
            if after.settings.get(keys::DEAD_LETTER_TOPIC) != before.settings.get(keys::DEAD_LETTER_TOPIC) {
                authorize_config(ctx, group, Some(&old), &after.clone().replacing(&old))?;
            }
            self.check_share_change(ctx, group, &old, (&before, &after)).await?;
            if has_chosen_topics(&old) {
                authorize(ctx, Permission::Manage, Resource::Group(group.as_str()))?;
            }
            let mut config = after.replacing(&old);
            if config.mode != GroupMode::Stream {
                definition::validate(group, &config)?;
                if old.mode == GroupMode::Stream {
                    config.settings.set(keys::SUBSCRIBED, Some(limit::creator(ctx, group)));
                }
                self.check_share_limits(ctx, group, &old, &config)?;
            }
            self.catalog.mark_share_owner(ctx, group, &old, &mut config);
            // A consumer's subscription also comes here, and confirms no setting.
            config.settings.set_held_since_ms(old.settings.held_since_ms());
            match self.configs.store_config(ctx, group, version, config).await {
                Err(e) if e.code() == ErrorCode::Conflict => {}
                Err(e) => return Err(e),
                Ok(_) => return self.metadata.refresh_metadata(ctx).await,
            }
        }
        Err(RequestError::not_ready(&format!(
            "the configuration of group {group} keeps changing, or there are too many groups"
        )))
    }

    async fn check_share_change(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        old: &GroupConfig,
        (before, after): (&ShareConfig, &ShareConfig),
    ) -> Result<(), RequestError> {
        if old.mode == GroupMode::Stream {
            self.check_share_name(ctx, group).await?;
        } else if self.configs.name_usage(ctx, group).await?.0 {
            let why = format!("queue {group} is managed by a ConsumerGroup resource: change that instead");
            return Err(RequestError::new(ErrorCode::GroupClaimed, why));
        }
        if has_fixed_topics(old) && !after.topics().eq(before.topics()) {
            return Err(fixed_topics(group));
        }
        let options = Options::parse(&after.settings)
            .map_err(|e| RequestError::new(ErrorCode::InvalidArgument, e.to_string()))?;
        match options.dead_letter_topic {
            Some(dead)
                if before.settings.get(keys::DEAD_LETTER_TOPIC) != Some(dead.as_str())
                    && self.metadata.topic(dead.as_str()).is_err() =>
            {
                Err(RequestError::invalid(keys::DEAD_LETTER_TOPIC, dead, "an existing topic"))
            }
            _ => Ok(()),
        }
    }
}

fn fixed_topics(group: &GroupName) -> RequestError {
    let why = format!("queue {group} is a FIFO queue or has its own topic, so its topics cannot change");
    RequestError::invalid_because("topics", &why, "the topics of the queue, or another group")
}
