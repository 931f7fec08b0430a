//! Changes the settings of a stored queue.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    api::QueueInfo,
    error::RequestError,
    metadata::gate::{self, OnHold},
    names::group_name,
};
use tidemill_queue::{keys, visible_settings};
use tidemill_types::{ErrorCode, Settings, protection::Protector};

use super::QueueAdmin;
use crate::{
    catalog::{
        definition::{self, topic_names},
        grants::authorize_config,
    },
    configs::change::ATTEMPTS,
};

impl QueueAdmin {
    /// Sets the given settings of a queue, and removes those whose value is `None`. Messages that were sent before
    /// keep their filter and delay, and are not removed any sooner. It ends the hold of a restore only if it names every setting
    /// that can remove messages.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `UNKNOWN_TOPIC`, an invalid setting, or one that would lose messages.
    pub fn configure_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        changes: &'a [(String, Option<String>)],
    ) -> BoxFuture<'a, Result<QueueInfo, RequestError>> {
        self.change_settings(ctx, name, changes, OnHold::ReleaseIfConfirmed)
    }

    /// [`Self::configure_queue`] for a declaration, or for anything else that no person has asked for. It never ends a hold.
    ///
    /// # Errors
    /// As [`Self::configure_queue`].
    pub fn configure_unattended<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        changes: &'a [(String, Option<String>)],
    ) -> BoxFuture<'a, Result<QueueInfo, RequestError>> {
        self.change_settings(ctx, name, changes, OnHold::Keep)
    }

    fn change_settings<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        changes: &'a [(String, Option<String>)],
        on_hold: OnHold,
    ) -> BoxFuture<'a, Result<QueueInfo, RequestError>> {
        Box::pin(async move {
            self.admit_queue_admin(ctx, name).await?;
            RequestError::check_count("settings", changes.len(), 0, 2 * Settings::MAX_KEYS)?;
            let (name, mut attempts) = (group_name(name)?, 0);
            let old = loop {
                attempts += 1;
                self.metadata.refresh_metadata(ctx).await?;
                let old = self.catalog.definition(&name)?;
                old.check_stored("configure")?;
                let mut config = old.record.config.clone();
                config.settings = visible_settings(&config.settings);
                for (key, value) in changes {
                    config.settings.set(key, value.clone());
                }
                if old.options.deletion_protection && config.settings.get(keys::DELETION_PROTECTION).is_none()
                {
                    return Err(gate::reset_refused(
                        &format!("change queue {name}"),
                        &Protector::Queue(name),
                    ));
                }
                let options = definition::validate(&name, &config)?;
                authorize_config(ctx, &name, Some(&old.record.config), &config)?;
                if options.dead_letter_topic != old.options.dead_letter_topic {
                    self.configs.check_dead_letter_topic(&options)?;
                }
                if options.topics != old.options.topics {
                    topic_names(&name, &options)
                        .try_for_each(|topic| self.configs.check_topic(keys::TOPICS, topic))?;
                }
                match self
                    .configs
                    .replace_config(ctx, name.clone(), Some(old.record.version), Some(config))
                    .await
                {
                    Ok(_) => break old.record,
                    Err(e) if e.code() == ErrorCode::Conflict && attempts < ATTEMPTS => {}
                    Err(e) => return Err(e),
                }
            };
            self.metadata.refresh_metadata(ctx).await?;
            // Tags confirm no setting.
            if on_hold == OnHold::ReleaseIfConfirmed && changes.iter().any(|(key, _)| !keys::is_opaque(key)) {
                let named: Vec<&str> = changes.iter().map(|(key, _)| key.as_str()).collect();
                self.catalog.release_if_confirmed(ctx, &name, &old.config.settings, &named).await?;
            }
            let destinations = [keys::DEAD_LETTER_TOPIC, keys::DEAD_LETTER_EXCHANGE, keys::DEAD_LETTER_KEY];
            if changes.iter().any(|(key, value)| value.is_some() && destinations.contains(&key.as_str())) {
                self.configs.take_over(ctx, &name).await?;
            }
            let queue = self.catalog.definition(&name)?;
            self.sends.fix_start(ctx, &queue).await?;
            Ok(queue.info_for(ctx, &self.catalog))
        })
    }
}
