//! All exchanges and bindings, kept current by the events of the metadata.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use tidemill_types::{
    exchange::{ExchangeName, ExchangeRecord},
    meta::RoutingEvent,
    policy::{Target, VirtualHostRecord},
};

use crate::{
    Exchange,
    policy::{VirtualHosts, host_prefix},
};

/// The exchanges with their bindings. An event costs the same however many bindings there are.
#[derive(Clone, Debug, Default)]
pub struct RoutingTable {
    exchanges: BTreeMap<ExchangeName, Exchange>,
    bindings: usize,
    hosts: VirtualHosts,
}

impl RoutingTable {
    /// Applies an event. Returns the exchange that it removes, so that the caller can free its bindings without holding a lock.
    pub fn apply(&mut self, event: &RoutingEvent) -> Option<Exchange> {
        match event {
            RoutingEvent::Exchange(record) => match self.exchanges.get_mut(&record.name) {
                Some(exchange) => {
                    exchange.record = record.clone();
                    exchange.effective.take();
                }
                None => {
                    self.exchanges.insert(record.name.clone(), Exchange::new(record.clone()));
                }
            },
            RoutingEvent::ExchangeRemoved(name) => {
                let removed = self.exchanges.remove(name)?;
                self.bindings -= removed.binding_count();
                return Some(removed);
            }
            RoutingEvent::Binding(record) => {
                let exchange = self.exchanges.get_mut(&record.binding.source)?;
                let before = exchange.binding_count();
                exchange.bind(record);
                self.bindings += exchange.binding_count() - before;
            }
            RoutingEvent::BindingRemoved(binding) => {
                self.bindings -= usize::from(self.exchanges.get_mut(&binding.source)?.unbind(binding));
            }
            RoutingEvent::Unchanged => {}
            RoutingEvent::VirtualHost(record) => self.set_host(&record.name, Some(record.clone())),
            RoutingEvent::VirtualHostRemoved(name) => self.set_host(name, None),
        }
        None
    }

    fn set_host(&mut self, name: &str, record: Option<Arc<VirtualHostRecord>>) {
        self.hosts.set(name, record);
        let prefix = host_prefix(name);
        let from = self.exchanges.range_mut::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        for (_, exchange) in from.take_while(|(name, _)| name.as_str().starts_with(&prefix)) {
            exchange.effective.take();
        }
    }

    /// The stored virtual hosts with their policies.
    #[must_use]
    pub fn virtual_hosts(&self) -> &VirtualHosts {
        &self.hosts
    }

    /// The record of one of its exchanges, with the alternate that a policy gives it.
    #[must_use]
    pub fn effective<'a>(&self, exchange: &'a Exchange) -> &'a Arc<ExchangeRecord> {
        exchange.effective.get_or_init(|| {
            let record = &exchange.record;
            let policies =
                self.hosts.resolve(record.name.as_str(), &record.config.settings, Target::Exchange);
            policies.with_alternate(record).map_or_else(|| record.clone(), Arc::new)
        })
    }

    /// An exchange.
    #[must_use]
    pub fn exchange(&self, name: &str) -> Option<&Exchange> {
        self.exchanges.get(name)
    }

    /// The exchanges in order of name, beginning at `from`.
    pub fn exchanges<'a>(&'a self, from: Bound<&str>) -> impl Iterator<Item = &'a Exchange> + use<'a> {
        self.exchanges.range::<str, _>((from, Bound::Unbounded)).map(|(_, exchange)| exchange)
    }

    /// The numbers of exchanges and of bindings.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        (self.exchanges.len(), self.bindings)
    }
}
