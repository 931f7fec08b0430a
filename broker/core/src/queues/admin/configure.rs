//! Changes the settings of a stored queue.

use std::collections::HashMap;

use futures::future::BoxFuture;
use tidemill_queue::{keys, visible_settings};
use tidemill_types::{ErrorCode, Settings};

use super::QueueAdmin;
use crate::{
    access::RequestContext,
    api::QueueInfo,
    error::RequestError,
    names::group_name,
    queues::{
        catalog::{
            definition::{self, topic_names},
            grants::authorize_config,
        },
        configs::change::ATTEMPTS,
    },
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
        self.change_settings(ctx, name, changes, None)
    }

    /// [`Self::configure_queue`], on behalf of a declaration if `declared` has the settings of the queue that it would create.
    /// The hold of a restore then ends only if the queue removes no messages that such a new one would keep.
    ///
    /// # Errors
    /// As [`Self::configure_queue`].
    pub fn change_settings<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        changes: &'a [(String, Option<String>)],
        declared: Option<&'a Settings>,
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
            if let Some(declared) = declared {
                self.release_declared(ctx, &name, declared, &HashMap::new()).await?;
            } else {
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
