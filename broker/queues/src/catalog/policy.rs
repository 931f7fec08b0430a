//! Finds the policies of a queue, and writes their effect into its internal settings.

use tidemill_broker_base::access::RequestContext;
use tidemill_queue::{
    EarlierLimits, GeneratedName, Options, Sharing, keys,
    policy::{self, has_policy_route},
};
use tidemill_routing::{
    policy::{Resolved, VIRTUAL_HOST_KEY, VirtualHosts},
    scoped_name,
};
use tidemill_types::{GroupConfig, GroupName, GroupRecord, Settings, policy::Target};

use super::{
    Catalog,
    definition::{Definition, is_queue},
};

/// A queue on other topics has no policies, because those topics need not belong to its virtual host.
pub(crate) fn resolve(hosts: &VirtualHosts, name: &GroupName, settings: &Settings) -> Resolved {
    let (name, target) = (name.as_str(), Target::Queue(policy::queue_type(settings)));
    match GeneratedName::parse(name) {
        Some(generated) if generated.sharing != Sharing::Reply => {
            hosts.resolve_in(settings.get(VIRTUAL_HOST_KEY).unwrap_or_default(), name, target)
        }
        None if settings.get(keys::TOPICS).is_none_or(|topics| topics == name)
            && settings.get(keys::SUBSCRIBED).is_none()
            && !tidemill_types::own_letters::is_name(name) =>
        {
            hosts.resolve(name, settings, target)
        }
        _ => Resolved::default(),
    }
}

/// The settings of a queue with the effect of the policies in `hosts`.
pub(crate) fn with_policies(hosts: &VirtualHosts, name: &GroupName, settings: &Settings) -> Settings {
    const EXCHANGE: &str = "dead-letter-exchange";
    let resolved = resolve(hosts, name, settings);
    let mut definition = resolved.applied().definition;
    if let Some(exchange) = definition.get(EXCHANGE).filter(|exchange| !exchange.is_empty()) {
        definition.set(EXCHANGE, Some(scoped_name(&resolved.namespace, exchange)));
    }
    policy::with_policy(settings, &definition, &resolved.namespace, resolved.owner())
}

impl Catalog {
    /// The virtual hosts in this broker's mirror.
    pub fn virtual_hosts(&self) -> VirtualHosts {
        self.metadata.mirror().table().routing().virtual_hosts().clone()
    }

    /// Whether `name` is a stored queue that no policy in `hosts` matches.
    pub fn is_unmatched(&self, hosts: &VirtualHosts, name: &GroupName) -> bool {
        let queue = self.metadata.mirror().table().group(name).filter(|group| is_queue(group)).cloned();
        queue.is_some_and(|queue| {
            let found = resolve(hosts, name, &queue.config.settings);
            found.regular.is_none() && found.operator.is_none()
        })
    }

    /// Gives `config` the effect of the current policies.
    pub(crate) fn mark_policies(&self, name: &GroupName, config: &mut GroupConfig) {
        config.settings = with_policies(&self.virtual_hosts(), name, &config.settings);
    }

    /// Records the reach and the owner of the dead letters, unless a policy has chosen where they go.
    pub(crate) fn mark_route(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        old: Option<&Definition>,
        config: &mut GroupConfig,
    ) {
        if has_policy_route(&config.settings) {
            return;
        }
        let old = old.filter(|old| !has_policy_route(&old.record.config.settings)).map(|old| &*old.options);
        self.mark_reach(ctx, old, config);
        self.mark_owner(ctx, name, old, config);
    }

    /// The settings that give a queue the effect of the current policies, unless it has that. Its earlier messages keep their
    /// limits. The policies are read after `queue`, so they are never older than those that it has.
    pub(crate) fn settings_for_policies(&self, queue: &GroupRecord) -> Option<Settings> {
        let old = &queue.config.settings;
        let mut new =
            Some(with_policies(&self.virtual_hosts(), &queue.name, old)).filter(|new| new != old)?;
        let now_ms = self.node.now_ms();
        if let Some(earlier) =
            EarlierLimits::after_change(&Options::stored(old), &Options::stored(&new), now_ms)
        {
            new.set(keys::EARLIER, Some(earlier.to_string()));
        }
        Some(new)
    }
}
