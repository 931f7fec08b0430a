//! Clusters of one quorum member, one bookie and one broker, on free ports.

use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use tempfile::TempDir;
use tidemill_bookie::{BookieConfig, BookieHandle};
use tidemill_broker::{BrokerConfig, Front};
use tidemill_broker_core::{
    Broker, Deadline, FrontContext, ListenerName, RequestContext, SourceConfig,
    api::{ApplyMirror, ExpiredProducer, MirrorProblemKind, MirrorStatus, Payload, ProduceRequest},
    listener::{Authentication, Listener, Operation, Policy, QuotaPolicy},
};
use tidemill_meta::{MetaConfig, MetaHandle};
use tidemill_meta_client::{MetaClient, MetaClientConfig};
use tidemill_mirror::Timing;
use tidemill_runtime::{Health, Metrics, Supervisor, SystemClock, net};
use tidemill_types::{
    ClusterId, Epoch,
    meta::Adoption,
    mirror::{MirrorPromotion, MirrorSpec, MirrorState, PromotionMode, StopReason},
    user::NamePattern,
};
use tokio::runtime::Runtime;

use crate::kafka::{Kafka, redriven_batch};

/// What has not happened by then never will.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
pub(crate) const ANY_PORT: &str = "127.0.0.1:0";
/// The name of each cluster's only mirror.
pub(crate) const MIRROR: &str = "m";
/// The name of the source that a cluster of a [`pair`] has.
pub(crate) const PEER: &str = "peer";
const TIMING: Timing = Timing {
    topics: Duration::from_millis(100),
    positions: Duration::from_millis(50),
    patience: Duration::from_millis(200),
    quiet: Duration::from_millis(200),
};

/// A cluster before its start. Its Kafka address is known, so that another can name it.
pub(crate) struct Site {
    runtime: Runtime,
    socket: net::Listener,
}

pub(crate) struct Cluster {
    pub(crate) core: Arc<Broker>,
    pub(crate) ctx: RequestContext,
    /// That of a request from another broker.
    broker_ctx: RequestContext,
    pub(crate) address: SocketAddr,
    pub(crate) metrics: Metrics,
    broker_sup: Supervisor,
    meta: Option<MetaHandle>,
    bookie: BookieHandle,
    sup: Supervisor,
    runtime: Runtime,
    _dir: TempDir,
}

pub(crate) fn source(name: &str, address: SocketAddr) -> SourceConfig {
    SourceConfig {
        name: name.to_owned(),
        bootstrap_servers: vec![address.to_string()],
        ..SourceConfig::default()
    }
}

/// Two clusters, each of which has the other as its source [`PEER`].
pub(crate) fn pair() -> (Cluster, Cluster) {
    let (east, west) = (Site::new(), Site::new());
    let (to_west, to_east) = (source(PEER, west.socket.local_addr()), source(PEER, east.socket.local_addr()));
    std::thread::scope(|scope| {
        let east = scope.spawn(move || east.start(vec![to_west]));
        let west = west.start(vec![to_east]);
        (east.join().unwrap(), west)
    })
}

pub(crate) fn everything() -> MirrorSpec {
    MirrorSpec::of_everything(PEER)
}

/// Copies everything, and promotes it.
pub(crate) fn promoting(mode: PromotionMode) -> MirrorSpec {
    MirrorSpec {
        promote: Some(MirrorPromotion { topics: vec![NamePattern::parse("*")], mode }),
        ..everything()
    }
}

impl Site {
    pub(crate) fn new() -> Self {
        let runtime = Runtime::new().unwrap();
        let socket = runtime.block_on(net::bind("Kafka", ANY_PORT.parse().unwrap())).unwrap();
        Self { runtime, socket }
    }

    pub(crate) fn start(self, mirror_sources: Vec<SourceConfig>) -> Cluster {
        let Self { runtime, socket } = self;
        let (dir, address, listen) =
            (tempfile::tempdir().unwrap(), socket.local_addr(), ANY_PORT.parse().unwrap());
        let (sup, meta, bookie) = runtime.block_on(Box::pin(async {
            let sup = Supervisor::new(Health::new());
            let config = MetaConfig { data_dir: dir.path().join("meta"), listen, ..MetaConfig::default() };
            let meta = tidemill_meta::start(config, &sup, &Metrics::new()).await.unwrap();
            let voters = vec![meta.addr().to_string()];
            let config = BookieConfig {
                data_dirs: vec![dir.path().join("bookie")],
                listen,
                name: "bookie-0".to_owned(),
                meta: voters.clone(),
                segment_bytes: 32 << 20,
                ..BookieConfig::default()
            };
            let bookie = tidemill_bookie::start(config, &sup, &Metrics::new()).await.unwrap();
            let quorum = MetaClient::connect(MetaClientConfig::new(voters.clone()), &sup);
            quorum.initialize(ClusterId(uuid::Uuid::new_v4()), &voters).await.unwrap();
            tokio::time::timeout(PATIENCE, sup.health().ready()).await.unwrap();
            (sup, meta, bookie)
        }));
        let config = BrokerConfig {
            listen,
            kafka_listen: Some(address),
            // A mirror must not create topics even if its source would let it.
            kafka_auto_create_topics: true,
            meta: vec![meta.addr().to_string()],
            memory_bytes: 128 << 20,
            max_copies: Some(1),
            internal_partitions: 1,
            mirror_sources,
            ..BrokerConfig::default()
        };
        let metrics = Metrics::new();
        let (broker_sup, core, ctx, broker_ctx) = runtime.block_on(Box::pin(async {
            let (sup, (sender, context)) = (Supervisor::new(Health::new()), tokio::sync::oneshot::channel());
            let spy = Front::new("test", move |context| async move { drop(sender.send(context)) });
            let fronts = vec![
                tidemill_kafka::front(socket, &config),
                tidemill_mirror::front_with(&config, TIMING),
                spy,
            ];
            let started =
                tidemill_broker::start_with_fronts(Arc::new(SystemClock), config, fronts, &sup, &metrics);
            started.await.unwrap();
            tokio::time::timeout(PATIENCE, sup.health().ready()).await.unwrap();
            let context: FrontContext = context.await.unwrap();
            let (core, ctx) = (context.slot.get().unwrap().clone(), open_context(&context, false).await);
            (sup, core, ctx, open_context(&context, true).await)
        }));
        let meta = Some(meta);
        Cluster { core, ctx, broker_ctx, address, metrics, broker_sup, meta, bookie, sup, runtime, _dir: dir }
    }
}

async fn open_context(context: &FrontContext, is_forwarded: bool) -> RequestContext {
    let policy = Policy {
        name: ListenerName("test"),
        max_connections: 1,
        authentication: Authentication::PerConnection,
        quota: QuotaPolicy::Refuse,
        operations: Vec::new(),
    };
    let session = Listener::new(policy, context).attach(net::ConnectionInfo::default()).unwrap();
    let mut request = session.request(Operation::OTHER);
    assert!(request.trust_broker(is_forwarded, None).await.unwrap());
    request.admit(0, Deadline::NONE).await.unwrap().ctx
}

impl Cluster {
    pub(crate) fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let work = Box::pin(work);
        self.runtime.block_on(async { tokio::time::timeout(PATIENCE, work).await.expect("it took too long") })
    }

    /// Writes a record to partition 0 as a redrive does, and returns its offset.
    pub(crate) fn redrive(&self, topic: &str) -> i64 {
        let request = ProduceRequest {
            topic: topic.to_owned(),
            topic_id: None,
            partition: Some(0),
            epoch: Epoch(0),
            payload: Payload::Batches(redriven_batch()),
            expired_producer: ExpiredProducer::Refuse,
        };
        self.run(self.core.writes().produce(&self.broker_ctx, request)).unwrap().outcome.base_offset.0
    }

    pub(crate) fn kafka(&self) -> Kafka {
        Kafka::connect(self.address)
    }

    pub(crate) fn apply(&self, spec: MirrorSpec) {
        let request = ApplyMirror {
            name: MIRROR.to_owned(),
            spec,
            claim: None,
            adoption: Adoption::Take,
            dry_run: false,
        };
        self.run(self.core.mirrors().apply_mirror(&self.ctx, request)).unwrap();
    }

    pub(crate) fn delete_mirror(&self) {
        self.run(self.core.mirrors().delete_mirror(&self.ctx, MIRROR, None)).unwrap();
    }

    /// Waits for a status in which `find` finds something.
    pub(crate) fn status<T>(&self, find: impl Fn(&MirrorStatus) -> Option<T>) -> T {
        eventually(|| {
            let status = self
                .run(self.core.mirrors().describe_mirror(&self.ctx, MIRROR))
                .map_err(|e| e.to_string())?;
            find(&status).ok_or_else(|| format!("{status:#?}"))
        })
    }

    /// Waits until the state of `topic` is one in which `find` finds something.
    pub(crate) fn state<T>(&self, topic: &str, find: impl Fn(&MirrorState) -> Option<T>) -> T {
        self.status(|status| find(&status.topics.iter().find(|t| t.name.as_str() == topic)?.record.state))
    }

    /// Waits until `topic` has stopped, and returns why.
    pub(crate) fn stopped(&self, topic: &str) -> (StopReason, String) {
        self.state(topic, |state| match state {
            MirrorState::Stopped { reason, detail } => Some((*reason, detail.clone())),
            _ => None,
        })
    }

    /// Waits until `topic` is promoted, and returns its ends.
    pub(crate) fn promoted(&self, topic: &str) -> Vec<i64> {
        self.state(topic, |state| match state {
            MirrorState::Promoted(promoted) => Some(promoted.ends.iter().map(|end| end.end.0).collect()),
            _ => None,
        })
    }

    /// Waits for a problem of this kind whose message contains `text`.
    pub(crate) fn problem(&self, kind: MirrorProblemKind, text: &str) {
        self.status(|status| {
            status.problems.iter().any(|p| p.kind == kind && p.message.contains(text)).then_some(())
        });
    }

    /// Waits until the partitions of `topic` end at these offsets, and the mirror knows that the source does too.
    pub(crate) fn caught_up(&self, topic: &str, ends: &[i64]) {
        self.status(|status| {
            let partitions = &status.topics.iter().find(|t| t.name.as_str() == topic)?.partitions;
            let current = partitions.iter().filter(|p| p.source_end == Some(p.end)).map(|p| p.end.0);
            current.eq(ends.iter().copied()).then_some(())
        });
    }

    /// The value of the first series with this name.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        let text = self.metrics.encode();
        let line = text.lines().find(|line| line.starts_with(name));
        line.unwrap_or_else(|| panic!("no series {name}")).rsplit(' ').next().unwrap().parse().unwrap()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let meta = self.meta.take();
        self.runtime.block_on(Box::pin(async {
            self.broker_sup.stop().await;
            self.bookie.stop().await;
            if let Some(meta) = meta {
                meta.stop().await;
            }
            self.sup.stop().await;
        }));
    }
}

/// Tries again until it succeeds.
pub(crate) fn eventually<T, E: std::fmt::Debug>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(last) => assert!(start.elapsed() < PATIENCE, "not in time: {last:?}"),
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Waits until `actual` returns `expected`.
pub(crate) fn becomes<T: PartialEq + std::fmt::Debug>(expected: &T, mut actual: impl FnMut() -> T) {
    eventually(|| Some(actual()).filter(|found| found != expected).map_or(Ok(()), Err));
}
