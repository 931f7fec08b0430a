//! An exchange drops the dead letters that it cannot route. This follows them through the bindings of the manifests.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_crd::{ConsumerGroup, Exchange, Topic, plan::Declares};
use tidemill_routing::{DeadLetterRoute, RoutingTable};
use tidemill_types::{
    Version,
    exchange::{BindingRecord, ExchangeConfig, ExchangeName, ExchangeRecord},
    meta::RoutingEvent,
};

use super::{
    finding::{Effect, Findings},
    objects::Change,
    protection::{self, Protected},
};

/// The objects that declare exchanges or bindings.
#[derive(Clone, Copy)]
pub(super) struct Routing<'a> {
    pub(super) groups: &'a Change<ConsumerGroup>,
    pub(super) topics: &'a Change<Topic>,
    pub(super) exchanges: &'a Change<Exchange>,
}

/// The objects before or after the change. A removed one still counts, because its removal has a finding of its own.
fn side<K>(change: &Change<K>, is_new: bool) -> impl Iterator<Item = &K> {
    let kept = change.old.iter().filter(move |(id, _)| !is_new || !change.new.contains_key(*id));
    kept.chain(change.new.iter().filter(move |_| is_new)).map(|(_, item)| &item.object)
}

impl<'a> Routing<'a> {
    /// The routes of each Cluster.
    fn tables(self, is_new: bool) -> BTreeMap<(&'a str, &'a str), RoutingTable> {
        let mut tables = BTreeMap::<_, RoutingTable>::new();
        for exchange in side(self.exchanges, is_new) {
            let Ok(name) = ExchangeName::new(exchange.exchange_name()) else { continue };
            let alternate = exchange.spec.alternate.as_deref().and_then(|name| ExchangeName::new(name).ok());
            let config =
                ExchangeConfig { kind: exchange.spec.type_.kind(), alternate, ..ExchangeConfig::default() };
            let record = ExchangeRecord { name, version: Version(1), config, claim: None, created_ms: 0 };
            tables
                .entry(exchange.cluster_key())
                .or_default()
                .apply(&RoutingEvent::Exchange(Arc::new(record)));
        }
        let all = (side(self.groups, is_new).map(|object| (object.cluster_key(), object.desired_bindings())))
            .chain(side(self.topics, is_new).map(|object| (object.cluster_key(), object.desired_bindings())))
            .chain(
                side(self.exchanges, is_new).map(|object| (object.cluster_key(), object.desired_bindings())),
            );
        for (cluster, desired) in all {
            let Some((table, desired)) = tables.get_mut(&cluster).zip(desired) else { continue };
            for binding in desired.bindings {
                table
                    .apply(&RoutingEvent::Binding(BindingRecord { binding: Arc::new(binding), claim: None }));
            }
        }
        tables
    }
}

/// The way of a queue's dead letters, if the manifests declare its exchange.
fn route<'a>(queue: &'a ConsumerGroup, table: Option<&'a RoutingTable>) -> Option<DeadLetterRoute<'a>> {
    let (delivery, table) = (queue.spec.delivery.as_ref()?, table?);
    let exchange = delivery.dead_letter_exchange.as_deref().filter(|name| table.exchange(name).is_some())?;
    let key = delivery.dead_letter_routing_key.as_deref();
    Some(DeadLetterRoute { table, exchange, key, namespace: "", exists: &|_| true })
}

pub(super) fn plan(routing: Routing<'_>, protected: &Protected<'_>, findings: &mut Findings) {
    let (before, after) = (routing.tables(false), routing.tables(true));
    for (id, item) in &routing.groups.new {
        let cluster = item.object.cluster_key();
        let Some(new) = route(&item.object, after.get(&cluster)) else { continue };
        let old =
            routing.groups.old.get(id).and_then(|old| Some((old, route(&old.object, before.get(&cluster))?)));
        let keys = new.key.map_or_else(|| "their own keys".to_owned(), |key| format!("the key {key}"));
        let message = format!(
            "exchange {} drops dead letters with {keys}, because no binding among the manifests routes them",
            new.exchange
        );
        match old {
            Some((old_item, old)) if old.is_broken_by(&new) => {
                let (effect, message) = protection::deletion(protected.of_queue(old_item, item), message);
                findings.add(&item.origin, effect, message);
            }
            Some((_, old)) if (old.exchange, old.key) == (new.exchange, new.key) => {}
            _ if new.works() => {}
            _ => {
                findings.add(&item.origin, Effect::UnknownReference, message);
            }
        }
    }
}
