//! Routes a message through the bindings and alternates that no revocation has stopped.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_base::error::RequestError;
use tidemill_meta_client::MetaTable;
use tidemill_queue::keys;
use tidemill_routing::{Envelope, Hop, Route, is_subscription};
use tidemill_types::exchange::Destination;

use super::{Sends, copies::Target};
use crate::catalog::route::OwnedRoute;

/// Stands for the ID of a queue that does not exist.
const NO_QUEUE_ID: u64 = u64::MAX;

/// The ID of a destination, and the topic that its copies are written to.
fn identify<'a>(table: &'a MetaTable, destination: &Destination) -> Option<(u64, Option<&'a str>)> {
    match destination {
        Destination::Queue(name) => match table.group(name) {
            Some(queue) => {
                let topics = queue.config.settings.get(keys::TOPICS).unwrap_or(queue.name.as_str());
                Some((queue.queue_id(), topics.split(',').next()))
            }
            None => Some((table.temporary_queue(name)?.queue_id(), None)),
        },
        Destination::Topic(name) => {
            table.topic_by_name(name).map(|topic| (topic.id.0, Some(topic.name.as_str())))
        }
        Destination::Exchange(_) => None,
    }
}

pub(super) fn topic_of<'a>(table: &'a MetaTable, destination: &Destination) -> Option<&'a str> {
    identify(table, destination)?.1
}

/// Destinations that share a topic share one copy.
fn targets(table: &MetaTable, routes: Vec<Route>) -> Vec<Target> {
    let mut targets: Vec<Target> = Vec::with_capacity(routes.len());
    let mut positions: BTreeMap<&str, usize> = BTreeMap::new();
    let is_only = routes.len() == 1;
    for route in routes {
        // A subscription outlives its queue, and the next queue can be newer than `table`.
        let awaited = || is_subscription(&route.binding).then_some((NO_QUEUE_ID, None));
        let Some((id, topic)) = identify(table, &route.binding.destination).or_else(awaited) else {
            continue;
        };
        let end = targets.len();
        let position = topic.filter(|_| !is_only).map_or(end, |topic| *positions.entry(topic).or_insert(end));
        if let Some(Target::Bound(_, _, others)) = targets.get_mut(position) {
            others.push((route, id));
        } else {
            targets.push(Target::Bound(route, id, Vec::new()));
        }
    }
    targets
}

/// How many messages each destination has missed because of a stopped binding or alternate, and why.
#[derive(Default)]
pub(crate) struct Missed(BTreeMap<Destination, (u64, RequestError)>);

impl Missed {
    /// Counts one message for each of these targets that is stopped.
    pub(crate) fn add(&mut self, targets: &[Target]) {
        for target in targets {
            if let Some(why) = target.stop() {
                self.0.entry(target.destination().clone()).or_insert_with(|| (0, why.clone())).0 += 1;
            }
        }
    }
}

impl Sends {
    /// Counts and logs what each destination has missed.
    pub(crate) async fn report_missed(&self, missed: Missed) {
        for (destination, (messages, why)) in missed.0 {
            let queue = if let Destination::Queue(name) = &destination { Some(name) } else { None };
            self.report_dropped(queue, messages, &why).await;
        }
    }

    /// The targets of a message that enters `exchange`. It is routed as if the stopped bindings and alternates did not exist.
    /// Each destination that misses it for that reason follows as a [`Target::Stopped`].
    pub fn route(&self, table: &MetaTable, exchange: &str, envelope: &Envelope<'_>) -> Vec<Target> {
        let Some(exchange) = table.routing().exchange(exchange) else { return Vec::new() };
        // By the destination of the binding. `None` stands for the hops to other exchanges.
        let mut stops: BTreeMap<Option<Destination>, RequestError> = BTreeMap::new();
        let open = table.routing().route_where(exchange, envelope, &mut |hop| {
            let Err(stop) = self.catalog.check_route(table, hop.into()) else { return true };
            let why = stop.error(&OwnedRoute::from(hop));
            let destination = match hop {
                Hop::Binding(binding) => Some(&binding.destination),
                Hop::Alternate(_) => None,
            };
            let key = destination.filter(|to| !matches!(to, Destination::Exchange(_))).cloned();
            if why.code().retryable() || !stops.contains_key(&key) {
                stops.insert(key, why);
            }
            false
        });
        if stops.is_empty() {
            return targets(table, open);
        }
        let reached: BTreeSet<&Destination> = open.iter().map(|route| &route.binding.destination).collect();
        let written: BTreeSet<&str> = reached.iter().filter_map(|to| topic_of(table, to)).collect();
        let mut missed = Vec::new();
        for route in table.routing().route(exchange, envelope) {
            let to = &route.binding.destination;
            if !reached.contains(to) && topic_of(table, to).is_none_or(|topic| !written.contains(topic)) {
                let why = stops.get(&Some(to.clone())).or_else(|| stops.get(&None));
                let own = (route.binding.source == exchange.record().name).then(|| route.clone());
                missed.extend(why.map(|why| Target::Stopped(to.clone(), why.clone(), own)));
            }
        }
        let mut all = targets(table, open);
        all.extend(missed);
        all
    }
}
