//! Configures, declares and deletes groups of every mode. A group's configuration may define a queue, so each of these
//! operations also applies the rules of queues.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Declaration, Permission, RequestContext, Resource, Steps, authorize, permits},
    api::GroupSpec,
    error::RequestError,
    names::check_not_generated,
    tenants::Addition,
};
use tidemill_group::Declare;
use tidemill_types::{
    ErrorCode, GroupConfig, GroupMode, GroupName, GroupRecord, Settings, TopicName, Version,
    hold::RESTORE_HOLD,
};

use super::{GroupConfigs, change::ATTEMPTS};
use crate::catalog::{grants::sees_topic, redact::redact};

/// Only a restore sets the hold, but a tool may write back what it has read.
fn without_hold(mut config: GroupConfig) -> GroupConfig {
    config.settings.set(RESTORE_HOLD, None);
    config
}

impl GroupConfigs {
    /// Replaces a group's configuration, or removes it if `config` is `None`. Returns the new version, which is 0 after a
    /// removal. With `version`, it succeeds only if that is the current one. It ends the hold of a restore, unless a policy can remove messages.
    ///
    /// # Errors
    /// `CONFLICT`, an invalid setting, a change of mode or one that would lose messages, or `UNKNOWN_GROUP` if there is nothing to remove.
    pub fn configure_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: GroupName,
        version: Option<Version>,
        config: Option<GroupConfig>,
    ) -> BoxFuture<'a, Result<Version, RequestError>> {
        Box::pin(async move {
            let settings = config.as_ref().map(|config| config.settings.clone());
            let version = self.replace_config(ctx, name.clone(), version, config).await?;
            let Some(settings) = settings else { return Ok(version) };
            // No earlier setting is left that it does not name.
            let named: Vec<&str> = settings.iter().map(|(key, _)| key).collect();
            let is_released =
                self.catalog.release_if_confirmed(ctx, &name, &Settings::default(), &named).await?;
            Ok(self.version_after(&name, version, is_released))
        })
    }

    /// The version of a group whose configuration has just got `version`. A release of its hold gives it another.
    fn version_after(&self, name: &GroupName, version: Version, is_released: bool) -> Version {
        match self.metadata.mirror().table().group(name) {
            Some(group) if is_released => group.version,
            _ => version,
        }
    }

    /// [`Self::configure_group`], but a queue keeps its hold.
    pub(crate) fn replace_config<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: GroupName,
        version: Option<Version>,
        config: Option<GroupConfig>,
    ) -> BoxFuture<'a, Result<Version, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Group(name.as_str())).await?;
            let Some(config) = config.map(without_hold) else {
                if let Some(record) = self.groups.group_config(ctx, &name).await? {
                    self.check_group_deletion(record)?;
                }
                let permit = self.permit_removal(ctx, &name).await?;
                return self.groups.delete_group_config(ctx, name, version, permit).await;
            };
            let mut attempts = 0;
            loop {
                attempts += 1;
                self.check_group_config(ctx, &name, &config).await?;
                if config.mode == GroupMode::Stream {
                    let config = self.with_share_owner(ctx, &name, config).await?;
                    return self.groups.store_group_config(ctx, name, version, config).await;
                }
                let current = self.metadata.mirror().table().group(&name).map_or(Version(0), |g| g.version);
                match self.store_config(ctx, &name, version.unwrap_or(current), config.clone()).await {
                    Err(e) if e.code() == ErrorCode::Conflict && version.is_none() && attempts < ATTEMPTS => {
                    }
                    stored => return stored,
                }
            }
        })
    }

    /// A consumer group's `share.` settings can name a dead-letter topic, which then needs an owner.
    async fn with_share_owner(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        mut config: GroupConfig,
    ) -> Result<GroupConfig, RequestError> {
        if config.mode == GroupMode::Stream && !config.settings.is_empty() {
            self.metadata.refresh_metadata(ctx).await?;
            let old = self.metadata.mirror().table().group(name).map(|group| group.config.clone());
            self.catalog.mark_share_owner(ctx, name, &old.unwrap_or_default(), &mut config);
        }
        Ok(config)
    }

    /// Checks a configuration as [`Self::configure_group`] and [`Self::declare_group`] do, and stores nothing. Returns the
    /// current version.
    ///
    /// # Errors
    /// An invalid name or setting, a change of mode or one that would lose messages, or a tenant's limit.
    pub fn validate_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        config: &'a GroupConfig,
    ) -> BoxFuture<'a, Result<Version, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Group(name.as_str())).await?;
            let config = &without_hold(config.clone());
            self.check_group_config(ctx, name, config).await?;
            check_not_generated(name)?;
            if self.catalog.host_session(name).is_some() {
                let why = format!("{name} is a temporary queue, which cannot be configured");
                return Err(RequestError::invalid_because("name", &why, "another name"));
            }
            if config.mode != GroupMode::Stream {
                if let Ok(queue) = self.catalog.stored_definition(name) {
                    self.complete_config(ctx, name, Some(&queue), &mut config.clone()).await?;
                } else {
                    let addition = Addition { name: name.as_str(), partitions: 0, is_queue: true };
                    self.writes
                        .tenants()
                        .check_room(ctx, &format!("create queue {name}"), &[addition])
                        .await?;
                }
            }
            let version = self.metadata.mirror().table().group(name).map(|group| group.version);
            Ok(version.unwrap_or(Version(0)))
        })
    }

    /// Claims a group and applies its desired state. Returns the version of its configuration and whether anything changed. It
    /// needs the grants of a [`Declaration`].
    ///
    /// # Errors
    /// Another claim holds the group, or another broker coordinates it.
    pub fn declare_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        spec: GroupSpec,
    ) -> BoxFuture<'a, Result<(Version, bool), RequestError>> {
        Box::pin(async move {
            let GroupSpec { group, claim, from_uid, topics, config } = spec;
            let config = without_hold(config);
            let declare = Declare { group, claim, from_uid, topics: topics.into_iter().collect() };
            let steps = Steps {
                change: Box::pin(self.apply_group(ctx, &declare, &config)),
                confirm: Box::pin(self.confirm_group(ctx, &declare, &config)),
            };
            let declared = Declaration::group(ctx, declare.group.as_str()).run(steps).await?;
            let queue_start = config.start_at.filter(|_| config.mode != GroupMode::Stream);
            self.sends.fix_declared_start(ctx, &declare.group, queue_start).await?;
            Ok(declared)
        })
    }

    async fn apply_group(
        &self,
        ctx: &RequestContext,
        declare: &Declare,
        config: &GroupConfig,
    ) -> Result<(Version, bool), RequestError> {
        let group = &declare.group;
        self.metadata.admit_admin(ctx, Permission::Manage, Resource::Group(group.as_str())).await?;
        for topic in &declare.topics {
            authorize(ctx, Permission::Describe, Resource::Topic(topic.as_str()))?;
        }
        self.check_group_config(ctx, group, config).await?;
        let declared = self.groups.claim_group(ctx, declare.clone()).await?;
        let (mut version, merged) = self.groups.merge_group_config(ctx, group, config.clone()).await?;
        let configured = merged.is_some();
        if let Some(config) = merged {
            let config = self.with_share_owner(ctx, group, config).await?;
            version = self.store_config(ctx, group, version, config).await?;
            version = self.version_after(group, version, self.catalog.release_hold(ctx, group).await?);
        }
        Ok((version, declared || configured))
    }

    /// The result of [`Self::apply_group`] if that would change nothing.
    async fn confirm_group(
        &self,
        ctx: &RequestContext,
        declare: &Declare,
        config: &GroupConfig,
    ) -> Result<Option<(Version, bool)>, RequestError> {
        let is_visible =
            |topic: &TopicName| permits(ctx, Permission::Describe, Resource::Topic(topic.as_str()));
        if !declare.topics.iter().all(is_visible) || !self.groups.is_claimed_as(ctx, declare).await? {
            return Ok(None);
        }
        let (version, merged) = self.groups.merge_group_config(ctx, &declare.group, config.clone()).await?;
        Ok(merged.is_none().then_some((version, false)))
    }

    /// Deletes a group's offsets and then its configuration. It also deletes a group that has only a configuration left.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, the group has members or a claim or is a queue with its own topic, or another broker coordinates it.
    pub fn delete_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Delete, Resource::Group(group.as_str())).await?;
            let deleted = self.groups.delete_group_state(ctx, group).await;
            if deleted.as_ref().is_err_and(|e| e.code() != ErrorCode::UnknownGroup) {
                return deleted;
            }
            match self.groups.group_config(ctx, group).await? {
                Some(record) => {
                    self.check_group_deletion(record)?;
                    let permit = self.permit_removal(ctx, group).await?;
                    self.groups.remove_group_config(ctx, group, permit).await
                }
                None => deleted,
            }
        })
    }

    /// The configuration of a group of any mode, if it has one, without the topics that the caller may not describe.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn describe_group_config<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
    ) -> BoxFuture<'a, Result<Option<GroupRecord>, RequestError>> {
        Box::pin(async move {
            let mut found = self.groups.group_config(ctx, name).await?;
            if let Some(GroupRecord { config, .. }) = &mut found {
                config.static_assignment.retain(|assigned| sees_topic(ctx, name, assigned.topic.as_str()));
                redact(ctx, name, &mut config.settings);
            }
            Ok(found)
        })
    }
}
