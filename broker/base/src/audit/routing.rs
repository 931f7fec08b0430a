//! Changes of exchanges, bindings, virtual hosts and policies.

use std::ops::Bound;

use tidemill_routing::{RoutingTable, owner_in, set_owner};
use tidemill_types::{
    Claim, Settings,
    exchange::{Binding, Destination, ExchangeConfig, ExchangeName},
    meta::RoutingChange,
    policy::{HostAction, HostChange, Policy, PolicyKind, VirtualHostConfig},
};

use super::{
    Change, Fields,
    text::{HIDDEN, suggests_secret},
};

/// What `change` will do if `table` is current.
pub fn describe(table: &RoutingTable, change: &RoutingChange) -> Vec<Change> {
    let stored =
        |name: &ExchangeName| table.exchange(name.as_str()).map(|exchange| exchange.record().clone());
    let exchange = |action, name: &ExchangeName| Change::new(action, "exchange", name);
    match change {
        RoutingChange::DeclareExchange { name, config } => {
            let created = exchange("create exchange", name).with_fields(None, &exchange_fields(config, None));
            vec![created.expected(stored(name).is_none())]
        }
        RoutingChange::ApplyExchange { name, config, claim, .. } => {
            let old = stored(name).map(|old| exchange_fields(&old.config, old.claim.as_ref()));
            let change = exchange(if old.is_some() { "alter exchange" } else { "create exchange" }, name);
            vec![
                change
                    .with_fields(old.as_ref(), &exchange_fields(config, claim.as_ref()))
                    .expected_if_different(),
            ]
        }
        RoutingChange::DeleteExchange { name, .. } => {
            vec![exchange("delete exchange", name).expected(stored(name).is_some())]
        }
        RoutingChange::ReleaseExchange { name, uid } => {
            vec![exchange("release claim", name).with("claim uid", uid)]
        }
        RoutingChange::Bind { binding, replaces } | RoutingChange::BindQueue { binding, replaces, .. } => {
            let removed = replaces.iter().filter(|old| *old != binding).map(|old| of_binding("unbind", old));
            removed.chain([of_binding("bind", binding).expected(!exists(table, binding))]).collect()
        }
        RoutingChange::Unbind(binding) => {
            vec![of_binding("unbind", binding).expected(exists(table, binding))]
        }
        RoutingChange::ApplyBindings { destination, claim, bindings }
        | RoutingChange::ApplyQueueBindings { destination, claim, bindings, .. } => {
            let new: Vec<_> = bindings.iter().map(|binding| summary(binding)).collect();
            let change =
                to("apply bindings", destination).with_set("binding", &held(table, destination, claim), &new);
            vec![change.expected_if_different().with("claim", &claim.owner)]
        }
        RoutingChange::ReleaseBindings { destination, uid } => {
            vec![to("release bindings", destination).with("claim uid", uid)]
        }
        RoutingChange::VirtualHost(change) => of_host(table, change),
    }
}

/// Settings or arguments, with the reserved key of their route's owner in plain words.
fn with_owner(settings: &Settings) -> Fields {
    let mut own = settings.clone();
    set_owner(&mut own, None);
    Fields::default().with_settings(&own).with_some("owner", owner_in(settings))
}

fn exchange_fields(config: &ExchangeConfig, claim: Option<&Claim>) -> Fields {
    with_owner(&config.settings)
        .with("type", config.kind.as_str())
        .with_some("alternate", config.alternate.as_ref())
        .with_some("delay header", config.delay_header.as_ref())
        .with("internal", config.internal)
        .with("auto delete", config.auto_delete)
        .with_claim(claim)
}

fn exists(table: &RoutingTable, binding: &Binding) -> bool {
    table.exchange(binding.source.as_str()).is_some_and(|exchange| exchange.stored_form(binding).is_some())
}

fn to(action: &'static str, destination: &Destination) -> Change {
    let kind = if matches!(destination, Destination::Queue(_)) { "group" } else { destination.kind() };
    Change::new(action, kind, destination.name())
}

fn of_binding(action: &'static str, binding: &Binding) -> Change {
    let Binding { source, destination, key, filter, arguments } = binding;
    Change::new(action, "exchange", source)
        .with("destination", format_args!("{}:{}", destination.kind(), destination.name()))
        .with_some("routing key", Some(key).filter(|key| !key.is_empty()))
        .with_some("filter", (!filter.conditions.is_empty()).then(|| filter_text(binding)))
        .with_fields(None, &with_owner(arguments))
}

/// A header that suggests a secret hides the whole filter.
fn filter_text(binding: &Binding) -> String {
    let is_secret = binding.filter.conditions.iter().any(|c| suggests_secret(&c.header));
    if is_secret { HIDDEN.to_owned() } else { binding.filter.to_string() }
}

/// The bindings to `destination` that `claim` holds.
fn held(table: &RoutingTable, destination: &Destination, claim: &Claim) -> Vec<String> {
    let all =
        table.exchanges(Bound::Unbounded).flat_map(|exchange| exchange.bindings(Some(destination), None));
    let held = all.filter(|record| record.claim.as_ref().is_some_and(|holder| holder.uid == claim.uid));
    held.map(|record| summary(&record.binding)).collect()
}

/// One of the bindings to a destination.
fn summary(binding: &Binding) -> String {
    let mut text = format!("exchange {}", binding.source);
    if !binding.key.is_empty() {
        text.extend([", key ", &binding.key]);
    }
    if !binding.filter.conditions.is_empty() {
        text.extend([", if ", &filter_text(binding)]);
    }
    text
}

fn of_host(table: &RoutingTable, change: &HostChange) -> Vec<Change> {
    let stored = table.virtual_hosts().get(&change.host);
    let policies = || stored.into_iter().flat_map(|host| &host.policies).map(|record| &record.policy);
    let old_policy =
        |kind: PolicyKind, name: &str| policies().find(|old| old.kind == kind && old.name == name);
    let of_policy = |action, kind: PolicyKind, name: &str| {
        Change::new(action, "policy", name).with("virtual host", &change.host).with("kind", kind.as_str())
    };
    let put = |new: &Policy| {
        let old = old_policy(new.kind, &new.name);
        of_policy("set policy", new.kind, &new.name)
            .with_fields(old.map(policy_fields).as_ref(), &policy_fields(new))
            .expected(old != Some(new))
    };
    match &change.action {
        HostAction::Configure(config) => {
            let old = stored.map(|host| host_fields(&host.config, host.managed_by.as_ref()));
            let configured = Change::new("configure virtual host", "vhost", &change.host);
            let new = host_fields(config, change.managed_by.as_ref());
            vec![configured.with_fields(old.as_ref(), &new).expected_if_different()]
        }
        HostAction::Delete { .. } => {
            let deleted = Change::new("delete virtual host", "vhost", &change.host);
            vec![deleted.with_each("policy", policies().map(|policy| &policy.name))]
        }
        HostAction::PutPolicy(policy) => vec![put(policy)],
        HostAction::PutPolicies(policies) => policies.iter().map(put).collect(),
        HostAction::DeletePolicy(kind, name) => {
            let old = old_policy(*kind, name).map(policy_fields).unwrap_or_default();
            vec![of_policy("delete policy", *kind, name).with_fields(None, &old)]
        }
    }
}

fn policy_fields(policy: &Policy) -> Fields {
    Fields::default()
        .with_settings(&policy.definition)
        .with("pattern", &policy.pattern)
        .with("apply to", policy.apply_to.as_str())
        .with("priority", policy.priority)
}

fn host_fields(config: &VirtualHostConfig, managed_by: Option<&String>) -> Fields {
    Fields::default()
        .with("description", &config.description)
        .with("tags", config.tags.join(","))
        .with("default queue type", config.default_queue_type.as_str())
        .with_some("managed by", managed_by)
}
