//! The state that all operations share.

use std::sync::{Arc, OnceLock, atomic::AtomicU32};

use tidemill_meta_client::{MetaClient, MetaMirror};
use tidemill_partition_log::LogContext;
use tidemill_runtime::Clock;
use tidemill_types::{ClusterId, ErrorCode, MemberId};
use tokio_util::sync::CancellationToken;

use crate::{
    access::Access,
    config::BrokerConfig,
    error::{RequestError, quoted},
    groups::state::Groups,
    messages::state::Messages,
    metrics::BrokerMetrics,
    ownership::table::OwnedTable,
    peers::Peers,
    produce::ids::ProducerIds,
    response_memory::ResponseMemory,
};

/// A broker that has found its metadata quorum. Its methods are the operations that fronts call.
pub struct Broker {
    pub(crate) config: BrokerConfig,
    pub(crate) access: Arc<Access>,
    pub(crate) cluster: ClusterId,
    pub(crate) member: MemberId,
    pub(crate) client: MetaClient,
    pub(crate) mirror: MetaMirror,
    pub(crate) logs: Arc<LogContext>,
    pub(crate) listeners: crate::listeners::Directory,
    pub(crate) owned: OwnedTable,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) metrics: BrokerMetrics,
    pub(crate) clock: Arc<dyn Clock>,
    /// Request bodies.
    pub(crate) request_memory: ResponseMemory,
    pub(crate) response_memory: ResponseMemory,
    pub(crate) producer_ids: ProducerIds,
    pub(crate) groups: Groups,
    pub(crate) transactions: crate::transactions::Transactions,
    pub(crate) messages: Messages,
    pub(crate) queues: crate::queues::state::Queues,
    pub(crate) bucket: Option<crate::bucket::Bucket>,
    /// Open ledgers with fewer replicas than configured, updated every second.
    pub(crate) degraded: Arc<AtomicU32>,
    /// Cancelled once all partitions are handed over. Long polls and streams then end.
    pub(crate) stopping: CancellationToken,
}

impl Broker {
    /// Checks the cluster id that a client names. A stale address may have led it to a broker of another cluster.
    ///
    /// # Errors
    /// `WRONG_CLUSTER`.
    pub fn check_cluster(&self, expected: &str) -> Result<(), RequestError> {
        let mut own = uuid::Uuid::encode_buffer();
        if self.cluster.0.hyphenated().encode_lower(&mut own).eq_ignore_ascii_case(expected) {
            return Ok(());
        }
        let why = format!(
            "the request is for cluster {}, but this broker belongs to {}",
            quoted(expected),
            self.cluster
        );
        Err(RequestError::new(ErrorCode::WrongCluster, why))
    }
}

/// Holds the [`Broker`] once there is one, so that a front can listen from the start.
#[derive(Clone)]
pub struct BrokerSlot {
    broker: Arc<OnceLock<Arc<Broker>>>,
    access: Arc<Access>,
    stopping: CancellationToken,
}

impl BrokerSlot {
    pub(crate) fn new(access: Access, stopping: CancellationToken) -> Self {
        Self { broker: Arc::default(), access: Arc::new(access), stopping }
    }

    /// Authenticates callers. It is there before the broker is.
    #[must_use]
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    pub(crate) fn set(&self, broker: Arc<Broker>) {
        self.broker.get_or_init(|| broker);
    }

    pub(crate) fn peek(&self) -> Option<&Arc<Broker>> {
        self.broker.get()
    }

    /// The broker.
    ///
    /// # Errors
    /// `NOT_READY` until the quorum is reachable, and while the broker stops.
    pub fn get(&self) -> Result<&Arc<Broker>, RequestError> {
        if self.stopping.is_cancelled() {
            return Err(RequestError::stopping());
        }
        self.broker.get().ok_or_else(|| RequestError::not_ready("it is waiting for the metadata quorum"))
    }
}
