//! A table that is built from events.

use std::sync::Arc;

use tidemill_routing::{Envelope, Route, RoutingTable};
use tidemill_types::{
    GroupName, Version,
    exchange::{
        Binding, BindingRecord, Destination, ExchangeConfig, ExchangeKind, ExchangeName, ExchangeRecord,
    },
    meta::RoutingEvent,
};

#[derive(Default)]
pub(crate) struct World(pub(crate) RoutingTable);

pub(crate) fn x(name: &str) -> ExchangeName {
    ExchangeName::new(name).unwrap()
}

pub(crate) fn queue(name: &str) -> Destination {
    Destination::Queue(GroupName::new(name).unwrap())
}

pub(crate) fn binding(source: &str, destination: Destination, key: &str) -> Binding {
    Binding { key: key.to_owned(), ..Binding::new(x(source), destination) }
}

pub(crate) fn of_kind(kind: ExchangeKind) -> ExchangeConfig {
    ExchangeConfig { kind, ..ExchangeConfig::default() }
}

impl World {
    /// A table with the exchange `x`.
    pub(crate) fn with(kind: ExchangeKind) -> Self {
        let mut world = Self::default();
        world.declare("x", of_kind(kind));
        world
    }

    pub(crate) fn declare(&mut self, name: &str, config: ExchangeConfig) {
        let record =
            ExchangeRecord { name: x(name), version: Version(1), config, claim: None, created_ms: 0 };
        self.0.apply(&RoutingEvent::Exchange(Arc::new(record)));
    }

    pub(crate) fn bind(&mut self, binding: Binding) {
        self.0.apply(&RoutingEvent::Binding(BindingRecord { binding: Arc::new(binding), claim: None }));
    }

    pub(crate) fn unbind(&mut self, binding: Binding) {
        self.0.apply(&RoutingEvent::BindingRemoved(Arc::new(binding)));
    }

    /// The routes of a message to the exchange `x`.
    pub(crate) fn routes(&self, keys: &[&str], headers: &[(&str, &str)]) -> Vec<Route> {
        let keys: Vec<&[u8]> = keys.iter().map(|key| key.as_bytes()).collect();
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, Some(value.as_bytes()))).collect();
        self.0.route(self.0.exchange("x").unwrap(), &Envelope { keys: &keys, headers: &headers, body: &[] })
    }

    /// The names of their destinations, separated by spaces.
    pub(crate) fn reached(&self, keys: &[&str], headers: &[(&str, &str)]) -> String {
        let routes = self.routes(keys, headers);
        routes.iter().map(|route| route.binding.destination.name()).collect::<Vec<_>>().join(" ")
    }
}
