//! Creates a stored queue, with its topic and its dead-letter queue.

use std::collections::HashMap;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Declaration, Permission, RequestContext, Resource, Steps, authorize, authorize_or_manage},
    api::{Existing, QueueInfo, QueueSpec},
    error::{RequestError, quoted},
    metadata::gate::OnHold,
    names::group_name,
    tenants::Addition,
};
use tidemill_queue::{keys, visible_settings};
use tidemill_types::{
    ErrorCode, GroupConfig, GroupMode, GroupName, Version,
    meta::{QueueChange, Rejection},
};

use super::{
    QueueAdmin,
    existing::check_accepted,
    restored::{declared_over, with_protection},
};
use crate::{
    catalog::{
        definition::{self, Definition, is_queue},
        grants::authorize_config,
        own_topic::topic_config,
    },
    configs::checks::compacted,
};

pub(super) fn exists(name: &GroupName, what: &str) -> RequestError {
    RequestError::new(
        ErrorCode::QueueExists,
        format!("cannot create queue {}: {what}", quoted(name.as_str())),
    )
}

impl QueueAdmin {
    /// Creates a queue, and its topic unless the settings name existing ones. If a topic with the queue's name exists, the
    /// queue reads that. Repeating the request completes one that failed halfway. A queue that a restore holds takes the settings of
    /// the request, and stays held. It needs the grants of a [`Declaration`].
    ///
    /// # Errors
    /// `QUEUE_EXISTS`, `UNKNOWN_TOPIC`, an invalid name or setting, or a compacted topic.
    pub fn create_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        spec: QueueSpec,
    ) -> BoxFuture<'a, Result<QueueInfo, RequestError>> {
        Box::pin(async move {
            let steps = Steps {
                change: self.create_stored(ctx, spec.clone()),
                // Another request may just have created it.
                confirm: Box::pin(async {
                    Ok(self.accepted_queue(ctx, &spec).await?.map(|queue| (queue, true)))
                }),
            };
            let (queue, needs_owner) = Declaration::queue(ctx, &spec.name).run(steps).await?;
            // The caller may write to the topic next, with a request that it does not retry.
            let topic = queue
                .topics
                .first()
                .and_then(|topic| self.metadata.mirror().table().topic(topic.id).cloned());
            if let Some(topic) = topic.filter(|_| needs_owner) {
                Box::pin(self.admin.when_served(ctx, &topic)).await;
            }
            self.sends.fix_start(ctx, &queue).await?;
            Ok(queue.info_for(ctx, &self.catalog))
        })
    }

    /// Stores what [`Self::create_queue`] creates. Returns the queue, and whether its topic may still have no owner.
    pub(super) fn create_stored<'a>(
        &'a self,
        ctx: &'a RequestContext,
        spec: QueueSpec,
    ) -> BoxFuture<'a, Result<(Definition, bool), RequestError>> {
        Box::pin(async move {
            self.admit_queue_admin(ctx, &spec.name).await?;
            let name = group_name(&spec.name)?;
            let mode = if spec.fifo { GroupMode::FifoQueue } else { GroupMode::Queue };
            let (settings, start_at) = (spec.settings.clone(), spec.start_at);
            let config = GroupConfig { mode, settings, start_at, ..GroupConfig::default() };
            let options = definition::validate(&name, &config)?;
            authorize_config(ctx, &name, None, &config)?;
            let (partitions, topic_config) = (spec.partitions.max(1), topic_config(&spec.topic_config));
            if options.topics.is_empty() {
                authorize_or_manage(ctx, Permission::Manage, Resource::Topic(&spec.name))?;
                let (_, own) = self.admin.validate_topic(&spec.name, partitions, &topic_config)?;
                let is_new = self.metadata.topic_id_of(&spec.name).is_none();
                if is_new && own.cleanup.policy.compacts() && !options.allow_compacted {
                    return Err(compacted("topic_config", &spec.name));
                }
            } else if spec.partitions > 0 || !spec.topic_config.is_empty() {
                let (why, allowed) =
                    ("the queue reads existing topics", "no partitions and no topic configuration");
                return Err(RequestError::invalid_because(keys::TOPICS, why, allowed));
            }
            // The quorum itself checks that the names are free, so this case needs no current metadata.
            let (has_own_topic, own_topic) = (options.topics.is_empty(), (partitions, &topic_config));
            let is_plain = has_own_topic && options.dead_letter_topic.is_none();
            if is_plain && self.create_with_topic(ctx, &name, &config, own_topic).await? {
                return Ok((self.catalog.stored_definition(&name)?, true));
            }
            self.metadata.refresh_metadata(ctx).await?;
            if self.catalog.stream(&name).is_ok() {
                return Err(exists(&name, "a stream has this name"));
            }
            if self.catalog.host_session(&name).is_some() {
                return Err(exists(&name, "a temporary queue has this name"));
            }
            let old = self.metadata.mirror().table().group(&name).cloned();
            let may_exist = spec.if_not_exists || spec.existing.is_some();
            let same_mode = old.as_deref().map(|old| &old.config).filter(|old| old.mode == mode);
            if has_own_topic && same_mode.is_some_and(|old| old.settings.get(keys::TOPICS).is_none()) {
                self.reclaim_topic(ctx, &spec.name, &spec.topic_config).await?;
            }
            // A request that accepts any settings says nothing about the current ones.
            let held = same_mode.filter(|old| old.is_held() && spec.existing != Some(Existing::Keep));
            match &old {
                Some(old) if !is_queue(old) => return Err(exists(&name, "a consumer group has this name")),
                Some(_) if held.is_some() => {}
                Some(old)
                    if old.config.mode != mode
                        || visible_settings(&old.config.settings) != config.settings =>
                {
                    check_accepted(&name, &old.config, &spec)?;
                    return Ok((self.catalog.stored_definition(&name)?, false));
                }
                Some(_) if !may_exist => return Err(exists(&name, "it exists")),
                Some(_) => {}
                None if self.configs.name_usage(ctx, &name).await? != (false, false) => {
                    return Err(exists(&name, "a consumer group has this name"));
                }
                None => {}
            }
            self.catalog.authorize_deleting_topics(ctx, &name, old.as_deref(), &config)?;
            options
                .topics
                .iter()
                .try_for_each(|topic| self.configs.check_topic(keys::TOPICS, topic.as_str()))?;
            // A deleted topic that can still be restored keeps its name.
            if options.topics.is_empty() && self.metadata.any_topic(&spec.name).is_ok() {
                self.configs.check_topic("name", &spec.name)?;
            }
            self.configs.check_compaction(&name, old.is_some().then_some(&options), &config)?;
            let new_dead_letters = options.dead_letter_topic.as_ref().filter(|dead| {
                let is_lost = || {
                    self.is_lost_queue_topic(dead.as_str(), &spec.topic_config)
                        && self.catalog.queues_of_topic(dead.as_str()).is_empty()
                };
                spec.create_dead_letter_queue
                    && (self.metadata.any_topic(dead.as_str()).is_err() || is_lost())
            });
            // Several commands follow. A tenant's limit must not refuse one of them after the first.
            let is_new_topic = has_own_topic && self.metadata.any_topic(&spec.name).is_err();
            let new_partitions = if is_new_topic { partitions } else { 0 };
            let mut additions =
                vec![Addition { name: &spec.name, partitions: new_partitions, is_queue: old.is_none() }];
            if let Some(dead) = new_dead_letters {
                let partitions = self.metadata.any_topic(dead.as_str()).is_err().into();
                additions.push(Addition { name: dead.as_str(), partitions, is_queue: true });
            }
            self.writes.tenants().check_room(ctx, &format!("create queue {name}"), &additions).await?;
            if let Some(dead) = new_dead_letters {
                let (name, topic_config) = (dead.to_string(), spec.topic_config.clone());
                let allowed = options.allow_compacted.then_some((keys::ALLOW_COMPACTED, "true"));
                let dead = QueueSpec {
                    name,
                    settings: allowed.into_iter().collect(),
                    fifo: spec.fifo,
                    topic_config,
                    if_not_exists: true,
                    ..QueueSpec::default()
                };
                self.create_queue(ctx, dead).await?;
            }
            self.configs.check_dead_letter_topic(&options)?;
            if has_own_topic && self.create_with_topic(ctx, &name, &config, own_topic).await? {
                return Ok((self.catalog.stored_definition(&name)?, true));
            }
            if options.topics.is_empty() {
                match self.admin.create_topic(ctx, &spec.name, partitions, &topic_config, false).await {
                    Err(e) if e.code() != ErrorCode::TopicExists => return Err(e),
                    _ => {}
                }
            }
            if let Some(held) = held {
                self.declare_held(ctx, &name, held, &spec).await?;
            }
            if old.is_none() {
                // A queue that is created before its topic is reclaimed inherits the topic's hold.
                match self
                    .configs
                    .replace_config(ctx, name.clone(), Some(Version(0)), Some(config.clone()))
                    .await
                {
                    Err(e) if e.code() != ErrorCode::Conflict => return Err(e),
                    // Another request was faster.
                    Err(e) => match self.groups.group_config(ctx, &name).await? {
                        Some(other) if may_exist && other.config == config => {}
                        Some(other) if may_exist && is_queue(&other) => {
                            check_accepted(&name, &other.config, &spec)?;
                        }
                        Some(_) => return Err(exists(&name, "it exists")),
                        None => return Err(e),
                    },
                    Ok(_) => {}
                }
                if has_own_topic {
                    self.reclaim_topic(ctx, &spec.name, &spec.topic_config).await?;
                }
            }
            self.metadata.refresh_metadata(ctx).await?;
            if old.is_some() {
                self.configs.take_over(ctx, &name).await?;
            }
            Ok((self.catalog.stored_definition(&name)?, false))
        })
    }

    /// Gives the held queue `name`, which has the configuration `old`, and its own topic what `spec` asks for.
    fn declare_held<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        old: &'a GroupConfig,
        spec: &'a QueueSpec,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let topic = self.catalog.unclaimed_topic(&spec.name).filter(|topic| topic.config.is_held());
            if let Some(topic) = topic.filter(|t| self.catalog.deletes_on_ack(t.id))
                && !spec.topic_config.is_empty()
            {
                let changes = with_protection(&topic.config, spec.topic_config.clone());
                self.admin.change_topic(ctx, &spec.name, None, &changes, OnHold::Keep).await?;
            }
            let is_partial = spec.existing.is_some();
            let settings =
                declared_over(&old.settings, &spec.settings, &|key| is_partial || keys::is_opaque(key));
            self.replace_held_settings(ctx, name, old, settings).await
        })
    }

    /// Creates a queue together with its topic, without waiting for an owner. The caller has authorized and validated
    /// `config`. Returns false without a change if that is not possible, for example because one of the two exists.
    fn create_with_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        config: &'a GroupConfig,
        (partitions, topic_config): (u32, &'a HashMap<String, String>),
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let (_, topic) = self.admin.validate_topic(name.as_str(), partitions, topic_config)?;
            let has_group = self.metadata.mirror().table().group(name).is_some();
            // Compaction must be checked against the other queues that list the topic.
            if has_group
                || self.metadata.topic_id_of(name.as_str()).is_some()
                || topic.cleanup.policy.compacts()
                || self.configs.name_usage(ctx, name).await? != (false, false)
            {
                return Ok(false);
            }
            authorize(ctx, Permission::Create, Resource::Topic(name.as_str()))?;
            self.metadata.check_memory_for_partitions("queues and partitions", partitions.into())?;
            self.admin.admit_config(ctx, name.as_str(), topic_config)?;
            let mut config = config.clone();
            self.configs.complete_config(ctx, name, None, &mut config).await?;
            let action = format!("create queue {name}");
            let change = QueueChange::Create { name: name.clone(), config, topic: Some((partitions, topic)) };
            match self.catalog.change_queue(ctx, &action, change).await? {
                Ok(()) => Ok(true),
                Err(Rejection::Exists { .. } | Rejection::Tombstoned { .. }) => Ok(false),
                Err(rejection) => Err(RequestError::rejected(&action, &rejection)),
            }
        })
    }
}
