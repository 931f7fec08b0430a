//! Brokers of the protocol in this process, over real connections, with faults on demand.

mod client_tests;
mod commit_tests;
mod consumer_tests;
mod follow_tests;
mod group_tests;
pub(crate) mod groups;
mod growth_tests;
mod lifecycle_tests;
mod limit_tests;
mod producer_tests;
mod services;
mod tail_tests;
mod world;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures::StreamExt;
use parking_lot::Mutex;
use tidemill_proto::v1::{
    consumer_server::ConsumerServer, groups_server::GroupsServer, metadata_server::MetadataServer,
    producer_server::ProducerServer,
};
use tokio::{net::TcpListener, sync::Notify};
use tonic::transport::server::{Router, TcpIncoming};

use self::world::{Dice, Fault, PartitionLog, World};
use crate::{Client, ClientConfig};

/// Longer than anything here takes: who waits so long has found a hang.
const LIMIT: Duration = Duration::from_secs(30);

/// What comes of it, within [`LIMIT`].
async fn within<T>(what: &str, of: impl Future<Output = T>) -> T {
    tokio::time::timeout(LIMIT, of).await.unwrap_or_else(|_| panic!("{what}: not within {LIMIT:?}"))
}

/// Brokers that share one log.
pub(crate) struct Cluster {
    pub(crate) world: Arc<Mutex<World>>,
    pub(crate) grown: Arc<Notify>,
    pub(crate) groups: groups::Shared,
    /// Each broker sends GOAWAY on its connections at each change, and accepts new ones.
    goaway: tokio::sync::watch::Sender<()>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

#[derive(Clone)]
pub(crate) struct Broker {
    pub(crate) me: usize,
    pub(crate) world: Arc<Mutex<World>>,
    pub(crate) grown: Arc<Notify>,
    pub(crate) groups: groups::Shared,
}

/// Replaces the server at each change of `goaway`. The old one finishes its calls and streams.
async fn serve(router: Router, incoming: TcpIncoming, mut goaway: tokio::sync::watch::Receiver<()>) {
    let (incoming, mut servers) = (Arc::new(Mutex::new(incoming)), tokio::task::JoinSet::new());
    loop {
        let (incoming, stop) = (incoming.clone(), tokio_util::sync::CancellationToken::new());
        let stopped = stop.clone();
        let accepted = futures::stream::poll_fn(move |cx| {
            if stopped.is_cancelled() {
                std::task::Poll::Pending
            } else {
                incoming.lock().poll_next_unpin(cx)
            }
        });
        servers.spawn(router.clone().serve_with_incoming_shutdown(accepted, stop.clone().cancelled_owned()));
        if goaway.changed().await.is_err() {
            return;
        }
        stop.cancel();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.tasks.iter().for_each(tokio::task::JoinHandle::abort);
    }
}

impl Cluster {
    /// So many brokers and a topic "t" of so many partitions.
    pub(crate) async fn start(brokers: usize, partitions: usize, seed: u64) -> Self {
        let mut listeners = Vec::new();
        for _ in 0..brokers {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        let addresses: Vec<SocketAddr> = listeners.iter().map(|l| l.local_addr().unwrap()).collect();
        let logs = (0..partitions).map(|i| PartitionLog {
            owner: Some(i % brokers),
            epoch: 1,
            ..PartitionLog::default()
        });
        let world = Arc::new(Mutex::new(World {
            addresses: addresses.iter().map(ToString::to_string).collect(),
            topics: [("t".to_owned(), logs.collect())].into(),
            topic_id: 0,
            growths: Vec::new(),
            max_message_bytes: 1 << 20,
            dice: Dice(seed | 1),
            fault_every: 0,
            always: Fault::None,
            next_producer: 0,
            renewed: Vec::new(),
            describes: 0,
            silent: 0,
            fetches: 0,
            streamed: 0,
            streams_asked: 0,
            streams: world::Streams::Served,
            listings: 0,
            frozen: None,
            outcomes_fail: false,
        }));
        let grown = Arc::new(Notify::new());
        let groups = groups::Shared::default();
        let goaway = tokio::sync::watch::Sender::new(());
        let tasks = listeners.into_iter().enumerate().map(|(me, listener)| {
            let broker = Broker { me, world: world.clone(), grown: grown.clone(), groups: groups.clone() };
            let server = tonic::transport::Server::builder()
                .add_service(MetadataServer::new(broker.clone()))
                .add_service(ConsumerServer::new(broker.clone()))
                .add_service(GroupsServer::new(broker.clone()))
                .add_service(ProducerServer::new(broker));
            tokio::spawn(serve(
                server,
                TcpIncoming::from(listener).with_nodelay(Some(true)),
                goaway.subscribe(),
            ))
        });
        let tasks = tasks.collect();
        Self { world, grown, groups, goaway, tasks }
    }

    pub(crate) async fn client(&self) -> Client {
        let servers = self.world.lock().addresses.clone();
        let backoff_min = std::time::Duration::from_millis(1);
        let backoff_max = std::time::Duration::from_millis(10);
        let config = ClientConfig { backoff_min, backoff_max, ..ClientConfig::new(servers) };
        Client::connect(config).await.unwrap()
    }
}
