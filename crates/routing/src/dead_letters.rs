//! Decides whether a queue's dead letters arrive anywhere, and whether a change ends that.

use std::{collections::BTreeSet, sync::Arc};

use tidemill_types::{
    GroupName,
    exchange::{Binding, BindingRecord, Destination, ExchangeKind, ExchangeRecord},
    meta::{RoutingChange, RoutingEvent},
};

use crate::{Envelope, Exchange, RoutingTable, policy::changed_host, scoped_name};

/// A routing key that only a binding for all keys matches.
const UNBOUND_KEY: &str = "\0.\0";

/// The way of a queue's dead letters.
#[derive(Clone, Copy)]
pub struct DeadLetterRoute<'a> {
    /// The exchanges.
    pub table: &'a RoutingTable,
    /// The dead-letter exchange. It is empty for the default exchange.
    pub exchange: &'a str,
    /// Their routing key, unless each keeps its own.
    pub key: Option<&'a str>,
    /// The virtual host in which the default exchange looks for a queue.
    pub namespace: &'a str,
    /// Whether a queue or topic can store them.
    pub exists: &'a dyn Fn(&Destination) -> bool,
}

impl<'a> DeadLetterRoute<'a> {
    /// Whether some dead letter arrives.
    #[must_use]
    pub fn works(&self) -> bool {
        self.keys().iter().any(|key| self.delivers(key))
    }

    /// Whether a dead letter that arrives now would not arrive by `new`.
    #[must_use]
    pub fn is_broken_by(&self, new: &DeadLetterRoute<'_>) -> bool {
        let own_key = |key| if self.key.is_some() { UNBOUND_KEY } else { key };
        self.keys().iter().any(|key| self.delivers(key) && !new.delivers(new.key.unwrap_or(own_key(key))))
    }

    /// Visits each exchange that `next` leads to once.
    fn walk(&self, mut next: impl FnMut(&'a Exchange) -> Vec<String>) {
        let (mut waiting, mut visited) = (vec![self.exchange.to_owned()], BTreeSet::new());
        while let Some(name) = waiting.pop() {
            if let Some(exchange) = self.table.exchange(&name)
                && visited.insert(name)
            {
                waiting.extend(next(exchange));
            }
        }
    }

    fn alternate(&self, exchange: &Exchange) -> Option<String> {
        self.table.effective(exchange).config.alternate.as_ref().map(ToString::to_string)
    }

    /// The keys to try: the fixed one, or else one for each binding on the way.
    fn keys(&self) -> BTreeSet<String> {
        let mut keys = BTreeSet::from([self.key.unwrap_or(UNBOUND_KEY).to_owned()]);
        if self.key.is_some() {
            return keys;
        }
        self.walk(|exchange| {
            let mut onward = Vec::from_iter(self.alternate(exchange));
            for BindingRecord { binding, .. } in exchange.bindings(None, None) {
                let is_pattern = exchange.record.config.kind == ExchangeKind::Topic;
                keys.insert(if is_pattern {
                    binding.key.replace('#', UNBOUND_KEY)
                } else {
                    binding.key.clone()
                });
                if let Destination::Exchange(name) = &binding.destination {
                    onward.push(name.to_string());
                }
            }
            onward
        });
        keys
    }

    /// Whether a dead letter with this key can arrive. Its headers are not known, so every binding of a headers exchange counts.
    fn delivers(&self, key: &str) -> bool {
        if self.exchange.is_empty() {
            let queue = GroupName::new(&scoped_name(self.namespace, key));
            return queue.is_ok_and(|queue| (self.exists)(&Destination::Queue(queue)));
        }
        let mut is_open = |binding: &Binding| match &binding.destination {
            Destination::Exchange(name) => self.table.exchange(name.as_str()).is_some(),
            other => (self.exists)(other),
        };
        let (keys, mut arrives) = ([key.as_bytes()], false);
        self.walk(|exchange| {
            let is_by_headers = exchange.record.config.kind == ExchangeKind::Headers;
            let matched: Vec<Arc<Binding>> = if is_by_headers {
                exchange.bindings(None, None).map(|found| found.binding).filter(|b| is_open(b)).collect()
            } else {
                let envelope = Envelope { keys: &keys, ..Envelope::default() };
                exchange.matches(&envelope, &mut is_open).into_iter().cloned().collect()
            };
            let mut onward = Vec::new();
            if matched.is_empty() || is_by_headers {
                onward.extend(self.alternate(exchange));
            }
            for binding in matched {
                match &binding.destination {
                    Destination::Exchange(name) => onward.push(name.to_string()),
                    Destination::Queue(_) | Destination::Topic(_) => arrives = true,
                }
            }
            onward
        });
        arrives
    }
}

/// Whether a message that has a destination can have none after `change`.
#[must_use]
pub fn can_remove_routes(change: &RoutingChange) -> bool {
    !matches!(
        change,
        RoutingChange::DeclareExchange { .. }
            | RoutingChange::ReleaseExchange { .. }
            | RoutingChange::ReleaseBindings { .. }
            | RoutingChange::Bind { replaces: None, .. }
            | RoutingChange::BindQueue { replaces: None, .. }
    )
}

impl RoutingTable {
    /// A copy with the routes that `change` leaves, if the quorum accepts it.
    #[must_use]
    pub fn after(&self, change: &RoutingChange) -> Self {
        let added = |binding: &Arc<Binding>| {
            RoutingEvent::Binding(BindingRecord { binding: binding.clone(), claim: None })
        };
        let removed = |binding: &Arc<Binding>| {
            let stored = self.exchange(binding.source.as_str())?.stored_form(binding)?;
            Some(RoutingEvent::BindingRemoved(stored.binding))
        };
        let mut events = Vec::new();
        match change {
            RoutingChange::DeclareExchange { .. }
            | RoutingChange::ReleaseExchange { .. }
            | RoutingChange::ReleaseBindings { .. } => {}
            RoutingChange::ApplyExchange { name, config, .. } => {
                if let Some(old) = self.exchange(name.as_str()) {
                    let record =
                        ExchangeRecord { config: config.clone(), ..ExchangeRecord::clone(&old.record) };
                    events.push(RoutingEvent::Exchange(Arc::new(record)));
                }
            }
            RoutingChange::DeleteExchange { name, .. } => {
                events.push(RoutingEvent::ExchangeRemoved(name.clone()));
            }
            RoutingChange::Bind { binding, replaces }
            | RoutingChange::BindQueue { binding, replaces, .. } => {
                events.extend(replaces.as_ref().and_then(removed));
                events.push(added(binding));
            }
            RoutingChange::Unbind(binding) => events.extend(removed(binding)),
            RoutingChange::ApplyBindings { destination, claim, bindings }
            | RoutingChange::ApplyQueueBindings { destination, claim, bindings, .. } => {
                let all = self.exchanges(std::ops::Bound::Unbounded);
                let old = all.flat_map(|exchange| exchange.bindings(Some(destination), None));
                let own = old.filter(|old| old.claim.as_ref().is_some_and(|held| held.uid == claim.uid));
                events.extend(own.map(|old| RoutingEvent::BindingRemoved(old.binding)));
                events.extend(bindings.iter().map(added));
            }
            RoutingChange::VirtualHost(change) => {
                let old = self.virtual_hosts().get(&change.host).map(AsRef::as_ref);
                events.extend(changed_host(old, change).ok().map(|(host, _)| match host {
                    Some(host) => RoutingEvent::VirtualHost(Arc::new(host)),
                    None => RoutingEvent::VirtualHostRemoved(change.host.clone()),
                }));
            }
        }
        let mut table = self.clone();
        for event in &events {
            table.apply(event);
        }
        table
    }
}
