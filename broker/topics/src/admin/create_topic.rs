//! Creates a topic, or compares the one that exists with the request.

use std::collections::HashMap;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Declaration, Permission, RequestContext, Resource, Steps, keep_protection},
    api::{Existing, TopicInfo},
    error::{RequestError, quoted},
    names::user_topic_name,
    topic_config,
};
use tidemill_types::{
    ErrorCode, TopicRecord,
    meta::{Command, Reply},
    protection::{RETENTION_FLOOR_KEY, TOPIC_KEY},
};

use super::Admin;

/// Which existing topic satisfies a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Accepts {
    Nothing,
    /// One with the same partitions and configuration.
    Identical,
    Changed(Existing),
}

#[derive(Clone, Copy)]
struct NewTopic<'a> {
    name: &'a str,
    partitions: u32,
    config: &'a HashMap<String, String>,
    accepts: Accepts,
}

impl NewTopic<'_> {
    /// Whether its result depends on the configuration of an existing topic.
    fn compares_config(self) -> bool {
        match self.accepts {
            Accepts::Nothing | Accepts::Changed(Existing::Keep) => false,
            Accepts::Changed(Existing::MatchNamed) => !self.config.is_empty(),
            Accepts::Identical => true,
        }
    }
}

impl Admin {
    /// Creates a topic and waits for its partitions to have owners. With `if_not_exists`, an identical topic counts as success.
    /// It needs the grants of a [`Declaration`].
    ///
    /// # Errors
    /// `TOPIC_EXISTS`, or an invalid name, partition count or configuration.
    pub fn create_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        partitions: u32,
        config: &'a HashMap<String, String>,
        if_not_exists: bool,
    ) -> BoxFuture<'a, Result<TopicInfo, RequestError>> {
        let accepts = if if_not_exists { Accepts::Identical } else { Accepts::Nothing };
        Box::pin(self.declare_topic(ctx, NewTopic { name, partitions, config, accepts }))
    }

    /// Creates a topic unless one exists that `existing` accepts, and waits for its partitions to have owners.
    ///
    /// # Errors
    /// As [`Self::create_topic`]. `TOPIC_EXISTS` names what differs.
    pub fn ensure_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        partitions: u32,
        config: &'a HashMap<String, String>,
        existing: Existing,
    ) -> BoxFuture<'a, Result<TopicInfo, RequestError>> {
        let accepts = Accepts::Changed(existing);
        Box::pin(self.declare_topic(ctx, NewTopic { name, partitions, config, accepts }))
    }

    /// Fails as [`Self::create_topic`] does for a caller who may not create the topic. A front calls it before it does work to
    /// build that request.
    ///
    /// # Errors
    /// `TOPIC_EXISTS` or `PERMISSION_DENIED`.
    pub fn admit_new_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let declaration = Declaration::topic(ctx, name);
            if declaration.may_change() {
                return Ok(());
            }
            let new = NewTopic { name, partitions: 1, config: &HashMap::new(), accepts: Accepts::Nothing };
            let steps = Steps {
                change: Box::pin(async move { declaration.authorize_change() }),
                confirm: Box::pin(async move { Ok(self.accepted_topic(ctx, new).await?.map(drop)) }),
            };
            declaration.run(steps).await
        })
    }

    async fn declare_topic(
        &self,
        ctx: &RequestContext,
        new: NewTopic<'_>,
    ) -> Result<TopicInfo, RequestError> {
        let confirm = async move {
            // The comparison would reveal a configuration that is hidden from the caller.
            if new.compares_config() && ctx.is_denied(Permission::Inspect, Resource::Topic(new.name)) {
                return Ok(None);
            }
            self.accepted_topic(ctx, new).await
        };
        let steps = Steps { change: Box::pin(self.store_topic(ctx, new)), confirm: Box::pin(confirm) };
        let topic = Declaration::topic(ctx, new.name).run(steps).await?;
        Ok(self.when_served(ctx, &topic).await)
    }

    async fn store_topic(
        &self,
        ctx: &RequestContext,
        new: NewTopic<'_>,
    ) -> Result<TopicRecord, RequestError> {
        let NewTopic { name, partitions, config, accepts } = new;
        self.metadata.admit_admin(ctx, Permission::Create, Resource::Topic(name)).await?;
        self.admit_config(ctx, name, config)?;
        let (name, config) = self.validate_topic(name, partitions, config)?;
        if self.metadata.topic_id_of(name.as_str()).is_none() {
            self.metadata.check_memory_for_partitions("topics and partitions", partitions.into())?;
            self.check_queues(ctx, &name, None, (partitions, &config)).await?;
        }
        if ctx.deadline.passed() {
            return Err(RequestError::deadline_not_written());
        }
        let action = format!("create topic {name}");
        match self.metadata.propose(ctx, &action, Command::CreateTopic { name, partitions, config }).await {
            Ok(Reply::Topic(topic)) => Ok(topic),
            Ok(_) => Err(RequestError::unexpected_response(&action)),
            // A deleted topic that can still be restored keeps its name.
            Err(e) if e.code() == ErrorCode::TopicExists && accepts != Accepts::Nothing => {
                self.accepted_topic(ctx, new).await?.ok_or(e)
            }
            Err(e) => Err(e),
        }
    }

    /// The topic as the quorum has it now. It fails with `TOPIC_EXISTS` unless that satisfies the request.
    async fn accepted_topic(
        &self,
        ctx: &RequestContext,
        new: NewTopic<'_>,
    ) -> Result<Option<TopicRecord>, RequestError> {
        let NewTopic { name, partitions, config: keys, accepts } = new;
        let Ok(valid) = user_topic_name("name", name) else { return Ok(None) };
        let Some(topic) = self.metadata.current_topic(ctx, &valid).await? else { return Ok(None) };
        let (_, config) = self.validate_topic(name, partitions, keys)?;
        let refusal = match accepts {
            Accepts::Nothing => Some("already exists".to_owned()),
            Accepts::Identical => {
                let mut config = topic_config::with_annotations_of(config, &topic.config);
                keep_protection(&mut config.settings, &topic.config.settings, TOPIC_KEY);
                let is_same = topic.partitions == partitions && topic.config.equals_ignoring_hold(&config);
                (!is_same).then(|| "exists with a different partition count or configuration".to_owned())
            }
            Accepts::Changed(Existing::MatchNamed) => self
                .named_difference(&topic, partitions, keys)
                .map(|difference| format!("exists with {difference}")),
            Accepts::Changed(Existing::Keep) => None,
        };
        match refusal {
            Some(why) => Err(RequestError::new(ErrorCode::TopicExists, format!("topic {name} {why}"))),
            None => Ok(Some(topic)),
        }
    }

    /// How `topic` falls short of a request for at least `partitions` and the keys in `named`.
    fn named_difference(
        &self,
        topic: &TopicRecord,
        partitions: u32,
        named: &HashMap<String, String>,
    ) -> Option<String> {
        if topic.partitions < partitions {
            return Some(format!("fewer than {partitions} partitions: it has {}", topic.partitions));
        }
        let with = |keys: &HashMap<String, String>| {
            let mut config = topic_config::apply(topic.config.clone(), keys, self.node.config()).ok()?;
            keep_protection(&mut config.settings, &topic.config.settings, TOPIC_KEY);
            config.settings.set(topic_config::WANTED_REPLICATION, None);
            config.settings.set(RETENTION_FLOOR_KEY, None);
            Some(config)
        };
        // This broker may allow fewer replicas than the topic has, so both sides pass through its limits.
        let has = |keys: &HashMap<String, String>| with(keys) == with(&HashMap::new());
        // Some keys are valid only together, so a single one is tried only to name it.
        if has(named) {
            return None;
        }
        let other = named.iter().filter(|&(key, value)| !has(&[(key.clone(), value.clone())].into())).min();
        Some(other.map_or_else(
            || "another configuration".to_owned(),
            |(key, value)| format!("another value of {} than {}", quoted(key), quoted(value)),
        ))
    }
}
