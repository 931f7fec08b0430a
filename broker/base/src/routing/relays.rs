//! Reaches a broker through a third one while the direct connection fails.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use tokio::sync::watch;

use super::Router;
use crate::{
    access::RequestContext,
    deadline::Deadline,
    peers::{Peers, Probe},
};

/// The timeout of a probe after a request has failed. It covers one attempt to connect.
const ROUTE_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The timeout of a routine probe. Keepalive gives a dead connection up well before it, so a probe that is this late met overload.
const LOOP_TIMEOUT: Duration = Duration::from_secs(15);
/// How many other brokers are tried as relays.
const MAX_RELAYS: usize = 3;
/// How many other brokers must fail before this one believes that it is cut off. After the loss of a zone, the first few may all be dead.
const MAX_WITNESSES: usize = 16;

/// The address of the relay for each broker that has one, by that broker's address.
pub(crate) type Relays = BTreeMap<String, String>;

impl Router {
    /// Changes when [`Self::repair_routes`] has a new failure to examine.
    pub(crate) fn route_failures(&self) -> watch::Receiver<()> {
        self.peers.failures()
    }

    /// Chooses new routes to the brokers whose requests have failed, and returns to direct connections that work again.
    pub(crate) async fn repair_routes(&self, current: &Relays) -> Relays {
        let failed = self.peers.take_failed();
        if failed.is_empty() && current.is_empty() {
            return Relays::new();
        }
        let (live, candidates) = (self.metadata.other_brokers(), self.metadata.next_brokers(MAX_RELAYS + 1));
        let addresses: BTreeSet<&String> = failed.iter().chain(current.keys()).collect();
        let mut choices = Vec::new();
        for &address in &addresses {
            let route = Route {
                address,
                relay: current.get(address).map(String::as_str),
                is_live: live.contains(address),
                has_failed: failed.contains(address),
            };
            choices.push(route.repair(&*self.peers, &candidates));
        }
        let mut relays = Relays::new();
        for (address, relay) in addresses.iter().zip(join_all(choices).await) {
            relays.extend(relay.map(|relay| ((*address).clone(), relay.to_owned())));
        }
        relays
    }

    /// Whether no other broker can exchange requests with this one. Each probe goes through another broker and back, so it tests
    /// both directions. With only one other broker, nobody can tell which of the two is cut off.
    pub(crate) async fn is_cut_off(&self) -> bool {
        let relays = self.metadata.next_brokers(MAX_WITNESSES);
        let Some(own) = self.metadata.own_address().filter(|_| relays.len() > 1) else { return false };
        let (first, others) = relays.split_at(relays.len().min(MAX_RELAYS));
        self.all_loops_fail(&own, first).await && self.all_loops_fail(&own, others).await
    }

    async fn all_loops_fail(&self, own: &str, relays: &[String]) -> bool {
        let ctx = RequestContext::system(Deadline::within(LOOP_TIMEOUT));
        let mut probes = Vec::new();
        for relay in relays {
            probes.push(self.peers.probe(&ctx, own, Some(relay)));
        }
        join_all(probes).await.iter().all(|probe| *probe == Probe::Failed)
    }
}

/// The way to one other broker.
#[derive(Clone, Copy)]
struct Route<'a> {
    address: &'a str,
    relay: Option<&'a str>,
    /// Whether that broker has a session.
    is_live: bool,
    /// Whether a request has failed on this route since it was last examined.
    has_failed: bool,
}

impl<'a> Route<'a> {
    /// Applies and returns the relay to use from now on.
    async fn repair(self, peers: &dyn Peers, candidates: &'a [String]) -> Option<&'a str> {
        let (address, relay) = (self.address, self.choose(peers, candidates).await);
        if relay != self.relay {
            match relay {
                Some(relay) => {
                    tracing::warn!(address, relay, "cannot reach a broker directly; using a relay");
                }
                None => tracing::info!(address, "no longer using a relay for a broker"),
            }
            peers.set_relay(address, relay);
        }
        relay
    }

    async fn choose(self, peers: &dyn Peers, candidates: &'a [String]) -> Option<&'a str> {
        let ctx = RequestContext::system(Deadline::within(ROUTE_TIMEOUT));
        if !self.is_live
            || !matches!(peers.probe(&ctx, self.address, None).await, Probe::Failed | Probe::Late)
        {
            return None;
        }
        if !self.has_failed {
            return self.relay;
        }
        let mut relays = Vec::from_iter(self.relay);
        relays.extend(
            candidates.iter().map(String::as_str).filter(|c| *c != self.address && Some(*c) != self.relay),
        );
        let ctx = RequestContext::system(Deadline::within(ROUTE_TIMEOUT));
        let mut probes = Vec::new();
        for &relay in &relays {
            probes.push(peers.probe(&ctx, self.address, Some(relay)));
        }
        let working = join_all(probes).await.iter().position(|probe| *probe == Probe::Reached);
        working.and_then(|index| relays.get(index).copied()).or(self.relay)
    }
}
