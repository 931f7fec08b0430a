//! The grants on topics that a queue needs. The broker reads and moves messages as itself, so whoever connects a queue to a
//! topic, or takes messages from it, is checked against that topic.

use std::collections::BTreeSet;

use tidemill_broker_base::{
    access::{
        Permission, RequestContext, Resource, authorize, authorize_or_manage, deny, may_describe,
        require_caller,
    },
    api::ShareConfig,
    error::RequestError,
};
use tidemill_queue::{Options, keys};
use tidemill_types::{GroupConfig, GroupMode, GroupName, user::ResourceKind};

use super::{
    Catalog,
    definition::{Definition, dead_letter_queue, topic_names},
};

/// Whether a response about `group` may name `topic`. A queue's own topic has a name that the caller knows already.
pub(crate) fn sees_topic(ctx: &RequestContext, group: &GroupName, topic: &str) -> bool {
    topic == group.as_str() || may_describe(ctx, Resource::Topic(topic))
}

/// Denies `permission` on a topic of `group` that the caller may not see, without naming the topic. Call it before authorizing
/// a topic that the request itself does not name.
pub(crate) fn check_visible(
    ctx: &RequestContext,
    group: &GroupName,
    permission: Permission,
    topic: &str,
) -> Result<(), RequestError> {
    if sees_topic(ctx, group, topic) {
        return Ok(());
    }
    require_caller(ctx)?;
    Err(deny(ctx, permission, ResourceKind::Topic, &format!("a topic of group {group}")))
}

fn authorize_stored(
    ctx: &RequestContext,
    group: &GroupName,
    permission: Permission,
    topic: &str,
) -> Result<(), RequestError> {
    check_visible(ctx, group, permission, topic)?;
    authorize(ctx, permission, Resource::Topic(topic))
}

/// Checks `write` or `manage` on the topic that a redrive out of `group` moves a message to. The request does not name it, so
/// the denial does not either.
pub(crate) fn authorize_redrive_target(
    ctx: &RequestContext,
    group: &GroupName,
    topic: &str,
) -> Result<(), RequestError> {
    if sees_topic(ctx, group, topic) {
        return authorize_or_manage(ctx, Permission::Write, Resource::Topic(topic));
    }
    require_caller(ctx)?;
    Err(deny(
        ctx,
        Permission::Write,
        ResourceKind::Topic,
        &format!("the destination of a message of queue {group}"),
    ))
}

/// Checks `read` on every topic of the queue, and that it is not exclusive to another connection.
pub(crate) fn authorize_reader(ctx: &RequestContext, queue: &Definition) -> Result<(), RequestError> {
    topic_names(queue.name(), &queue.options)
        .try_for_each(|topic| authorize_stored(ctx, queue.name(), Permission::Read, topic))?;
    queue.check_owner(ctx)
}

/// Checks `write` on the first topic of the queue.
pub(crate) fn authorize_sender(ctx: &RequestContext, queue: &Definition) -> Result<(), RequestError> {
    let first = topic_names(queue.name(), &queue.options).next().unwrap_or_default();
    authorize_stored(ctx, queue.name(), Permission::Write, first)
}

/// The topics that `config` lists for a queue. A consumer group's `share.` settings count too: they apply once it becomes a
/// share group.
fn listed_topics(config: &GroupConfig) -> Vec<String> {
    let settings = ShareConfig::of(config).settings;
    let listed = settings.get(keys::TOPICS).unwrap_or_default().split(',').map(str::trim);
    listed.filter(|topic| !topic.is_empty()).map(str::to_owned).collect()
}

fn assigned_topics(config: &GroupConfig) -> BTreeSet<&str> {
    config.static_assignment.iter().map(|assigned| assigned.topic.as_str()).collect()
}

impl Catalog {
    /// Whether the caller has the grants to change, pause, purge or redrive the queue `name`. Nothing is audited, so a front can
    /// choose what it offers.
    #[must_use]
    pub fn permits_managing(&self, ctx: &RequestContext, name: &str) -> bool {
        let Some(queue) = GroupName::new(name).ok().and_then(|name| self.definition(&name).ok()) else {
            return false;
        };
        if tidemill_broker_base::names::is_generated_queue_name(name) {
            return require_caller(ctx).is_ok();
        }
        let reads = |topic: &str| ctx.permits(Permission::Read, ResourceKind::Topic, topic);
        let listed = listed_topics(&queue.record.config);
        let reaches_sources = if listed.is_empty() {
            reads(name)
                || (ctx.permits(Permission::Manage, ResourceKind::Topic, name)
                    && !ctx.is_denied(Permission::Read, Resource::Topic(name)))
        } else {
            listed.iter().all(|topic| reads(topic))
        };
        reaches_sources && ctx.permits(Permission::Manage, ResourceKind::Group, name)
    }
}

/// Checks `read` on the topics that `config` lists, or `read` or `manage` on a queue's own topic.
pub(crate) fn authorize_sources(
    ctx: &RequestContext,
    name: &GroupName,
    config: &GroupConfig,
) -> Result<(), RequestError> {
    let listed = listed_topics(config);
    if listed.is_empty() && config.mode != GroupMode::Stream {
        return authorize_or_manage(ctx, Permission::Read, Resource::Topic(name.as_str()));
    }
    listed.iter().try_for_each(|topic| authorize_stored(ctx, name, Permission::Read, topic))
}

/// Checks `write` on a dead-letter exchange. For the default exchange, that is `write` or `manage` on every queue that a dead
/// letter can name. `reach.rs` covers such a queue if its first topic has another name.
fn authorize_dead_letter_exchange(ctx: &RequestContext, options: &Options) -> Result<(), RequestError> {
    let Some(exchange) = options.dead_letter_exchange.as_deref() else { return Ok(()) };
    if !exchange.is_empty() {
        return authorize(ctx, Permission::Write, Resource::Exchange(exchange));
    }
    authorize_or_manage(ctx, Permission::Write, Resource::Topic(&default_exchange_queues(options)))
}

/// The name that a grant must match for the dead letters to use the default exchange.
pub(super) fn default_exchange_queues(options: &Options) -> String {
    let namespace = options.dead_letter_namespace.as_deref().unwrap_or_default();
    match &options.dead_letter_key {
        Some(key) => dead_letter_queue(options, key),
        // No exact grant has an asterisk, so only a grant on the whole prefix matches this.
        None => format!("{}*", tidemill_routing::namespace_prefix(namespace)),
    }
}

/// [`authorize_sources`], `describe` on the topics that the change removes, and `write` or `manage` on the dead-letter topic if
/// it or the queue's topics change.
pub(crate) fn authorize_config(
    ctx: &RequestContext,
    name: &GroupName,
    old: Option<&GroupConfig>,
    new: &GroupConfig,
) -> Result<(), RequestError> {
    let before = old.map(listed_topics).unwrap_or_default();
    for added in listed_topics(new).iter().filter(|topic| !before.contains(topic)) {
        authorize(ctx, Permission::Read, Resource::Topic(added))?;
    }
    authorize_sources(ctx, name, new)?;
    // A caller that reads a configuration and writes it back would drop the topics that it was not shown.
    let (was_assigned, assigned) = (old.map(assigned_topics).unwrap_or_default(), assigned_topics(new));
    for topic in before.iter().map(String::as_str).chain(was_assigned.difference(&assigned).copied()) {
        check_visible(ctx, name, Permission::Describe, topic)?;
    }
    let (old, new) = (old.map(|old| ShareConfig::of(old).settings), ShareConfig::of(new).settings);
    let is_kept = |key| old.as_ref().is_some_and(|old| old.get(key) == new.get(key));
    // The broker then deletes the queue and its own topic as itself.
    let ends =
        [keys::AUTO_DELETE, keys::EXPIRES].into_iter().any(|key| new.get(key).is_some() && !is_kept(key));
    if ends && old.is_some() && new.get(keys::TOPICS).is_none() {
        authorize(ctx, Permission::Manage, Resource::Topic(name.as_str()))?;
    }
    let routing =
        [keys::DEAD_LETTER_EXCHANGE, keys::DEAD_LETTER_KEY, keys::DEAD_LETTER_NAMESPACE, keys::TOPICS];
    if new.get(keys::DEAD_LETTER_EXCHANGE).is_some() && !routing.into_iter().all(is_kept) {
        ctx.authorize_diversion(name.as_str())?;
        authorize_dead_letter_exchange(ctx, &Options::stored(&new))?;
    }
    match new.get(keys::DEAD_LETTER_TOPIC) {
        Some(dead) if !(is_kept(keys::DEAD_LETTER_TOPIC) && is_kept(keys::TOPICS)) => {
            if is_kept(keys::DEAD_LETTER_TOPIC) {
                check_visible(ctx, name, Permission::Write, dead)?;
            }
            ctx.authorize_diversion(name.as_str())?;
            authorize_or_manage(ctx, Permission::Write, Resource::Topic(dead))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::{
        access::{
            Method,
            test_users::{granted, user},
        },
        node::test_support::system,
    };
    use tidemill_types::user::Quotas;

    use super::*;

    #[tokio::test]
    async fn an_expiry_needs_the_grants_of_a_deletion() {
        let ctx =
            RequestContext { principal: granted(&["manage:group:q", "read:topic:q"]).await, ..system() };
        let name = GroupName::new("q").unwrap();
        let with = |key: &str| GroupConfig {
            mode: GroupMode::Queue,
            settings: [(key, "1000")].into_iter().collect(),
            ..GroupConfig::default()
        };
        let old = with(keys::LEASE);
        assert_eq!(authorize_config(&ctx, &name, Some(&old), &with(keys::TTL)), Ok(()));
        let denial = authorize_config(&ctx, &name, Some(&old), &with(keys::EXPIRES)).unwrap_err();
        assert_eq!(denial.to_string(), "user \"app\" lacks the grant manage:topic:q");
    }

    #[tokio::test]
    async fn a_dead_letter_exchange_needs_a_grant_on_all_that_it_can_reach() {
        let ctx = RequestContext { principal: user(Method::Token, Quotas::default()).await, ..system() };
        let (default, shop) = ((keys::DEAD_LETTER_EXCHANGE, ""), (keys::DEAD_LETTER_NAMESPACE, "shop"));
        for (settings, grant) in [
            (vec![(keys::DEAD_LETTER_EXCHANGE, "dead")], "write:exchange:dead"),
            (vec![default, shop, (keys::DEAD_LETTER_KEY, "jobs")], "write:topic:shop--jobs"),
            (vec![default, shop], "write:topic:shop--*"),
            (vec![default], "write:topic:*"),
        ] {
            let options = Options::stored(&settings.into_iter().collect());
            let denial = authorize_dead_letter_exchange(&ctx, &options).unwrap_err();
            assert_eq!(denial.to_string(), format!("user \"app\" lacks the grant {grant}"));
        }
    }
}
