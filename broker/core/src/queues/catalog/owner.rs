//! The owner of a queue's dead-lettering. The broker moves dead letters as itself, so it checks that the user who set that up
//! still could. Workers need no owner, because each of their requests is authorized.

use tidemill_queue::{Options, keys};
use tidemill_routing::{OWNERS_LEVEL, Owner};
use tidemill_types::{GroupConfig, GroupMode, GroupName, Settings};

use super::{
    Catalog,
    definition::{Definition, topic_names},
    grants::default_exchange_queues,
    reach::is_same_route,
};
use crate::{
    access::{Access, Need, Permission, RequestContext, Resource, Stop, permits},
    api::{OwnerInfo, ShareConfig},
    config::AuthMode,
    error::RequestError,
    names::without_secret,
};

/// Calls `check` with the grants that it takes to set up the dead-lettering of a queue. They mirror `authorize_config`.
fn with_needs<T>(
    name: &GroupName,
    settings: &Settings,
    options: &Options,
    check: impl FnOnce(&[Need<'_>]) -> T,
) -> T {
    use Permission::{Configure, Manage, Read};
    let on_topics: &'static [Permission] = if options.topics.is_empty() { &[Read, Manage] } else { &[Read] };
    let on_group: &'static [Permission] = if settings.get(keys::SUBSCRIBED).is_some() {
        &[Manage, Configure, Read]
    } else {
        &[Manage, Configure]
    };
    let queues =
        (options.dead_letter_exchange.as_deref() == Some("")).then(|| default_exchange_queues(options));
    let topic =
        queues.as_deref().or(options.dead_letter_topic.as_ref().map(tidemill_types::TopicName::as_str));
    let exchange = options.dead_letter_exchange.as_deref().filter(|name| !name.is_empty());
    let mut needs: Vec<_> =
        topic_names(name, options).map(|topic| Need(on_topics, Resource::Topic(topic))).collect();
    needs.extend(topic.map(|topic| Need::write_or_manage(Resource::Topic(topic))));
    needs.extend(exchange.map(|exchange| Need::write(Resource::Exchange(exchange))));
    needs.push(Need(on_group, Resource::Group(name.as_str())));
    check(&needs)
}

/// Whether the dead letters have the same sources and destination after a change.
fn keeps_owner(old: &Options, new: &Options) -> bool {
    is_same_route(old, new) && old.dead_letter_topic == new.dead_letter_topic
}

impl Definition {
    fn owner(&self) -> Option<&str> {
        self.record.config.settings.get(keys::OWNER)
    }

    fn stopped(&self, stop: &Stop) -> RequestError {
        stop.error(format_args!("the dead-lettering of queue {}", without_secret(self.name().as_str())))
    }
}

impl Catalog {
    /// The owner of what the caller sets up now. `None` if owners are not stored.
    pub(crate) async fn new_owner(&self, ctx: &RequestContext) -> Result<Option<String>, RequestError> {
        let Some(owner) = self.access.owner_for(ctx) else { return Ok(None) };
        Ok((self.metadata.feature_level(ctx).await? >= OWNERS_LEVEL).then_some(owner))
    }

    /// Makes the caller the owner in `config`, unless the dead letters have the same sources and destination as with `old`.
    pub(in crate::queues) async fn mark_owner(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        old: Option<&Options>,
        config: &mut GroupConfig,
    ) -> Result<(), RequestError> {
        let new = Options::stored(&config.settings);
        if !new.has_dead_letters() {
            config.settings.set(keys::OWNER, None);
            return Ok(());
        }
        let is_kept = match old {
            Some(old) => keeps_owner(old, &new),
            // A share group can have an owner before it becomes a queue.
            None => config.settings.get(keys::OWNER).is_some(),
        };
        // A member adds topics to a share group without a grant on its dead-letter topic. The owner must then read those too.
        if !is_kept
            && with_needs(name, &config.settings, &new, |needs| ctx.meets(needs))
            && let Some(owner) = self.new_owner(ctx).await?
        {
            config.settings.set(keys::OWNER, Some(owner));
        }
        Ok(())
    }

    /// Sets the owner in a `config` that replaces `old`, if one of them is that of a share group without topics. Whoever chose the
    /// destination of its dead letters owns their route, not the member who subscribes first.
    pub(in crate::queues) async fn mark_share_owner(
        &self,
        ctx: &RequestContext,
        old: &GroupConfig,
        config: &mut GroupConfig,
    ) -> Result<(), RequestError> {
        if old.mode != GroupMode::Stream && config.mode != GroupMode::Stream {
            return Ok(());
        }
        let options = |config: &GroupConfig| Options {
            topics: Vec::new(),
            ..Options::stored(&ShareConfig::of(config).settings)
        };
        let (before, after) = (options(old), options(config));
        let owner = if !after.has_dead_letters() {
            None
        } else if keeps_owner(&before, &after) {
            old.settings.get(keys::OWNER).map(str::to_owned)
        } else {
            self.new_owner(ctx).await?
        };
        config.settings.set(keys::OWNER, owner);
        Ok(())
    }

    /// The settings with which the caller owns the dead-lettering of a stored queue. `None` if it cannot, or does already.
    pub(in crate::queues) async fn settings_to_take_over(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
    ) -> Result<Option<Settings>, RequestError> {
        let is_allowed = || {
            with_needs(queue.name(), &queue.record.config.settings, &queue.options, |needs| ctx.meets(needs))
        };
        let is_of_policy = tidemill_queue::policy::has_policy_route(&queue.record.config.settings);
        if !queue.options.has_dead_letters() || queue.is_temporary() || is_of_policy || !is_allowed() {
            return Ok(None);
        }
        let is_other =
            |new: &String| queue.owner().is_none_or(|old| !Owner::parse(old).is_same_user(Owner::parse(new)));
        let Some(owner) = self.new_owner(ctx).await?.filter(is_other) else { return Ok(None) };
        let mut config = queue.record.config.clone();
        config.settings.set(keys::OWNER, Some(owner));
        self.mark_reach(ctx, None, &mut config);
        Ok(Some(config.settings))
    }

    fn check_queue_owner(&self, queue: &Definition) -> Result<(), Stop> {
        let Some(owner) = queue.owner() else { return Ok(()) };
        let settings = &queue.record.config.settings;
        with_needs(queue.name(), settings, &queue.options, |needs| {
            self.access.check_owner(Some(owner), needs)
        })
    }

    /// Whether a repeated declaration takes the queue over. Clients declare often, so they do not take it from each other.
    pub(in crate::queues) fn needs_new_owner(&self, queue: &Definition) -> bool {
        self.is_vacant(queue.owner(), &self.check_queue_owner(queue))
    }

    /// Whether an object lacks a working owner, given the result of checking it. It does not ask the quorum.
    pub(crate) fn is_vacant(&self, owner: Option<&str>, checked: &Result<(), Stop>) -> bool {
        let is_stopped = checked.as_ref().is_err_and(|stop| *stop != Stop::Unknown);
        is_stopped || (Access::is_unowned(owner) && self.metadata.known_level() >= OWNERS_LEVEL)
    }

    /// Fails while the queue's owner could not set up its dead-lettering.
    pub(in crate::queues) fn check_dead_letter_owner(&self, queue: &Definition) -> Result<(), RequestError> {
        self.check_queue_owner(queue).map_err(|stop| queue.stopped(&stop))
    }

    /// Fails while the queue's owner may not write to `topic`.
    pub(super) fn check_dead_letter_topic_owner(
        &self,
        queue: &Definition,
        topic: &str,
    ) -> Result<(), RequestError> {
        let needs = [Need::write_or_manage(Resource::Topic(topic))];
        self.access.check_owner(queue.owner(), &needs).map_err(|stop| queue.stopped(&stop))
    }

    /// The error of each stored queue whose dead-lettering is stopped.
    pub(crate) fn stopped_queues(&self) -> Vec<RequestError> {
        let owned =
            self.queue_records().into_iter().filter(|queue| queue.config.settings.get(keys::OWNER).is_some());
        owned.filter_map(|record| self.check_dead_letter_owner(&Definition::of(self, record)).err()).collect()
    }

    pub(super) fn describe_queue_owner(&self, ctx: &RequestContext, queue: &Definition) -> Option<OwnerInfo> {
        let has_dead_letters = queue.options.has_dead_letters();
        has_dead_letters.then(|| self.describe_owner(ctx, queue.owner(), self.check_queue_owner(queue)))?
    }

    /// What the caller may know about an object's owner, given the result of checking it.
    pub(crate) fn describe_owner(
        &self,
        ctx: &RequestContext,
        owner: Option<&str>,
        checked: Result<(), Stop>,
    ) -> Option<OwnerInfo> {
        if self.access.mode() == AuthMode::Off {
            return None;
        }
        let Some(owner) = owner.filter(|_| !Access::is_unowned(owner)) else {
            return Some(OwnerInfo { unowned: true, ..OwnerInfo::default() });
        };
        let sees_user = ctx.is_owner(owner) || permits(ctx, Permission::Describe, Resource::Cluster);
        let why = |stop: Stop| match sees_user {
            true => stop.to_string(),
            false => "its owner lacks a grant or was deleted".to_owned(),
        };
        Some(OwnerInfo {
            user: sees_user.then(|| Owner::parse(owner).user.to_owned()),
            unowned: false,
            stopped: checked.err().filter(|stop| *stop != Stop::Unknown).map(why),
        })
    }
}
