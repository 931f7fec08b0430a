//! Clusters in this process, each with one broker that has a Kafka listener and can mirror.

use std::{
    net::SocketAddr,
    ops::Deref,
    time::{Duration, Instant},
};

use tidemill_broker::BrokerConfig;
use tidemill_broker_core::{
    SourceConfig,
    api::{ApplyMirror, ExpiredProducer, MirrorProblemKind, Payload, ProduceRequest},
};
use tidemill_mirror::Timing;
use tidemill_proto::v1;
use tidemill_runtime::net;
use tidemill_types::{
    Epoch,
    meta::{Adoption, ControlAnswer, ControlQuery},
    mirror::{MirrorPromotion, MirrorSpec, PromotionMode},
    user::NamePattern,
};
use tokio::runtime::Runtime;

pub(crate) use crate::in_process::{ANY_PORT, PATIENCE};
use crate::{
    in_process::{BlockingCluster, Node, series},
    kafka::{Kafka, redriven_batch},
};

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
    pub(crate) address: SocketAddr,
    broker: Node,
    members: BlockingCluster,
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
        let address = socket.local_addr();
        let members = BlockingCluster::start(runtime);
        let config = BrokerConfig {
            kafka_listen: Some(address),
            // A mirror must not create topics even if its source would let it.
            kafka_auto_create_topics: true,
            mirror_sources,
            ..members.config("broker-0")
        };
        let broker = members.start_node(config, |config| {
            vec![tidemill_kafka::front(socket, config), tidemill_mirror::front_with(config, TIMING)]
        });
        Cluster { address, broker, members }
    }
}

impl Deref for Cluster {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.broker
    }
}

impl Cluster {
    pub(crate) fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.members.run(work)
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
            routed_over: 0,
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
    pub(crate) fn status<T>(&self, find: impl Fn(&v1::MirrorStatus) -> Option<T>) -> T {
        eventually(|| {
            let status = self
                .run(self.core.mirrors().describe_mirror(&self.ctx, MIRROR, false))
                .map_err(|e| e.to_string())?;
            find(&status).ok_or_else(|| format!("{status:#?}"))
        })
    }

    /// Waits until `topic` has stopped, and returns the reason and the message of its problem.
    pub(crate) fn stopped(&self, topic: &str) -> (String, String) {
        self.status(|status| {
            let reason = &in_state(status, topic, "Stopped")?.reason;
            let problem = status.problems.iter().find(|p| p.topic == topic && p.reason == *reason)?;
            Some((reason.clone(), problem.message.clone()))
        })
    }

    /// Waits until `topic` is promoted, and returns its ends.
    pub(crate) fn promoted(&self, topic: &str) -> Vec<i64> {
        self.status(|status| {
            Some(in_state(status, topic, "Promoted")?.partitions.iter().map(|p| p.end).collect())
        })
    }

    /// Waits for a problem of this kind whose message contains `text`.
    pub(crate) fn problem(&self, kind: MirrorProblemKind, text: &str) {
        self.status(|status| {
            status.problems.iter().any(|p| p.reason == kind.name() && p.message.contains(text)).then_some(())
        });
    }

    /// Waits until the partitions of `topic` end at these offsets, and the mirror knows that the source does too.
    pub(crate) fn caught_up(&self, topic: &str, ends: &[i64]) {
        self.status(|status| {
            let partitions = &in_state(status, topic, "Mirroring")?.partitions;
            let current = partitions.iter().filter(|p| p.lag_offsets == Some(0)).map(|p| p.end);
            current.eq(ends.iter().copied()).then_some(())
        });
    }

    /// The partition and the number of lost offsets, as the quorum stores them. The status has only their sum.
    pub(crate) fn lost(&self) -> Vec<(u32, u64)> {
        let query = ControlQuery::Mirrors { after: None, unless_version: None };
        let (answer, _) = self.run(self.members.quorum.control_query(query)).unwrap();
        let ControlAnswer::Mirrors(page) = answer else { panic!("not a page of mirrors") };
        page.topics.iter().flat_map(|topic| &topic.lost).map(|lost| (lost.partition, lost.count)).collect()
    }

    /// The value of the first series with this name.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        let value = series(&self.metrics, |line| line.starts_with(name));
        value.unwrap_or_else(|| panic!("no series {name}")).parse().unwrap()
    }
}

fn in_state<'a>(status: &'a v1::MirrorStatus, topic: &str, state: &str) -> Option<&'a v1::MirrorTopic> {
    status.topics.iter().find(|t| t.name == topic && t.state == state)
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
