//! A quorum member, a bookie and some brokers with AMQP listeners, on free ports.

use std::{cell::RefCell, net::SocketAddr, sync::Arc, time::Duration};

use tempfile::TempDir;
use tidemill_bookie::{BookieConfig, BookieHandle};
use tidemill_broker::{BrokerConfig, BrokerHandle, Front};
use tidemill_broker_core::{
    Broker, Deadline, FrontContext, ListenerName, RequestContext,
    listener::{Authentication, Listener, Operation, Policy, QuotaPolicy},
};
use tidemill_meta::{MetaConfig, MetaHandle};
use tidemill_meta_client::{MetaClient, MetaClientConfig};
use tidemill_runtime::{Health, Metrics, Supervisor, SystemClock, net};
use tidemill_types::ClusterId;
use tokio::runtime::Runtime;

use crate::client::Client;

/// What has not happened by then never will.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
const ANY_PORT: &str = "127.0.0.1:0";

pub(crate) struct Cluster {
    pub(crate) quorum: MetaClient,
    meta_address: SocketAddr,
    meta: Option<MetaHandle>,
    bookie: Option<(BookieHandle, Supervisor)>,
    sup: Supervisor,
    brokers: RefCell<Vec<Supervisor>>,
    runtime: Runtime,
    dir: TempDir,
}

pub(crate) struct Node {
    pub(crate) address: SocketAddr,
    pub(crate) management: SocketAddr,
    pub(crate) core: Arc<Broker>,
    /// For what another protocol does.
    pub(crate) ctx: RequestContext,
    pub(crate) handle: BrokerHandle,
    pub(crate) sup: Supervisor,
    metrics: Metrics,
}

/// A cluster with one broker.
pub(crate) fn start() -> (Cluster, Node) {
    let (dir, runtime) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap());
    let (sup, meta, bookie, quorum) = runtime.block_on(Box::pin(async {
        let (sup, listen) = (Supervisor::new(Health::new()), ANY_PORT.parse().unwrap());
        let config = MetaConfig { data_dir: dir.path().join("meta"), listen, ..MetaConfig::default() };
        let meta = tidemill_meta::start(config, &sup, &Metrics::new()).await.unwrap();
        let voters = vec![meta.addr().to_string()];
        let bookie = start_bookie(&dir, meta.addr()).await;
        let quorum = MetaClient::connect(MetaClientConfig::new(voters.clone()), &sup);
        quorum.initialize(ClusterId(uuid::Uuid::new_v4()), &voters).await.unwrap();
        (sup, meta, bookie, quorum)
    }));
    let bookie_health = bookie.1.health().clone();
    let (meta_address, meta, bookie) = (meta.addr(), Some(meta), Some(bookie));
    let cluster =
        Cluster { quorum, meta_address, meta, bookie, sup, brokers: RefCell::default(), runtime, dir };
    cluster.run(cluster.sup.health().ready());
    cluster.run(bookie_health.ready());
    let node = cluster.broker("a");
    (cluster, node)
}

async fn start_bookie(dir: &TempDir, meta: SocketAddr) -> (BookieHandle, Supervisor) {
    let config = BookieConfig {
        data_dirs: vec![dir.path().join("bookie")],
        listen: ANY_PORT.parse().unwrap(),
        name: "bookie-0".to_owned(),
        meta: vec![meta.to_string()],
        segment_bytes: 32 << 20,
        ..BookieConfig::default()
    };
    let sup = Supervisor::new(Health::new());
    (tidemill_bookie::start(config, &sup, &Metrics::new()).await.unwrap(), sup)
}

async fn open_context(context: &FrontContext) -> RequestContext {
    let policy = Policy {
        name: ListenerName("test"),
        max_connections: 1,
        authentication: Authentication::PerConnection,
        quota: QuotaPolicy::Refuse,
        operations: Vec::new(),
    };
    let session = Listener::new(policy, context).attach(net::ConnectionInfo::default()).unwrap();
    let mut request = session.request(Operation::OTHER);
    request.admit(0, Deadline::NONE).await.unwrap().ctx
}

impl Cluster {
    pub(crate) fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let work = Box::pin(work);
        self.runtime.block_on(async { tokio::time::timeout(PATIENCE, work).await.expect("it took too long") })
    }

    pub(crate) fn stop_bookie(&mut self) {
        if let Some((bookie, sup)) = self.bookie.take() {
            self.runtime.block_on(Box::pin(async {
                bookie.stop().await;
                sup.stop().await;
            }));
        }
    }

    pub(crate) fn restart_bookie(&mut self) {
        self.bookie = Some(self.run(start_bookie(&self.dir, self.meta_address)));
    }

    pub(crate) fn broker(&self, name: &str) -> Node {
        let config = BrokerConfig {
            listen: ANY_PORT.parse().unwrap(),
            name: name.to_owned(),
            meta: vec![self.meta_address.to_string()],
            memory_bytes: 128 << 20,
            max_copies: Some(1),
            internal_partitions: 1,
            ..BrokerConfig::default()
        };
        let node = self.run(async move {
            let (sup, metrics) = (Supervisor::new(Health::new()), Metrics::new());
            let socket = net::bind("AMQP", ANY_PORT.parse().unwrap()).await.unwrap();
            let (address, (sender, context)) = (socket.local_addr(), tokio::sync::oneshot::channel());
            let spy = Front::new("test", move |context| async move { drop(sender.send(context)) });
            let http = net::bind("AMQP management", ANY_PORT.parse().unwrap()).await.unwrap();
            let management = http.local_addr();
            let fronts = vec![
                tidemill_amqp::front(socket, &config),
                tidemill_amqp::management_front(http, &config),
                spy,
            ];
            let started =
                tidemill_broker::start_with_fronts(Arc::new(SystemClock), config, fronts, &sup, &metrics);
            let handle = started.await.unwrap();
            sup.health().ready().await;
            let context: FrontContext = context.await.unwrap();
            let (core, ctx) = (context.slot.get().unwrap().clone(), open_context(&context).await);
            Node { address, management, core, ctx, handle, sup, metrics }
        });
        self.brokers.borrow_mut().push(node.sup.clone());
        node
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let (brokers, meta) = (self.brokers.take(), self.meta.take());
        self.runtime.block_on(Box::pin(async {
            for broker in &brokers {
                broker.stop().await;
            }
        }));
        self.stop_bookie();
        self.runtime.block_on(Box::pin(async {
            if let Some(meta) = meta {
                meta.stop().await;
            }
            self.sup.stop().await;
        }));
    }
}

impl Node {
    /// A connection to the virtual host `/`, with channel 1 open.
    pub(crate) fn connect(&self) -> Client {
        Client::connect(self.address, "/")
    }

    /// The value of the first series whose line contains all of `parts`.
    pub(crate) fn metric(&self, parts: &[&str]) -> String {
        let text = self.metrics.encode();
        let line =
            text.lines().find(|line| !line.starts_with('#') && parts.iter().all(|part| line.contains(part)));
        line.unwrap_or_else(|| panic!("no series with {parts:?}")).rsplit(' ').next().unwrap().to_owned()
    }
}

/// Asks again until the condition holds.
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let start = std::time::Instant::now();
    while !holds() {
        assert!(start.elapsed() < PATIENCE, "{what}: not in time");
        std::thread::sleep(Duration::from_millis(10));
    }
}
