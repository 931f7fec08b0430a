//! A network with limited bandwidth, for the overload scenario. Turmoil's network has none, and never retransmits.
//!
//! Each host runs on a node, and each node has one full-duplex link that its connections share equally. Bytes wait in send buffers
//! while their link is full or cut, as with TCP. A hop takes one step of the simulation.

mod pipe;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use futures::StreamExt;
use parking_lot::Mutex;
use tidemill_runtime::world::{Answer, Bound, BoxIo};
use tokio::sync::{mpsc, oneshot};

use self::pipe::{Pipe, Stream};

/// The network of one run. Clones share it.
#[derive(Clone, Debug)]
pub struct Network(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    hosts: Vec<Attached>,
    /// The rate of each link in each direction, in bytes per second. `None` is unlimited.
    rate: Option<u64>,
    listeners: BTreeMap<(usize, u16), mpsc::UnboundedSender<Stream>>,
    dials: Vec<Dial>,
    flows: Vec<Flow>,
    /// Bytes that have arrived, by sending and receiving host.
    moved: BTreeMap<(usize, usize), u64>,
    /// The sending and receiving hosts between which large packets are lost.
    lossy: BTreeSet<(usize, usize)>,
    stepped_at: Duration,
}

#[derive(Debug)]
struct Attached {
    name: String,
    node: usize,
    /// The host gets its input once in this interval.
    scheduled_every: Duration,
}

/// A connection attempt.
#[derive(Debug)]
struct Dial {
    from: usize,
    to: usize,
    port: u16,
    result: oneshot::Sender<Stream>,
}

/// A pipe and its hosts.
#[derive(Debug)]
struct Flow {
    from: usize,
    to: usize,
    pipe: Arc<Mutex<Pipe>>,
}

/// One direction of a node's link during one step.
#[derive(Clone, Copy)]
struct Capacity {
    bytes: usize,
    flows: usize,
}

impl Network {
    /// An unlimited network of these hosts, each with the number of its node.
    pub(crate) fn new(hosts: impl IntoIterator<Item = (String, usize)>) -> Self {
        let attach = |(name, node)| Attached { name, node, scheduled_every: Duration::ZERO };
        Self(Arc::new(Mutex::new(State {
            hosts: hosts.into_iter().map(attach).collect(),
            ..State::default()
        })))
    }

    /// The interface of a host, if it is part of the network.
    pub(crate) fn interface(&self, name: &str) -> Option<Interface> {
        Some(Interface { network: self.clone(), host: self.0.lock().find(name)? })
    }

    /// Limits every link to `rate` bytes per second, or removes the limit.
    pub(crate) fn limit(&self, rate: Option<u64>) {
        self.0.lock().rate = rate;
    }

    /// Gives a host its input only once in each `interval`, like a process that waits for the CPU in between.
    pub(crate) fn starve(&self, name: &str, interval: Duration) {
        for host in self.0.lock().hosts.iter_mut().filter(|host| host.name == name) {
            host.scheduled_every = interval;
        }
    }

    /// Loses the large packets from one host to another, as a link with too small an MTU does.
    pub(crate) fn lose_large_packets(&self, from: &str, to: &str) {
        let mut state = self.0.lock();
        let hosts = state.find(from).zip(state.find(to));
        state.lossy.extend(hosts);
    }

    /// Ends that in both directions.
    pub(crate) fn pass_large_packets(&self, a: &str, b: &str) {
        let mut state = self.0.lock();
        if let Some((a, b)) = state.find(a).zip(state.find(b)) {
            state.lossy.retain(|hosts| *hosts != (a, b) && *hosts != (b, a));
        }
    }

    /// The bytes that have moved between hosts whose names begin with `from` and `to`.
    pub(crate) fn moved(&self, from: &str, to: &str) -> u64 {
        let state = self.0.lock();
        let is = |host: usize, prefix| state.hosts[host].name.starts_with(prefix);
        state.moved.iter().filter(|((a, b), _)| is(*a, from) && is(*b, to)).map(|(_, bytes)| bytes).sum()
    }

    /// Transmits what fits into the time since the last step. `is_open` tells whether packets get from one host to another.
    pub(crate) fn step(&self, now: Duration, is_open: &dyn Fn(&str, &str) -> bool) {
        let mut state = self.0.lock();
        state.connect(is_open);
        let demands = state.demands(now, is_open);
        state.transmit(now, &demands);
        state.flows.retain(|flow| Arc::strong_count(&flow.pipe) > 1);
        state.stepped_at = now;
    }
}

impl State {
    fn find(&self, name: &str) -> Option<usize> {
        self.hosts.iter().position(|host| host.name == name)
    }

    /// An attempt waits while either direction is cut. Dropping it refuses the connection.
    fn connect(&mut self, is_open: &dyn Fn(&str, &str) -> bool) {
        for dial in std::mem::take(&mut self.dials).into_iter().filter(|dial| !dial.result.is_closed()) {
            let (from, to) = (&self.hosts[dial.from].name, &self.hosts[dial.to].name);
            if !is_open(from, to) || !is_open(to, from) {
                self.dials.push(dial);
                continue;
            }
            let Some(listener) = self.listeners.get(&(dial.to, dial.port)) else { continue };
            let (near, far) = Stream::pair();
            let there = Flow { from: dial.from, to: dial.to, pipe: near.outgoing.clone() };
            let back = Flow { from: dial.to, to: dial.from, pipe: far.outgoing.clone() };
            if listener.send(far).is_ok() && dial.result.send(near).is_ok() {
                self.flows.extend([there, back]);
            }
        }
    }

    /// The bytes that each flow could transmit, and its index, smallest first.
    fn demands(&self, now: Duration, is_open: &dyn Fn(&str, &str) -> bool) -> Vec<(usize, usize)> {
        let mut demands = Vec::new();
        for (index, flow) in self.flows.iter().enumerate() {
            let mut pipe = flow.pipe.lock();
            if pipe.is_idle() {
                continue;
            }
            let (from, to) = (&self.hosts[flow.from], &self.hosts[flow.to]);
            let (there, back) = (is_open(&from.name, &to.name), is_open(&to.name, &from.name));
            let slice = |at: Duration| at.as_millis().checked_div(to.scheduled_every.as_millis());
            let is_scheduled = slice(now).is_none() || slice(now) != slice(self.stepped_at);
            if !pipe.pass_close(there, back) && there && is_scheduled {
                let most =
                    if self.lossy.contains(&(flow.from, flow.to)) { pipe.small_bytes() } else { usize::MAX };
                demands.push((pipe.demand(back).min(most), index));
            }
        }
        demands.retain(|(bytes, _)| *bytes > 0);
        demands.sort_unstable();
        demands
    }

    /// Gives each flow an equal share of its two links. What a small flow leaves goes to the larger ones.
    fn transmit(&mut self, now: Duration, demands: &[(usize, usize)]) {
        let elapsed = now.saturating_sub(self.stepped_at).as_micros();
        let bytes = self.rate.and_then(|rate| usize::try_from(u128::from(rate) * elapsed / 1_000_000).ok());
        let nodes = self.hosts.iter().map(|host| host.node + 1).max().unwrap_or(0);
        let mut capacities = vec![Capacity { bytes: bytes.unwrap_or(usize::MAX), flows: 0 }; 2 * nodes];
        // Traffic within a node uses no link.
        let links = |flow: &Flow| {
            let (from, to) = (self.hosts[flow.from].node, self.hosts[flow.to].node);
            (from != to).then_some([2 * from, 2 * to + 1]).into_iter().flatten()
        };
        for link in demands.iter().flat_map(|(_, index)| links(&self.flows[*index])) {
            capacities[link].flows += 1;
        }
        for &(demand, index) in demands {
            let flow = &self.flows[index];
            let bytes = links(flow)
                .map(|link| capacities[link].bytes / capacities[link].flows)
                .fold(demand, usize::min);
            for link in links(flow) {
                capacities[link].bytes -= bytes;
                capacities[link].flows -= 1;
            }
            flow.pipe.lock().transmit(bytes);
            *self.moved.entry((flow.from, flow.to)).or_default() += bytes as u64;
        }
    }
}

/// The connection of one host to the network.
#[derive(Clone, Debug)]
pub(crate) struct Interface {
    network: Network,
    host: usize,
}

impl Interface {
    /// The name of the host's node.
    pub(crate) fn node(&self) -> String {
        format!("node-{}", self.network.0.lock().hosts[self.host].node)
    }

    pub(crate) fn bind(&self, addr: SocketAddr) -> Bound {
        let (listener, mut accepted) = mpsc::unbounded_channel();
        self.network.0.lock().listeners.insert((self.host, addr.port()), listener);
        let incoming = futures::stream::poll_fn(move |cx| accepted.poll_recv(cx));
        Bound { addr, incoming: incoming.map(|stream| Ok(Box::new(stream) as BoxIo)).boxed() }
    }

    pub(crate) fn connect(&self, host: &str, port: u16) -> Answer<BoxIo> {
        let (result, connected) = oneshot::channel();
        let mut state = self.network.0.lock();
        if let Some(to) = state.find(host) {
            state.dials.push(Dial { from: self.host, to, port, result });
        }
        Box::pin(async move {
            let stream = connected.await.map_err(|_| io::Error::from(io::ErrorKind::ConnectionRefused))?;
            Ok(Box::new(stream) as BoxIo)
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn network() -> Network {
        Network::new([("a", 0), ("b", 1), ("c", 1)].map(|(name, node)| (name.to_owned(), node)))
    }

    fn connection(network: &Network, from: &str, to: &str) -> (BoxIo, BoxIo) {
        let mut bound = network.interface(to).unwrap().bind(SocketAddr::from(([0, 0, 0, 0], 1)));
        let near = network.interface(from).unwrap().connect(to, 1);
        network.step(Duration::ZERO, &|_, _| true);
        let far = bound.incoming.next().now_or_never().unwrap().unwrap().unwrap();
        (near.now_or_never().unwrap().unwrap(), far)
    }

    fn send(stream: &mut BoxIo, bytes: usize) {
        stream.write_all(&vec![1; bytes]).now_or_never().unwrap().unwrap();
    }

    #[test]
    fn the_hosts_of_a_node_share_its_link_and_do_not_use_it_among_themselves() {
        let network = network();
        network.limit(Some(1_000));
        let mut all = [("b", "a"), ("c", "a"), ("b", "c")].map(|(from, to)| connection(&network, from, to));
        for (near, _) in &mut all {
            send(near, 5_000);
        }
        network.step(Duration::from_secs(2), &|_, _| true);
        let moved = [("b", "a"), ("c", "a"), ("b", "c")].map(|(from, to)| network.moved(from, to));
        assert_eq!(moved, [1_000, 1_000, 5_000]);
    }

    #[test]
    fn a_one_way_cut_delays_its_direction_and_stops_the_other_after_a_window() {
        let network = network();
        let (mut near, mut far) = connection(&network, "a", "b");
        send(&mut near, 100);
        send(&mut far, 20 << 10);
        for second in 1..3 {
            network.step(Duration::from_secs(second), &|from, _| from != "a");
        }
        assert_eq!((network.moved("a", "b"), network.moved("b", "a")), (0, 16 << 10));
        drop(near);
        for second in 3..5 {
            network.step(Duration::from_secs(second), &|_, _| true);
        }
        assert_eq!(far.read_to_end(&mut Vec::new()).now_or_never().unwrap().unwrap(), 100);
    }

    #[test]
    fn a_lost_large_packet_blocks_the_rest_of_its_connection_and_no_other() {
        let network = network();
        let [(mut blocked, _far), (mut other, _other_far)] = [(); 2].map(|()| connection(&network, "a", "b"));
        network.lose_large_packets("a", "b");
        for bytes in [100, 1_401, 10] {
            send(&mut blocked, bytes);
        }
        send(&mut other, 1_400);
        network.step(Duration::from_secs(1), &|_, _| true);
        assert_eq!(network.moved("a", "b"), 1_500);
        network.pass_large_packets("b", "a");
        network.step(Duration::from_secs(2), &|_, _| true);
        assert_eq!(network.moved("a", "b"), 2_911);
    }

    #[test]
    fn a_starved_host_gets_its_input_once_in_each_interval() {
        let network = network();
        let (mut near, _far) = connection(&network, "a", "b");
        network.starve("b", Duration::from_millis(100));
        send(&mut near, 10);
        let moved = [50, 90, 100].map(|ms| {
            network.step(Duration::from_millis(ms), &|_, _| true);
            network.moved("a", "b")
        });
        assert_eq!(moved, [0, 0, 10]);
    }
}
