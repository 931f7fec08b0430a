//! The kinds of routes that have an owner, and the grants that it takes to set each up. They mirror those of the requests.

use std::{fmt, sync::Arc};

use tidemill_broker_base::{
    access::{Need, Needs, Permission, Place, Resource, Side},
    names::without_secret,
};
use tidemill_meta_client::MetaTable;
use tidemill_queue::{Options, keys, policy::has_policy_route};
use tidemill_routing::{Hop, owner_in};
use tidemill_types::{
    GroupName, Settings,
    exchange::{Binding, Destination, ExchangeConfig, ExchangeName},
    policy::{PolicyRecord, Target},
};

use super::{
    definition::{dead_letter_queue, topic_names},
    grants::default_exchange_queues,
    policy::resolve,
};

/// Something that moves messages after the request that set it up has ended.
#[derive(Clone, Copy)]
pub enum OwnedRoute<'a> {
    /// A binding of an exchange.
    Binding(&'a Binding),
    /// The alternate of an exchange.
    Alternate(&'a ExchangeName, &'a ExchangeConfig),
    /// The dead-lettering of a queue.
    DeadLetters(&'a GroupName, &'a Settings, &'a Options),
}

impl<'a> From<Hop<'a>> for OwnedRoute<'a> {
    fn from(hop: Hop<'a>) -> Self {
        match hop {
            Hop::Binding(binding) => Self::Binding(binding),
            Hop::Alternate(exchange) => Self::Alternate(&exchange.name, &exchange.config),
        }
    }
}

impl fmt::Display for OwnedRoute<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Binding(Binding { source, destination, .. }) => {
                let name = without_secret(destination.name());
                write!(f, "the binding from exchange {source} to {} {name}", destination.kind())
            }
            Self::Alternate(name, _) => write!(f, "the alternate of exchange {name}"),
            Self::DeadLetters(name, ..) => {
                write!(f, "the dead-lettering of queue {}", without_secret(name.as_str()))
            }
        }
    }
}

/// The topic that the messages for a queue are written to. A temporary queue stands for itself.
pub(super) fn first_topic<'a>(table: &'a MetaTable, queue: &'a GroupName) -> &'a str {
    table.group(queue).map_or(queue.as_str(), |record| record.config.first_topic(queue))
}

/// Calls `check` with the grants of `authorize_config`.
fn with_dead_letter_needs<T>(
    name: &GroupName,
    settings: &Settings,
    options: &Options,
    check: impl FnOnce(Needs<'_>) -> T,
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
    let sources: Vec<_> =
        topic_names(name, options).map(|topic| Need(on_topics, Resource::Topic(topic))).collect();
    let mut destinations = Vec::new();
    destinations.extend(topic.map(|topic| Need::write_or_manage(Resource::Topic(topic))));
    destinations.extend(exchange.map(|exchange| Need::write(Resource::Exchange(exchange))));
    let others = [Need(on_group, Resource::Group(name.as_str()))];
    check(Needs { sources: &sources, destinations: &destinations, others: &others })
}

impl<'a> OwnedRoute<'a> {
    /// Its owner in the stored form.
    pub fn owner(self) -> Option<&'a str> {
        match self {
            Self::Binding(binding) => owner_in(&binding.arguments),
            Self::Alternate(_, config) => owner_in(&config.settings),
            Self::DeadLetters(_, settings, _) => settings.get(keys::OWNER),
        }
    }

    /// Calls `check` with the grants that it takes to set the route up.
    pub(super) fn with_needs<T>(self, table: &MetaTable, check: impl FnOnce(Needs<'_>) -> T) -> T {
        match self {
            Self::Binding(Binding { source, destination, .. }) => {
                let name = destination.name();
                let group = [Need(&[Permission::Describe, Permission::Write], Resource::Group(name))];
                let (target, others) = match destination {
                    Destination::Queue(queue) => {
                        (Resource::Topic(first_topic(table, queue)), group.as_slice())
                    }
                    Destination::Topic(_) => (Resource::Topic(name), [].as_slice()),
                    Destination::Exchange(_) => (Resource::Exchange(name), [].as_slice()),
                };
                let sources = [Need::read(Resource::Exchange(source.as_str()))];
                check(Needs { sources: &sources, destinations: &[Need::write_or_manage(target)], others })
            }
            Self::Alternate(name, config) => {
                let Some(alternate) = &config.alternate else { return check(Needs::default()) };
                let own = Resource::Exchange(name.as_str());
                check(Needs {
                    sources: &[Need::read(own)],
                    destinations: &[Need::write(Resource::Exchange(alternate.as_str()))],
                    others: &[Need(&[Permission::Manage], own)],
                })
            }
            Self::DeadLetters(name, settings, options) => {
                with_dead_letter_needs(name, settings, options, check)
            }
        }
    }

    /// Where it takes messages from on the upstream side, and where it delivers them on the downstream side.
    pub(super) fn ends(self, table: &MetaTable, side: Side) -> Vec<Place> {
        let exchange = |name: &ExchangeName| Place::Exchange(name.to_string());
        let topic = |name: &str| Place::Topic(name.to_owned());
        match (self, side) {
            (Self::Binding(Binding { source, .. }) | Self::Alternate(source, _), Side::Upstream) => {
                vec![exchange(source)]
            }
            (Self::Binding(binding), Side::Downstream) => vec![match &binding.destination {
                Destination::Queue(name) => topic(first_topic(table, name)),
                Destination::Topic(name) => topic(name.as_str()),
                Destination::Exchange(name) => exchange(name),
            }],
            (Self::Alternate(_, config), Side::Downstream) => config.alternate.iter().map(exchange).collect(),
            (Self::DeadLetters(name, _, options), Side::Upstream) => {
                topic_names(name, options).map(topic).collect()
            }
            (Self::DeadLetters(_, _, options), Side::Downstream) => {
                match options.dead_letter_exchange.as_deref() {
                    Some("") => vec![Place::Queues(default_exchange_queues(options))],
                    Some(name) => vec![Place::Exchange(name.to_owned())],
                    None => options.dead_letter_topic.iter().map(|name| topic(name.as_str())).collect(),
                }
            }
        }
    }

    /// The topic to which the default exchange writes all of its dead letters, if that is not named like their queue. Without a
    /// dead-letter key, each message chooses its own queue.
    pub(super) fn other_topic(self, table: &MetaTable) -> Option<String> {
        let Self::DeadLetters(_, _, options) = self else { return None };
        if options.dead_letter_exchange.as_deref() != Some("") {
            return None;
        }
        let queue = GroupName::new(&dead_letter_queue(options, options.dead_letter_key.as_deref()?)).ok()?;
        let topic = first_topic(table, &queue);
        (topic != queue.as_str()).then(|| topic.to_owned())
    }

    /// The policy that has set it up, if one has.
    pub fn policy(self, table: &MetaTable) -> Option<Arc<PolicyRecord>> {
        let hosts = table.routing().virtual_hosts();
        match self {
            Self::Alternate(name, config)
                if table.routing().exchange(name.as_str())?.record().config.alternate.is_none() =>
            {
                hosts.resolve(name.as_str(), &config.settings, Target::Exchange).regular
            }
            Self::DeadLetters(name, settings, _) if has_policy_route(settings) => {
                resolve(hosts, name, settings).regular
            }
            _ => None,
        }
    }
}
