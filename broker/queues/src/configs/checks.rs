//! Checks a change to a queue or group against the cluster's metadata before it is stored.

use std::{ops::Bound, sync::Arc};

use tidemill_broker_base::{
    access::RequestContext,
    error::RequestError,
    routing::{Scoped, with_retry_deadline},
};
use tidemill_queue::{Length, Options, Overflow, keys};
use tidemill_types::{
    ErrorCode, GroupConfig, GroupMode, GroupName, GroupRecord, OFFSETS_TOPIC, exchange::Destination,
    gate::Permit,
};

use super::GroupConfigs;
use crate::{
    calls::requests::{GroupUsage, Measure, ReadShare},
    catalog::{
        definition::{self, Definition, is_queue, topic_names},
        grants::authorize_config,
    },
};

/// The error for a queue that would use the compacted `topic` without asking for that.
pub(crate) fn compacted(field: &str, topic: &str) -> RequestError {
    let why = format!("topic {topic} is compacted, which deletes waiting messages that share a key");
    let allowed = format!(
        "a topic that is not compacted, or {}=true (--allow-compacted, or delivery.allowCompacted in a manifest)",
        keys::ALLOW_COMPACTED
    );
    RequestError::invalid_because(field, &why, &allowed)
}

impl GroupConfigs {
    /// Refuses to delete a queue as a consumer group if that would leave its own topic behind.
    pub(super) fn check_group_deletion(&self, record: GroupRecord) -> Result<(), RequestError> {
        let name = record.name.clone();
        if is_queue(&record) && self.catalog.has_own_topic(&Definition::of(&self.catalog, Arc::new(record))) {
            let why =
                format!("group {name} is a queue with its own topic: use `tidemill queue delete {name}`");
            return Err(RequestError::new(ErrorCode::Unsupported, why));
        }
        Ok(())
    }

    /// Validates a group's configuration before it is stored.
    pub(super) async fn check_group_config(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        config: &GroupConfig,
    ) -> Result<(), RequestError> {
        let options = definition::validate(name, config)?;
        // A queue that was just created must be seen, or a consumer group's configuration would replace it.
        self.metadata.refresh_metadata(ctx).await?;
        let old = self.metadata.mirror().table().group(name).cloned();
        authorize_config(ctx, name, old.as_ref().map(|group| &group.config), config)?;
        self.catalog.authorize_deleting_topics(ctx, name, old.as_deref(), config)?;
        let queue =
            old.clone().filter(|group| is_queue(group)).map(|group| Definition::of(&self.catalog, group));
        let old = old.map(|group| group.config.mode);
        if old.is_some_and(|mode| mode != config.mode)
            && self
                .groups
                .group_config(ctx, name)
                .await?
                .is_some_and(|group| group.config.mode != config.mode)
        {
            let why = format!("group {name} exists with another mode");
            return Err(RequestError::invalid_because("mode", &why, "its current mode"));
        }
        if config.mode == GroupMode::Stream {
            return Ok(());
        }
        self.check_compaction(name, queue.as_ref().map(|queue| &*queue.options), config)?;
        match queue {
            Some(queue) => Box::pin(self.check_removed_topics(ctx, &queue, &options)).await,
            None => Ok(()),
        }
    }

    /// Refuses the compacted topics that a queue would begin to use without asking for that. It may keep those that it has.
    pub(crate) fn check_compaction(
        &self,
        name: &GroupName,
        old: Option<&Options>,
        config: &GroupConfig,
    ) -> Result<(), RequestError> {
        let new = Options::stored(&config.settings);
        let kept = old.filter(|old| !old.allow_compacted);
        for topic in topic_names(name, &new) {
            let is_kept = kept.is_some_and(|old| topic_names(name, old).any(|known| known == topic));
            if !new.allow_compacted && !is_kept && self.is_compacted(topic) {
                return Err(compacted(keys::TOPICS, topic));
            }
        }
        self.check_dead_letter_compaction(old, config)
    }

    /// The part of [`Self::check_compaction`] that also applies to share groups, which may subscribe to any topic.
    pub(crate) fn check_dead_letter_compaction(
        &self,
        old: Option<&Options>,
        config: &GroupConfig,
    ) -> Result<(), RequestError> {
        let new = Options::stored(&config.settings);
        let is_kept =
            old.is_some_and(|old| !old.allow_compacted && old.dead_letter_topic == new.dead_letter_topic);
        match &new.dead_letter_topic {
            Some(dead) if !new.allow_compacted && !is_kept && self.is_compacted(dead.as_str()) => {
                Err(compacted(keys::DEAD_LETTER_TOPIC, dead.as_str()))
            }
            _ => Ok(()),
        }
    }

    fn is_compacted(&self, topic: &str) -> bool {
        self.metadata.any_topic(topic).is_ok_and(|topic| topic.compacted)
    }

    /// Refuses to take a topic from a queue that has messages in it. The same holds for sending a FIFO queue's later
    /// messages to another topic, where they would not wait for the earlier ones.
    async fn check_removed_topics(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
        new: &Options,
    ) -> Result<(), RequestError> {
        let name = queue.name();
        let is_listed = |topic: &str| topic_names(name, new).any(|kept| kept == topic);
        let first = topic_names(name, &queue.options).next();
        let reorders = queue.is_fifo() && first != topic_names(name, new).next();
        let mut affected = queue.topics.clone();
        affected.retain(|topic| !is_listed(&topic.name) || (reorders && first == Some(&*topic.name)));
        if affected.is_empty() {
            return Ok(());
        }
        self.wait_until_read(ctx, queue).await?;
        let progress = self.calls.call_queue(ctx, name, ReadShare).await?;
        for topic in affected {
            if progress.iter().any(|at| at.partition.topic == topic.id && at.lag != Some(0)) {
                let why = format!("queue {name} still has messages in topic {}", topic.name);
                let allowed = if is_listed(&topic.name) {
                    "a list that begins with this topic until its messages are settled or purged, because later sends would overtake them"
                } else {
                    "a list that keeps this topic until its messages are settled or purged"
                };
                return Err(RequestError::invalid_because(keys::TOPICS, &why, allowed));
            }
        }
        Ok(())
    }

    /// Refuses to give a bound queue another first topic. Its bindings write there, and were authorized for the old one.
    pub(super) fn check_bound_topic(&self, queue: &Definition, new: &Options) -> Result<(), RequestError> {
        let name = queue.name();
        if topic_names(name, &queue.options).next() == topic_names(name, new).next() {
            return Ok(());
        }
        let (destination, table) = (Destination::Queue(name.clone()), self.metadata.mirror().table());
        let mut exchanges = table.routing().exchanges(Bound::Unbounded);
        if !exchanges.any(|exchange| exchange.bindings(Some(&destination), None).next().is_some()) {
            return Ok(());
        }
        let why = format!("queue {name} has bindings, which write to its first topic");
        let allowed = "a list that begins with the same topic, until the bindings are removed";
        Err(RequestError::invalid_because(keys::TOPICS, &why, allowed))
    }

    pub(crate) fn check_topic(&self, field: &str, topic: &str) -> Result<(), RequestError> {
        self.metadata.topic(topic).map(drop).map_err(|e| e.with_field(field, "an existing topic"))
    }

    pub(crate) fn check_dead_letter_topic(&self, options: &Options) -> Result<(), RequestError> {
        options
            .dead_letter_topic
            .iter()
            .try_for_each(|dead| self.check_topic(keys::DEAD_LETTER_TOPIC, dead.as_str()))
    }

    /// Whether a resource claims the group with this name, and whether it has members or committed offsets.
    pub(crate) async fn name_usage(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<(bool, bool), RequestError> {
        if self.metadata.topic(OFFSETS_TOPIC).is_err() {
            return Ok((false, false));
        }
        self.calls.call_responsible(&with_retry_deadline(ctx), || Scoped((), GroupUsage(name.clone()))).await
    }

    /// Refuses a change of the limits that would drop messages which were sent before it.
    pub(super) async fn check_new_limits(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
        new: &Options,
        _: Permit,
    ) -> Result<(), RequestError> {
        let kept = |options: &Options| match options.on_overflow() {
            Some(Overflow::DropHead) if !options.dead_letters_overflow() => options.length_limit(),
            _ => Length::UNLIMITED,
        };
        if kept(&queue.options).fits(kept(new)) {
            return Ok(());
        }
        let length = self.calls.call_queue(ctx, queue.name(), Measure).await?.length;
        if length.fits(kept(new)) {
            return Ok(());
        }
        let why = format!(
            "the new length limit would drop some of the {} messages in queue {}",
            length.messages,
            queue.name()
        );
        let allowed = "a limit that they fit, a dead-letter topic or exchange, or queue.overflow=reject-publish; or purge the queue first";
        Err(RequestError::invalid_because("settings", &why, allowed))
    }
}
