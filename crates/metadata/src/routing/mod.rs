//! Exchanges and bindings. No binding outlives its source, and only a subscription outlives its destination.

mod bindings;
mod exchanges;
mod hosts;
pub(crate) mod levels;
mod owners;
mod removal;

use std::sync::Arc;

use tidemill_routing::is_subscription;
use tidemill_types::exchange::{
    Binding, BindingRecord, Destination, ExchangeName, ExchangeRecord, InvalidRouting,
};
use tidemill_types::meta::{Change, ControlReply, Rejection, RoutingChange, RoutingDone, RoutingEvent};
use tidemill_types::policy::VirtualHostRecord;
use tidemill_types::{Claim, GroupMode};

use crate::State;
use crate::cow::CowMap;
use crate::limits::{MAX_BINDINGS, MAX_EXCHANGES, MAX_ROUTING_BYTES};
use crate::reject::{invalid, not_found};

/// The exchanges and bindings of the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Routing {
    pub(crate) exchanges: CowMap<ExchangeName, Arc<ExchangeRecord>>,
    /// Each binding with its claim, in order of source.
    pub(crate) bindings: CowMap<Arc<Binding>, Option<Arc<Claim>>>,
    /// The virtual hosts by the prefix of their names.
    pub(crate) hosts: CowMap<String, Arc<VirtualHostRecord>>,
    // What follows is derived, and rebuilt from a snapshot.
    by_destination: CowMap<(Destination, Arc<Binding>), ()>,
    /// The sum of the sizes of all exchanges and bindings.
    bytes: usize,
}

fn refused(InvalidRouting { field, allowed }: InvalidRouting) -> Rejection {
    Rejection::Invalid { field: field.to_owned(), why: format!("expected {allowed}") }
}

impl Routing {
    pub(crate) fn is_empty(&self) -> bool {
        self.exchanges.len() == 0 && self.hosts.len() == 0
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn rebuild_indexes(&mut self) {
        for (binding, _) in self.bindings.iter() {
            self.by_destination.insert((binding.destination.clone(), binding.clone()), ());
        }
        self.bytes = self.count_bytes();
    }

    fn count_bytes(&self) -> usize {
        let exchanges: usize = self.exchanges.iter().map(|(_, exchange)| exchange.config.size()).sum();
        exchanges + self.bindings.iter().map(|(binding, _)| binding.size()).sum::<usize>()
    }

    fn outgoing<'a>(&'a self, source: &'a ExchangeName) -> impl Iterator<Item = &'a Arc<Binding>> {
        let from = self.bindings.skipping(&|binding| binding.source < *source);
        from.map(|(binding, _)| binding).take_while(move |binding| binding.source == *source)
    }

    fn incoming(&self, destination: &Destination) -> Vec<Arc<Binding>> {
        let from = self.by_destination.skipping(&|(to, _)| to < destination).map(|(key, ())| key);
        from.take_while(|(to, _)| to == destination).map(|(_, binding)| binding.clone()).collect()
    }

    fn claim_of(&self, binding: &Binding) -> Option<&Arc<Claim>> {
        self.bindings.get(binding)?.as_ref()
    }

    fn check_room(&self, exchanges: usize, bindings: usize, bytes: usize) -> Result<(), Rejection> {
        if self.exchanges.len() + exchanges > MAX_EXCHANGES {
            return Err(invalid("exchanges", format_args!("a cluster has at most {MAX_EXCHANGES}")));
        }
        if self.bindings.len() + bindings > MAX_BINDINGS {
            return Err(invalid("bindings", format_args!("a cluster has at most {MAX_BINDINGS}")));
        }
        if self.bytes + bytes > MAX_ROUTING_BYTES {
            let why =
                format!("the exchanges and bindings of a cluster have at most {MAX_ROUTING_BYTES} bytes");
            return Err(invalid("size", why));
        }
        Ok(())
    }

    fn put_exchange(&mut self, record: ExchangeRecord, out: &mut Vec<Change>) {
        let record = Arc::new(record);
        self.bytes += record.config.size();
        if let Some(old) = self.exchanges.insert(record.name.clone(), record.clone()) {
            self.bytes -= old.config.size();
        }
        out.push(Change::Routing(RoutingEvent::Exchange(record)));
    }

    fn put_binding(&mut self, binding: &Arc<Binding>, claim: Option<Arc<Claim>>, out: &mut Vec<Change>) {
        if self.bindings.insert(binding.clone(), claim.clone()).is_none() {
            self.by_destination.insert((binding.destination.clone(), binding.clone()), ());
            self.bytes += binding.size();
        }
        out.push(Change::Routing(RoutingEvent::Binding(BindingRecord { binding: binding.clone(), claim })));
    }

    /// Releases all claims, because their owners belonged to the cluster that a backup was taken from.
    pub(crate) fn release_all_claims(&mut self) {
        self.release_hosts();
        let before = self.clone();
        for (_, exchange) in before.exchanges.iter().filter(|(_, exchange)| exchange.claim.is_some()) {
            self.put_exchange(
                ExchangeRecord { claim: None, ..ExchangeRecord::clone(exchange) },
                &mut Vec::new(),
            );
        }
        for (binding, _) in before.bindings.iter().filter(|(_, claim)| claim.is_some()) {
            self.bindings.insert(binding.clone(), None);
        }
    }
}

impl State {
    /// An exchange.
    #[must_use]
    pub fn exchange(&self, name: &str) -> Option<&ExchangeRecord> {
        self.routing.exchanges.get(name).map(AsRef::as_ref)
    }

    /// The numbers of exchanges and of bindings.
    #[must_use]
    pub fn routing_counts(&self) -> (usize, usize) {
        (self.routing.exchanges.len(), self.routing.bindings.len())
    }

    /// The events that build all virtual hosts and exchanges, and then all bindings, from nothing.
    pub fn routing_events(&self) -> impl Iterator<Item = RoutingEvent> {
        let exchanges =
            self.routing.exchanges.iter().map(|(_, record)| RoutingEvent::Exchange(record.clone()));
        let hosts = self.routing.hosts.iter().map(|(_, host)| RoutingEvent::VirtualHost(host.clone()));
        hosts.chain(exchanges).chain(self.routing.bindings.iter().map(|(binding, claim)| {
            RoutingEvent::Binding(BindingRecord { binding: binding.clone(), claim: claim.clone() })
        }))
    }

    pub(crate) fn change_routing(
        &mut self,
        changes: &[RoutingChange],
        out: &mut Vec<Change>,
    ) -> Result<ControlReply, Rejection> {
        self.check_routing_level(levels::level_of_changes(changes))?;
        let results = changes.iter().map(|change| self.apply_routing_change(change, out)).collect();
        if out.is_empty() {
            out.push(Change::Routing(RoutingEvent::Unchanged));
        }
        Ok(ControlReply::Routing { revision: self.counters.revision, results })
    }

    fn apply_routing_change(
        &mut self,
        change: &RoutingChange,
        out: &mut Vec<Change>,
    ) -> Result<RoutingDone, Rejection> {
        match change {
            RoutingChange::DeclareExchange { name, .. } if self.routing.exchanges.contains(name) => {
                Ok(RoutingDone::Unchanged)
            }
            RoutingChange::DeclareExchange { name, config } => self.create_exchange(name, config, None, out),
            RoutingChange::ApplyExchange { name, config, claim, adoption, version } => {
                self.apply_exchange(name, config, (claim.as_ref(), *adoption), *version, out)
            }
            RoutingChange::DeleteExchange { name, uid, if_unused } => {
                self.routing.delete_exchange(name, uid.as_deref(), *if_unused, out)
            }
            RoutingChange::ReleaseExchange { name, uid } => Ok(self.routing.release_exchange(name, uid, out)),
            RoutingChange::Bind { binding, replaces } => self.bind(binding, replaces.as_ref(), out),
            RoutingChange::Unbind(binding) => self.routing.unbind(&self.stored_form(binding), out),
            RoutingChange::ApplyBindings { destination, claim, bindings } => {
                self.apply_bindings(destination, claim, bindings, out)
            }
            RoutingChange::BindQueue { binding, replaces, topic } => {
                self.check_first_topic(&binding.destination, topic)?;
                self.bind(binding, replaces.as_ref(), out)
            }
            RoutingChange::ApplyQueueBindings { destination, claim, bindings, topic } => {
                self.check_first_topic(destination, topic)?;
                self.apply_bindings(destination, claim, bindings, out)
            }
            RoutingChange::VirtualHost(change) => self.change_host(change, out),
            RoutingChange::ReleaseBindings { destination, uid } => {
                Ok(self.routing.release_bindings(destination, uid, out))
            }
        }
    }

    /// Checks a binding's fields, and that both of its ends exist. A subscription that has outlived its queue can be replaced.
    fn check_binding(&self, binding: &Binding) -> Result<(), Rejection> {
        binding.check().map_err(refused)?;
        let source =
            self.exchange(binding.source.as_str()).ok_or_else(|| not_found("exchange", &binding.source))?;
        binding.check_for(source.config.kind).map_err(refused)?;
        let exists = match &binding.destination {
            Destination::Queue(name) => match self.group(name) {
                Some(group) => group.config.mode != GroupMode::Stream,
                None => {
                    is_subscription(binding)
                        && self
                            .routing
                            .incoming(&binding.destination)
                            .iter()
                            .any(|old| old.source == binding.source)
                }
            },
            Destination::Topic(name) => self
                .names
                .get(name)
                .is_some_and(|id| self.topic_control(*id).is_none_or(|control| control.tombstone.is_none())),
            Destination::Exchange(name) => self.routing.exchanges.contains(name),
        };
        if exists { Ok(()) } else { Err(Rejection::NotFound { what: binding.destination.to_string() }) }
    }

    pub(crate) fn check_routing(&self) -> Result<(), String> {
        let routing = &self.routing;
        for (binding, _) in routing.bindings.iter() {
            self.check_binding(binding)
                .map_err(|e| format!("a binding of exchange {}: {e}", binding.source))?;
        }
        let is_indexed = routing.by_destination.len() == routing.bindings.len()
            && routing.by_destination.iter().all(|((_, binding), ())| routing.bindings.contains(binding));
        if is_indexed && routing.bytes == routing.count_bytes() {
            return Ok(());
        }
        Err("the index or the size of the bindings differs from a recount".into())
    }
}
