//! Stores a queue's configuration in such a way that the change applies only to later sends.
//!
//! ```text
//! filter, delay, start      the coordinator first reads what was sent, under the old settings
//! TTL, delivery limit       the old values are stored with the change, and apply to earlier messages
//! a new queue               gets an ID, which no state of an earlier queue with its name has
//! ```

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{access::RequestContext, api::Isolation, error::RequestError};
use tidemill_partition_log::OffsetSpec;
use tidemill_queue::{EarlierLimits, Options, keys};
use tidemill_types::{
    ErrorCode, GroupConfig, GroupMode, GroupName, StartAt, Version, hold::RESTORE_HOLD, meta::Rejection,
};

use super::GroupConfigs;
use crate::{
    calls::requests::{Describe, Forget},
    catalog::definition::{Definition, is_queue},
};

/// Attempts to change a queue that others change at the same time.
pub(crate) const ATTEMPTS: u32 = 10;
/// How long a change waits for the queue to read its topics, and for the coordinator to learn of it.
const TIMEOUT: Duration = Duration::from_secs(5);

impl GroupConfigs {
    /// Replaces the validated configuration of a group of any mode, if `version` is its current one. `config` has no
    /// internal settings, except [`keys::SUBSCRIBED`] and [`keys::OWNER`] for a share group.
    pub(crate) fn store_config<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        version: Version,
        mut config: GroupConfig,
    ) -> BoxFuture<'a, Result<Version, RequestError>> {
        Box::pin(async move {
            let mut affects_messages = false;
            if config.mode != GroupMode::Stream {
                let old = self.queue_at_version(ctx, name, version).await?;
                affects_messages = self.complete_config(ctx, name, old.as_ref(), &mut config).await?;
            }
            let version = self.groups.store_group_config(ctx, name.clone(), Some(version), config).await?;
            if affects_messages && let Err(error) = self.update_coordinator(ctx, name).await {
                tracing::warn!(queue = %name, %error, "the coordinator has not confirmed the queue's new settings");
            }
            Ok(version)
        })
    }

    /// Adds the internal settings to the configuration of a queue. Returns whether it treats messages differently than `old`.
    pub(crate) fn complete_config<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        old: Option<&'a Definition>,
        config: &'a mut GroupConfig,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let (old_options, mut affects_messages) = (old.map(|old| &*old.options), false);
            self.check_dead_letter_compaction(old_options, config)?;
            match old {
                Some(old) => affects_messages = self.prepare_change(ctx, old, config).await?,
                None => self.prepare_creation(name, config),
            }
            let permit = Box::pin(self.permit_first_reader(ctx, name, config)).await?;
            self.catalog.mark_trimmed(name, old_options, config, permit);
            self.catalog.mark_newest(name, old_options, config);
            tidemill_broker_base::metadata::retention_floors::set_queue_floor(
                config,
                self.node.config().retention_ms,
            );
            self.catalog.mark_route(ctx, name, old, config);
            self.catalog.mark_read_only(ctx, name, old.map(|old| &*old.record), config);
            Ok(affects_messages)
        })
    }

    /// The queue whose configuration has this version, or `None` if the name has no configuration or that of a consumer group.
    async fn queue_at_version(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        version: Version,
    ) -> Result<Option<Definition>, RequestError> {
        self.metadata.refresh_metadata(ctx).await?;
        let record = self.metadata.mirror().table().group(name).cloned();
        let current = record.as_ref().map_or(Version(0), |record| record.version);
        if current != version {
            let mismatch = Rejection::VersionMismatch { current };
            return Err(RequestError::rejected(&format!("configure group {name}"), &mismatch));
        }
        Ok(record.filter(|record| is_queue(record)).map(|record| Definition::of(&self.catalog, record)))
    }

    /// Returns once the coordinator acts on every earlier change of the metadata.
    pub(super) async fn update_coordinator(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<(), RequestError> {
        let ctx = &ctx.with_deadline(ctx.deadline.at_most(TIMEOUT));
        self.metadata.refresh_metadata(ctx).await?;
        self.calls.call_queue(ctx, name, Forget).await
    }

    fn prepare_creation(&self, name: &GroupName, config: &mut GroupConfig) {
        let is_other = [keys::TOPICS, keys::DECLARED_DURABLE, keys::SUBSCRIBED]
            .iter()
            .any(|key| config.settings.get(key).is_some());
        // After a rebuild, a queue is created before its topic gets its settings back.
        let is_lost =
            self.catalog.unclaimed_topic(name.as_str()).is_some_and(|topic| topic.config.is_unknown());
        let has_own_topic = is_lost
            || self.metadata.topic_id_of(name.as_str()).is_none_or(|id| self.catalog.deletes_on_ack(id));
        config.settings.set(keys::REFUSES_OVERFLOW, (has_own_topic && !is_other).then(|| true.to_string()));
        self.catalog.mark_policies(name, config);
        config.settings.set(keys::ID, Some(self.catalog.unique_number().to_string()));
    }

    /// Adds the internal settings to `config`. Returns whether it treats messages differently than the old one.
    async fn prepare_change(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
        config: &mut GroupConfig,
    ) -> Result<bool, RequestError> {
        let stored = &queue.record.config;
        // The change makes a deletion that is checking its conditions fail, so the queue stops closing.
        let is_kept = |key: &str| {
            key == RESTORE_HOLD || (key.starts_with(keys::INTERNAL_PREFIX) && !key.starts_with(keys::CLOSING))
        };
        for (key, value) in stored.settings.iter().filter(|(key, _)| is_kept(key)) {
            config.settings.set(key, Some(value.to_owned()));
        }
        if stored.is_protected() {
            config.settings.inherit_protection(&stored.settings, keys::DELETION_PROTECTION);
        }
        let permit = self.catalog.mark_allowed_policies(&queue.record, config)?;
        let (old, new) = (
            &*queue.options,
            Options {
                has_protected_topic: queue.options.has_protected_topic,
                ..Options::stored(&config.settings)
            },
        );
        self.check_bound_topic(queue, &new)?;
        Box::pin(self.check_new_limits(ctx, queue, &new, permit)).await?;
        if old.filter != new.filter || old.delay_ms != new.delay_ms {
            self.wait_until_read(ctx, queue).await?;
        } else if stored.start_at.unwrap_or(StartAt::Earliest) != config.start_at.unwrap_or(StartAt::Earliest)
        {
            // This opens the topics, which fixes where the queue starts in them.
            self.calls.call_queue(ctx, queue.name(), Describe).await?;
        }
        if EarlierLimits::after_change(old, &new, 0).is_some() {
            let earlier = EarlierLimits::after_change(old, &new, self.node.now_ms());
            config.settings.set(keys::EARLIER, earlier.as_ref().map(ToString::to_string));
        }
        Ok(*old != new)
    }

    /// Waits until the queue has read every record that was appended before the call.
    pub(crate) async fn wait_until_read(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
    ) -> Result<(), RequestError> {
        let patience = ctx.deadline.at_most_half(TIMEOUT);
        let queries: Vec<_> = queue.partitions().map(|id| (id, OffsetSpec::Latest)).collect();
        let ends = self.reads.partition_offsets_with(ctx, &queries, Isolation::ReadUncommitted).await;
        let ends = ends.into_iter().collect::<Result<Vec<_>, _>>()?;
        let mut seen = None;
        loop {
            let stable = self.reads.partition_offsets(ctx, &queries).await;
            let stable = stable.into_iter().collect::<Result<Vec<_>, _>>()?;
            let is_stable = stable.iter().zip(&ends).all(|(stable, end)| stable >= end);
            let stats = self.calls.call_queue(ctx, queue.name(), Describe).await?;
            if is_stable && stats.unread == 0 {
                return Ok(());
            }
            if patience.passed() {
                let name = queue.name();
                let why = match is_stable {
                    true => format!("queue {name} has not read {} earlier records yet", stats.unread),
                    false => format!("an open transaction keeps queue {name} from reading earlier records"),
                };
                let allowed =
                    "the current settings until it has read them, because the change must not apply to them";
                return Err(RequestError::invalid_because("settings", &why, allowed));
            }
            // The end of a transaction moves the queue's cursor too.
            seen = self.calls.await_change(patience, queue.name(), seen).await;
        }
    }

    /// Makes the queue's deduplication window forget every ID, by changing the keys that later sends get.
    pub(crate) async fn reset_deduplication(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
    ) -> Result<(), RequestError> {
        let has_window = queue
            .topics
            .iter()
            .any(|topic| self.catalog.queue_window(topic, queue.is_fifo(), &queue.options).is_some());
        if !has_window {
            return Ok(());
        }
        let mut attempts = 0;
        loop {
            attempts += 1;
            self.metadata.refresh_metadata(ctx).await?;
            let record = self.catalog.stored_definition(queue.name())?.record;
            let mut config = record.config.clone();
            config.settings.set(keys::DEDUP_SALT, Some(self.catalog.unique_number().to_string()));
            match self.groups.store_group_config(ctx, record.name.clone(), Some(record.version), config).await
            {
                Ok(_) => return self.metadata.refresh_metadata(ctx).await,
                Err(e) if e.code() == ErrorCode::Conflict && attempts < ATTEMPTS => {}
                Err(e) => return Err(e),
            }
        }
    }
}
