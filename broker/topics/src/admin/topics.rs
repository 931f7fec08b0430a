//! Alters and deletes topics.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, permits},
    api::TopicInfo,
    error::RequestError,
    limits::MAX_PARTITIONS,
    metadata::{
        gate::{self, OnHold},
        live_owner,
    },
    names::user_topic_name,
    topic_config,
};
use tidemill_partition_log::LogState;
use tidemill_types::{
    ErrorCode, PartitionId, TopicConfig, TopicId, TopicName, TopicRecord,
    gate::Permit,
    meta::Reply,
    protection::{Protector, TOPIC_KEY},
    topic_schema,
};

use super::Admin;

/// How long a response waits for its change to take effect on this broker.
pub(super) const EFFECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Attempts to alter a topic that others change at the same time.
const ALTER_ATTEMPTS: u32 = 5;

/// The partition count that a change asks for.
#[derive(Clone, Copy)]
pub struct NewCount {
    partitions: Option<u32>,
    /// Whether a topic may be compacted although its keys move or have moved.
    allows_compacted: bool,
}

impl Admin {
    /// Adds partitions to a topic, and sets the configuration keys in `changes`. An empty value resets a key. It ends the hold of a
    /// restore only if it names every setting that deletes records.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, an invalid partition count or configuration, or one that endangers the messages of a queue. A
    /// compacted topic that has records cannot grow.
    pub fn alter_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        partitions: Option<u32>,
        changes: &'a HashMap<String, String>,
    ) -> BoxFuture<'a, Result<TopicInfo, RequestError>> {
        let count = NewCount { partitions, allows_compacted: false };
        self.change_topic(ctx, name, Some(count), changes, OnHold::ReleaseIfConfirmed)
    }

    /// [`Self::alter_topic`] for Kafka's API, which also lets a compacted topic with records grow.
    ///
    /// # Errors
    /// The others of [`Self::alter_topic`].
    pub fn alter_as_in_kafka<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        partitions: Option<u32>,
        changes: &'a HashMap<String, String>,
    ) -> BoxFuture<'a, Result<TopicInfo, RequestError>> {
        let count = NewCount { partitions, allows_compacted: true };
        self.change_topic(ctx, name, Some(count), changes, OnHold::ReleaseIfConfirmed)
    }

    /// [`Self::alter_topic`], where `on_hold` says whether it may end a hold.
    pub fn change_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        new_count: Option<NewCount>,
        changes: &'a HashMap<String, String>,
        on_hold: OnHold,
    ) -> BoxFuture<'a, Result<TopicInfo, RequestError>> {
        Box::pin(async move {
            let partitions = new_count.and_then(|count| count.partitions);
            let permission = match partitions {
                None => Permission::Configure,
                Some(_) => Permission::Alter,
            };
            self.metadata.admit_admin(ctx, permission, Resource::Topic(name)).await?;
            if !changes.is_empty() && !permits(ctx, Permission::Configure, Resource::Topic(name)) {
                authorize(ctx, Permission::Configure, Resource::Topic(name))?;
            }
            self.admit_config(ctx, name, changes)?;
            let action = format!("alter topic {name}");
            let mut attempts = 0;
            loop {
                attempts += 1;
                let old = self.existing_user_topic(ctx, name).await?;
                if let Some(n) = partitions.filter(|n| !(old.partitions..=MAX_PARTITIONS).contains(n)) {
                    let allowed = format!(
                        "{} to {MAX_PARTITIONS}, because partitions cannot be removed",
                        old.partitions
                    );
                    return Err(RequestError::invalid("partitions", n, &allowed));
                }
                if old.config.is_protected() && changes.get(TOPIC_KEY).is_some_and(String::is_empty) {
                    return Err(gate::reset_refused(&action, &Protector::Topic(old.name)));
                }
                let mut config = topic_config::apply(old.config.clone(), changes, self.node.config())?;
                let named: Vec<&str> = changes.keys().map(String::as_str).collect();
                if on_hold == OnHold::ReleaseIfConfirmed
                    && tidemill_topic_config::confirms(&old.config, &config, &named)
                {
                    config.settings.release_hold();
                }
                let count = partitions.unwrap_or(old.partitions);
                if count > old.partitions {
                    self.metadata
                        .check_memory_for_partitions("partitions", (count - old.partitions).into())?;
                }
                let permit = self.permit_change(ctx, &old, &config).await?;
                self.check_queues(ctx, &old.name, Some(&old), (count, &config)).await?;
                if new_count.is_some_and(|count| !count.allows_compacted) {
                    self.check_compacted_growth(ctx, &old, (count, &config)).await?;
                }
                // The version guards the keys that the request does not name.
                let config = (!changes.is_empty()).then_some(config);
                let command = permit.alter_topic(&old, partitions, config);
                match self.metadata.propose(ctx, &action, command).await {
                    Ok(Reply::Topic(topic)) => return Ok(self.when_served(ctx, &topic).await),
                    Ok(_) => return Err(RequestError::unexpected_response(&action)),
                    Err(e) if e.code() == ErrorCode::Conflict && attempts < ALTER_ATTEMPTS => {}
                    Err(e) => return Err(e),
                }
            }
        })
    }

    /// Asks the gate whether the topic `old` may get `config`. The permit holds only for this version of the topic, so the change
    /// must name that.
    ///
    /// # Errors
    /// `WRONG_STATE` with `DELETION_PROTECTED`, or the quorum is unavailable.
    pub fn permit_change<'a>(
        &'a self,
        ctx: &'a RequestContext,
        old: &'a TopicRecord,
        config: &'a TopicConfig,
    ) -> BoxFuture<'a, Result<Permit, RequestError>> {
        Box::pin(async move {
            let mut deletions = tidemill_topic_config::deletions(&old.config, config, self.topic_defaults());
            if !deletions.is_empty() || old.config.retention_ms != config.retention_ms {
                self.metadata.refresh_metadata(ctx).await?;
            }
            if self.metadata.waits_for_queues(&self.metadata.mirror().table(), old) {
                tidemill_topic_config::add_waiting_messages(&mut deletions, config);
            }
            let guard = self.metadata.topic_guard(Some(ctx), old, config);
            gate::permit_change(&format!("change topic {}", old.name), &guard, &deletions)
        })
    }

    /// Deletes a topic and its data permanently. Fronts call `QueueAdmin::delete_topic`, which first lets queues count it.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, or the topic is internal, claimed, protected or a queue's own.
    pub fn delete_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Delete, Resource::Topic(name)).await?;
            let topic = self.existing_user_topic(ctx, name).await?;
            self.metadata.refresh_metadata(ctx).await?;
            let permit = self.metadata.permit_topic_deletion(ctx, name)?;
            self.check_not_own_topic(ctx, name, false)?;
            self.remove_topic(ctx, name, topic.id, permit).await
        })
    }

    /// Deletes a topic that the caller has authorized and checked.
    async fn remove_topic(
        &self,
        ctx: &RequestContext,
        name: &str,
        id: TopicId,
        permit: Permit,
    ) -> Result<(), RequestError> {
        let action = format!("delete topic {name}");
        self.metadata.propose(ctx, &action, permit.delete_topic(id)).await?;
        // The client's next request to this broker should not see the topic.
        let is_gone = || self.metadata.topic_id_of(name) != Some(id);
        self.metadata.wait_until(ctx.deadline.at_most(EFFECT_TIMEOUT), is_gone).await;
        Ok(())
    }

    /// Validates the definition of a user topic.
    ///
    /// # Errors
    /// An invalid name, partition count or configuration.
    pub fn validate_topic(
        &self,
        name: &str,
        partitions: u32,
        config: &HashMap<String, String>,
    ) -> Result<(TopicName, TopicConfig), RequestError> {
        let name = user_topic_name("name", name)?;
        if !(1..=MAX_PARTITIONS).contains(&partitions) {
            return Err(RequestError::invalid("partitions", partitions, &format!("1 to {MAX_PARTITIONS}")));
        }
        Ok((name, topic_config::apply(TopicConfig::default(), config, self.node.config())?))
    }

    /// Fails if `config` sets a subject that the caller may not use.
    pub fn admit_config(
        &self,
        ctx: &RequestContext,
        topic: &str,
        config: &HashMap<String, String>,
    ) -> Result<(), RequestError> {
        if config.iter().any(|(key, value)| key.starts_with(topic_schema::PREFIX) && !value.is_empty()) {
            tidemill_broker_base::schemas::authorize_subjects(ctx, &self.metadata, topic, config)?;
        }
        Ok(())
    }

    async fn existing_user_topic(
        &self,
        ctx: &RequestContext,
        name: &str,
    ) -> Result<TopicRecord, RequestError> {
        self.metadata
            .current_topic(ctx, &user_topic_name("topic", name)?)
            .await?
            .ok_or_else(|| RequestError::unknown_topic(name))
    }

    /// Describes a topic once all its partitions have owners and this broker's are open, so that a write right afterwards
    /// succeeds. If that takes too long, the description shows the partitions without an owner.
    pub async fn when_served(&self, ctx: &RequestContext, topic: &TopicRecord) -> TopicInfo {
        // Every change of the metadata repeats the check, so it continues where the last one stopped.
        let checked = AtomicU32::new(0);
        let served = || {
            let table = self.metadata.mirror().table();
            let open = |id| self.ownership.owned().log(id).is_some_and(|l| l.state() != LogState::Recovering);
            (checked.load(Ordering::Relaxed)..topic.partitions).all(|index| {
                checked.store(index, Ordering::Relaxed);
                let id = PartitionId { topic: topic.id, index };
                let owner = table.partition(id).and_then(|p| live_owner(p, &table));
                owner.is_some_and(|owner| owner.id != self.node.member() || open(id))
            })
        };
        if !self.ownership.wait_for_partitions(ctx.deadline.at_most(EFFECT_TIMEOUT), served).await {
            tracing::warn!(topic = %topic.name, partitions = topic.partitions, "some partitions have no owner yet");
        }
        let table = self.metadata.mirror().table();
        let newest =
            table.topic(topic.id).filter(|t| t.version >= topic.version).map_or(topic, AsRef::as_ref);
        self.topic_info(ctx, newest, &table)
    }
}
