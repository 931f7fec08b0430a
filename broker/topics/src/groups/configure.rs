//! The configuration of a group, which is stored in the metadata quorum.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    error::RequestError,
};
use tidemill_group::PAUSED_SETTING;
use tidemill_types::{
    ErrorCode, GroupConfig, GroupMode, GroupName, GroupRecord, Version,
    gate::Permit,
    meta::{Answer, Command, Query, Rejection, Reply},
};

use super::Groups;

fn without_internal_settings(mut record: GroupRecord) -> GroupRecord {
    if record.config.mode == GroupMode::Stream {
        record.config.settings.set(tidemill_queue::keys::OWNER, None);
        record.config.settings.set(PAUSED_SETTING, None);
    } else {
        // The hold stays visible, so that a manifest which matches the backup is still applied.
        let mut visible = tidemill_queue::visible_settings(&record.config.settings);
        visible.set_held_since_ms(record.config.settings.held_since_ms());
        record.config.settings = visible;
    }
    record
}

impl Groups {
    /// Removes a configuration.
    pub async fn delete_group_config(
        &self,
        ctx: &RequestContext,
        name: GroupName,
        version: Option<Version>,
        permit: Permit,
    ) -> Result<Version, RequestError> {
        self.set_group_config(ctx, &name, permit.remove_group(name.clone(), version)).await
    }

    /// Stores a configuration that the caller has authorized and validated. A consumer group keeps its pause.
    pub async fn store_group_config(
        &self,
        ctx: &RequestContext,
        name: GroupName,
        version: Option<Version>,
        mut config: GroupConfig,
    ) -> Result<Version, RequestError> {
        if config.mode == GroupMode::Stream {
            config.settings.set(PAUSED_SETTING, self.is_paused(&name).then(|| true.to_string()));
        }
        self.set_group_config(ctx, &name, Command::ConfigureGroup { name: name.clone(), version, config })
            .await
    }

    pub(super) async fn set_group_config(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        command: Command,
    ) -> Result<Version, RequestError> {
        tidemill_broker_base::names::check_not_generated(name)?;
        let action = format!("configure group {name}");
        match self.metadata.try_propose(ctx, &action, command).await? {
            Ok(Reply::Group(g)) => Ok(g.version),
            Ok(Reply::Done) => Ok(Version(0)),
            Ok(_) => Err(RequestError::unexpected_response(&action)),
            Err(Rejection::NotFound { .. }) => {
                Err(RequestError::new(ErrorCode::UnknownGroup, format!("{action}: it has no configuration")))
            }
            Err(r) => Err(RequestError::rejected(&action, &r)),
        }
    }

    /// Returns a group's configuration, if it has one, without the internal settings of a queue. The read is linearizable.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn group_config<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
    ) -> BoxFuture<'a, Result<Option<GroupRecord>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(name.as_str()))?;
            match self.metadata.read(ctx, Query::Group(name.clone())).await? {
                Answer::Group(record) => Ok(record.map(without_internal_settings)),
                _ => Err(RequestError::unexpected_response(&format!("read group {name}"))),
            }
        })
    }

    /// Completes `desired` with the timeouts, the retention, the last reset and the opaque settings where it leaves them unset.
    /// Returns the current version, and the result unless that is stored already.
    pub async fn merge_group_config(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        mut desired: GroupConfig,
    ) -> Result<(Version, Option<GroupConfig>), RequestError> {
        let old = self.group_config(ctx, name).await?;
        let current = old.as_ref().map(|g| g.config.clone()).unwrap_or_default();
        for (key, value) in current.settings.iter().filter(|(key, _)| tidemill_queue::keys::is_opaque(key)) {
            if desired.settings.get(key).is_none() {
                desired.settings.set(key, Some(value.to_owned()));
            }
        }
        if desired.mode != tidemill_types::GroupMode::Stream {
            desired.settings.inherit_protection(&current.settings, tidemill_types::protection::QUEUE_KEY);
        }
        let config = GroupConfig {
            session_ms: desired.session_ms.or(current.session_ms),
            rebalance_ms: desired.rebalance_ms.or(current.rebalance_ms),
            offsets_retention_ms: desired.offsets_retention_ms.or(current.offsets_retention_ms),
            last_reset: desired.last_reset.or(current.last_reset),
            ..desired
        };
        let version = old.as_ref().map_or(Version(0), |g| g.version);
        let is_changed = old.is_none_or(|g| g.config != config);
        Ok((version, is_changed.then_some(config)))
    }

    /// Removes a group's configuration if it has one.
    pub async fn remove_group_config(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        permit: Permit,
    ) -> Result<(), RequestError> {
        let action = format!("remove the configuration of group {name}");
        match self.metadata.try_propose(ctx, &action, permit.remove_group(name.clone(), None)).await? {
            Ok(_) | Err(Rejection::NotFound { .. }) => Ok(()),
            Err(r) => Err(RequestError::rejected(&action, &r)),
        }
    }
}
