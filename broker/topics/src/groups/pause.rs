//! Pauses and resumes a consumer group. The pause is an internal setting, which every other change of the configuration keeps.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    error::RequestError,
};
use tidemill_group::{Effects, GroupError, GroupState, Outcome, PAUSED_SETTING, is_paused};
use tidemill_types::{ErrorCode, GroupMode, GroupName, Version, give_up::GIVE_UP_LEVEL, meta::Command};

use super::{Groups, find::group_error, machine::GroupMachine};

/// A broker of an earlier level would ignore the setting.
const PAUSE_LEVEL: u32 = GIVE_UP_LEVEL;
/// How long a reset waits for the members of a paused group. The operator repeats one that needs longer.
const RELEASE_WAIT: Duration = Duration::from_secs(10);

impl Groups {
    /// Whether this broker's mirror shows the group or queue as paused.
    #[must_use]
    pub fn is_paused(&self, name: &GroupName) -> bool {
        self.metadata.mirror().table().group(name).is_some_and(|group| is_paused(&group.config))
    }

    /// Pauses or resumes a consumer group that this broker coordinates. It does not wait for the members.
    pub async fn set_paused(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        paused: bool,
    ) -> Result<(), RequestError> {
        self.metadata.admit_admin(ctx, Permission::Manage, Resource::Group(name.as_str())).await?;
        self.metadata.refresh_metadata(ctx).await?;
        let has_kafka =
            self.query_group(ctx, name, |c, name| c.group(name).map(GroupState::has_kafka_members));
        let has_kafka = has_kafka.await?;
        if has_kafka.is_none() && self.metadata.mirror().table().group(name).is_none() {
            return Err(group_error(name, &GroupError::UnknownGroup));
        }
        if !paused {
            return self.store_pause(ctx, name, false).await.map(drop);
        }
        if self.metadata.feature_level(ctx).await? < PAUSE_LEVEL {
            let why = format!(
                "pause group {name}: that needs feature level {PAUSE_LEVEL}, so finish the upgrade first"
            );
            return Err(RequestError::new(ErrorCode::Unsupported, why));
        }
        if has_kafka != Some(true) {
            if !self.store_pause(ctx, name, true).await? {
                return Ok(());
            }
            // A Kafka consumer has joined meanwhile.
            self.store_pause(ctx, name, false).await?;
        }
        let why = format!("group {name} has Kafka consumers, which cannot be paused; stop them instead");
        Err(RequestError::new(ErrorCode::WrongState, why))
    }

    /// Returns whether the group has Kafka's consumers once its coordinator acts on the change.
    async fn store_pause(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        paused: bool,
    ) -> Result<bool, RequestError> {
        let stored = self.metadata.mirror().table().group(name).cloned();
        let (version, mut config) =
            stored.map_or((Version(0), Default::default()), |g| (g.version, g.config.clone()));
        if config.mode != GroupMode::Stream {
            return Err(group_error(name, &GroupError::Mode { mode: config.mode }));
        }
        if is_paused(&config) != paused {
            config.settings.set(PAUSED_SETTING, paused.then(|| true.to_string()));
            let command = Command::ConfigureGroup { name: name.clone(), version: Some(version), config };
            self.set_group_config(ctx, name, command).await?;
            self.metadata.refresh_metadata(ctx).await?;
        }
        let (metadata, group) = (self.metadata.clone(), name.clone());
        self.update_group(ctx, name, move |c, now| {
            let config = metadata.mirror().table().group(&group).map(|g| Arc::new(g.config.clone()));
            let is_new = c.config_of(&group) != config.as_ref();
            let effects = if is_new { c.set_config(&group, config, now) } else { Effects::default() };
            Outcome { effects, answer: Ok(c.group(&group).is_some_and(GroupState::has_kafka_members)) }
        })
        .await
    }

    /// Waits a short while until the members of a paused group have released their partitions.
    pub(super) async fn await_releases(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
    ) -> Result<(), RequestError> {
        let busy = self.query_group(ctx, group, |c, name| {
            let paused = c.describe(name).filter(|g| g.is_paused());
            paused.map(|g| g.busy_members().cloned().collect::<Vec<_>>()).unwrap_or_default()
        });
        let busy = busy.await?;
        let releases = async {
            for member in busy {
                let (name, id) = (group.clone(), member.clone());
                let is_idle = move |m: &GroupMachine| {
                    m.groups
                        .describe(&name)
                        .is_none_or(|g| g.busy_members().all(|busy| *busy != id))
                        .then_some(())
                };
                self.coordinator(group, ctx.deadline).await?.park((group.clone(), member), is_idle).await?;
            }
            Ok(())
        };
        // The request itself then finds the members that are still busy.
        ctx.deadline.at_most_half(RELEASE_WAIT).bound(releases).await.unwrap_or(Ok(()))
    }

    /// Exports the groups and queues that are paused. Every broker does that for all of them.
    pub(super) fn export_pauses(&self, most: usize) {
        let table = self.metadata.mirror().table();
        let paused = table.groups().filter(|group| is_paused(&group.config)).take(most);
        self.node.metrics().lag.replace_paused(paused.map(|group| group.name.to_string()).collect());
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn groups_and_queues_store_their_pause_alike() {
        assert_eq!(tidemill_group::PAUSED_SETTING, tidemill_queue::keys::PAUSED);
    }
}
