//! Declarations of a queue after a restore. They are newer than the backup, so they replace its settings.
//!
//! They never end its hold, because clients reconnect by themselves, before anybody can look at the settings.

use std::collections::HashMap;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{RequestContext, keep_protection},
    error::RequestError,
    metadata::gate,
};
use tidemill_queue::{keys, visible_settings};
use tidemill_types::{GroupConfig, GroupName, Settings, TopicConfig, gate::Cause, protection::TOPIC_KEY};

use super::QueueAdmin;
use crate::catalog::{own_topic::topic_config, restored::had_cleanup};

/// The settings of a queue that had `old` and is declared with `declared`. It keeps its protection. It also keeps the keys that
/// `is_kept` selects, unless the declaration has them.
pub(super) fn declared_over(old: &Settings, declared: &Settings, is_kept: &dyn Fn(&str) -> bool) -> Settings {
    let old = visible_settings(old);
    let mut new: Settings = old.iter().filter(|(key, _)| is_kept(key)).collect();
    for (key, value) in declared.iter() {
        new.set(key, Some(value.to_owned()));
    }
    keep_protection(&mut new, &old, keys::DELETION_PROTECTION);
    new
}

/// The `changes` that a declaration makes to a topic with the configuration `old`, which must not lift its protection.
pub(super) fn with_protection(
    old: &TopicConfig,
    mut changes: HashMap<String, String>,
) -> HashMap<String, String> {
    if old.is_protected() {
        changes.insert(TOPIC_KEY.to_owned(), true.to_string());
    }
    changes
}

impl QueueAdmin {
    /// Whether a rebuild has lost the settings of the topic `name`, and it was created for a queue, with `overrides` or without any.
    /// An ordinary topic with a queue's name has another cleanup, so it is left alone.
    pub(super) fn is_lost_queue_topic(&self, name: &str, overrides: &HashMap<String, String>) -> bool {
        let Some(topic) = self.catalog.unclaimed_topic(name) else { return false };
        topic.config.is_unknown()
            && [topic_config(overrides), topic_config(&HashMap::new())].iter().any(|keys| {
                self.admin.validate_topic(name, 1, keys).is_ok_and(|(_, config)| had_cleanup(&topic, &config))
            })
    }

    /// Gives such a topic the configuration of a new queue's topic. The caller has checked `manage` on it.
    pub(super) fn reclaim_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        overrides: &'a HashMap<String, String>,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let topic = self.catalog.unclaimed_topic(name);
            let Some(topic) = topic.filter(|_| self.is_lost_queue_topic(name, overrides)) else {
                return Ok(());
            };
            let changes = with_protection(&topic.config, topic_config(overrides));
            self.admin.admit_config(ctx, name, &changes)?;
            let config = self.admin.validate_topic_changes(topic.config.clone(), &changes)?;
            let guard = self.metadata.topic_guard(Some(ctx), &topic, &config);
            let permit = gate::permit("reclaim topic", &guard, Cause::Reinstatement)?;
            self.catalog.redeclare_topic(ctx, &topic, config, permit).await
        })
    }

    /// Gives the held queue `name`, which has the configuration `old`, these settings. It keeps its hold.
    pub(super) fn replace_held_settings<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        old: &'a GroupConfig,
        settings: Settings,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            if settings == visible_settings(&old.settings) {
                return Ok(());
            }
            let config = GroupConfig { settings, ..old.clone() };
            self.configs.replace_config(ctx, name.clone(), None, Some(config)).await?;
            self.metadata.refresh_metadata(ctx).await
        })
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::hold::RESTORE_HOLD;

    use super::*;

    #[test]
    fn a_declaration_replaces_the_limits_of_the_backup_but_not_its_protection() {
        let kept = [(keys::DELETION_PROTECTION, "true"), ("sqs.tag.team", "shop")];
        let dropped = [(keys::MAX_LENGTH, "10"), (keys::TTL, "5"), (keys::ID, "7"), (RESTORE_HOLD, "1")];
        let old: Settings = kept.into_iter().chain(dropped).collect();
        let declared: Settings = [(keys::TTL, "9")].into_iter().collect();
        let expected: Settings = kept.into_iter().chain([(keys::TTL, "9")]).collect();
        assert_eq!(declared_over(&old, &declared, &keys::is_opaque), expected);
        let unprotected: Settings = declared.iter().chain([(keys::DELETION_PROTECTION, "false")]).collect();
        assert_eq!(declared_over(&old, &unprotected, &keys::is_opaque), expected);
    }
}
