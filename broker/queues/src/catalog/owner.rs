//! The owner of a queue's dead-lettering. The broker moves dead letters as itself, so it checks that this gives the user who set
//! it up no access that the user has lost. Workers need no owner, because each of their requests is authorized.

use tidemill_broker_base::{
    access::{Need, Needs, Owners, RequestContext, Resource, Stop},
    api::{OwnerInfo, ShareConfig},
    error::RequestError,
};
use tidemill_meta_client::MetaTable;
use tidemill_queue::{Options, keys, policy::has_policy_route};
use tidemill_routing::{Basis, Owner, Terms, namespace_prefix, prefix_of};
use tidemill_types::{GroupConfig, GroupMode, GroupName, Settings};

use super::{Catalog, definition::Definition, flows::StoredFlows, reach::is_same_route, route::OwnedRoute};

/// Whether the dead letters have the same sources and destination after a change.
fn keeps_owner(old: &Options, new: &Options) -> bool {
    is_same_route(old, new) && old.dead_letter_topic == new.dead_letter_topic
}

fn is_share_group(settings: &Settings) -> bool {
    settings.get(keys::SUBSCRIBED).is_some()
}

impl Definition {
    fn route(&self) -> OwnedRoute<'_> {
        OwnedRoute::DeadLetters(self.name(), &self.record.config.settings, &self.options)
    }
}

impl Catalog {
    /// The caller as the owner of a queue's dead-lettering. The members of a share group choose its topics later, so those are
    /// always checked.
    fn dead_letter_owner(
        &self,
        ctx: &RequestContext,
        route: OwnedRoute<'_>,
        is_share_group: bool,
    ) -> Option<String> {
        let terms = self.route_terms(ctx, route);
        let source = if is_share_group { Basis::Manage } else { terms.source };
        self.new_owner(ctx).on(Terms { source, ..terms })
    }

    /// Makes the caller the owner in `config`, unless the dead letters have the same sources and destination as with `old`.
    pub(crate) fn mark_owner(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        old: Option<&Options>,
        config: &mut GroupConfig,
    ) {
        let new = Options::stored(&config.settings);
        if !new.has_dead_letters() {
            config.settings.set(keys::OWNER, None);
            return;
        }
        let is_kept = match old {
            Some(old) => keeps_owner(old, &new),
            // A share group can have an owner before it becomes a queue.
            None => config.settings.get(keys::OWNER).is_some(),
        };
        let route = OwnedRoute::DeadLetters(name, &config.settings, &new);
        // A member adds topics to a share group without a grant on its dead-letter topic. The owner stays then.
        if !is_kept
            && self.may_set_up(ctx, route)
            && let Some(owner) = self.dead_letter_owner(ctx, route, is_share_group(&config.settings))
        {
            config.settings.set(keys::OWNER, Some(owner));
        }
    }

    /// Sets the owner in a `config` that replaces `old`, if one of them is that of a share group without topics. Whoever chose the
    /// destination of its dead letters owns their route, not the member who subscribes first.
    pub(crate) fn mark_share_owner(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        old: &GroupConfig,
        config: &mut GroupConfig,
    ) {
        if old.mode != GroupMode::Stream && config.mode != GroupMode::Stream {
            return;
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
            self.dead_letter_owner(ctx, OwnedRoute::DeadLetters(name, &config.settings, &after), true)
        };
        config.settings.set(keys::OWNER, owner);
    }

    /// The settings with which the caller owns the dead-lettering of a stored queue. `None` if it cannot or does already, or if
    /// that works for another owner.
    pub(crate) fn settings_to_take_over(&self, ctx: &RequestContext, queue: &Definition) -> Option<Settings> {
        let route = queue.route();
        let settings = &queue.record.config.settings;
        let is_own_route =
            queue.options.has_dead_letters() && !queue.is_temporary() && !has_policy_route(settings);
        if !is_own_route || !self.may_set_up(ctx, route) {
            return None;
        }
        let is_other =
            |new: &String| route.owner().is_none_or(|old| !Owner::parse(old).is_same_user(Owner::parse(new)));
        let owner = self.dead_letter_owner(ctx, route, is_share_group(settings));
        let owner = owner.filter(|owner| is_other(owner) && self.is_vacant(route))?;
        let mut config = queue.record.config.clone();
        config.settings.set(keys::OWNER, Some(owner));
        self.mark_reach(ctx, None, &mut config);
        Some(config.settings)
    }

    fn check_queue_owner(&self, queue: &Definition) -> Result<(), Stop> {
        self.check_route(&self.metadata.mirror().table(), queue.route())
    }

    /// Whether a repeated declaration may take the queue's dead-lettering over.
    pub(crate) fn needs_new_owner(&self, queue: &Definition) -> bool {
        self.is_vacant(queue.route())
    }

    /// Fails while the queue's dead-lettering is stopped.
    pub(crate) fn check_dead_letter_owner(&self, queue: &Definition) -> Result<(), RequestError> {
        self.check_queue_owner(queue).map_err(|stop| stop.error(&queue.route()))
    }

    /// Fails while the default exchange may not write the queue's dead letters to `topic`, which is not named like its queue.
    pub(super) fn check_dead_letter_topic_owner(
        &self,
        queue: &Definition,
        topic: &str,
    ) -> Result<(), RequestError> {
        let Some(owners) = self.access.owners() else { return Ok(()) };
        let route = queue.route();
        let table = self.metadata.mirror().table();
        self.check_other_topic(&owners, &table, route, topic).map_err(|stop| stop.error(&route))
    }

    /// As [`Self::check_dead_letter_topic_owner`], with these users. `table` is the mirror's.
    pub(super) fn check_other_topic(
        &self,
        owners: &Owners,
        table: &MetaTable,
        route: OwnedRoute<'_>,
        topic: &str,
    ) -> Result<(), Stop> {
        let OwnedRoute::DeadLetters(_, settings, options) = route else { return Ok(()) };
        let Some(owner) = route.owner().map(Owner::parse) else { return Ok(()) };
        let destinations = [Need::write_or_manage(Resource::Topic(topic))];
        let needs = Needs { destinations: &destinations, ..Needs::default() };
        let prefix = namespace_prefix(options.dead_letter_namespace.as_deref().unwrap_or_default());
        // The author of a policy was authorized only for its virtual host, and nothing records what else it could write to. If
        // its deletion let the dead letters pass, it could fill any topic that it may read.
        if has_policy_route(settings) && prefix_of(topic) != prefix {
            return owners.check_grants(&owner.to_string(), needs);
        }
        // The stored basis is that of the queue's name. For this topic, `manage` may have been enough.
        let terms = owner.terms.map(|terms| match terms.destination {
            Basis::Grant => Terms { destination: Basis::Manage, ..terms },
            Basis::Manage | Basis::RabbitMq => terms,
        });
        let flows = StoredFlows::new(&self.metadata, table);
        owners.check(&Owner { terms, ..owner }.to_string(), needs, &mut |owner, user, side| {
            owners.reaches(owner, user, side, route.ends(table, side), &flows)
        })
    }

    pub(super) fn describe_queue_owner(&self, ctx: &RequestContext, queue: &Definition) -> Option<OwnerInfo> {
        let has_dead_letters = queue.options.has_dead_letters();
        has_dead_letters
            .then(|| self.describe_owner(ctx, queue.route().owner(), self.check_queue_owner(queue)))?
    }
}
