//! Exchanges and bindings, and publishing through them.
//!
//! ```text
//! declare, bind, delete ──batched command──> quorum ──watch──> every broker's routing table
//! Publisher ──routes──> one lane for each destination ──Sends::store_copies──> a topic or a temporary queue
//! ```
//!
//! `docs/protocol/exchanges.md` describes the protocol.

mod admin;
mod alternate;
mod bindings;
mod changes;
mod features;
mod fifo;
mod inspect;
mod lane;
mod message;
mod progress;
mod publisher;
mod request;
mod retry;
mod stopped;
mod user_routes;

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_broker_base::{
    common::Common,
    coordinator::handle::Coordinators,
    error::{RequestError, quoted},
    memory::Pool,
    metadata::Metadata,
    node::Node,
    ownership::Ownership,
    quorum::Batches,
    routing::Router,
};
use tidemill_broker_queues::{Catalog, QueueCalls, Sends};
use tidemill_types::{ErrorCode, Revision, Subcode};

pub use self::publisher::{PublishEvents, Publisher};
use self::{changes::RoutingChanges, fifo::FifoMachine, stopped::Monitor};
pub(crate) use self::{fifo::JOURNAL, stopped::StoppedRoutes};

/// A wait for memory that ends within this time is ordinary back-pressure, and is not reported.
const BLOCKED_AFTER: Duration = Duration::from_secs(1);

/// Exchanges and bindings, and the publishers that route messages through them.
pub struct Exchanges {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    catalog: Arc<Catalog>,
    queue_calls: Arc<QueueCalls>,
    sends: Arc<Sends>,
    /// Changes on their way to the quorum, and the task that sends them until it is started.
    changes: Batches<RoutingChanges>,
    changes_task: Mutex<Option<BoxFuture<'static, ()>>>,
    /// A revision that every broker has applied or cannot route without. Its holder asks the brokers.
    settled: tokio::sync::Mutex<Revision>,
    unfinished: Pool,
    monitor: Monitor,
    fifo_topics: Coordinators<FifoMachine>,
}

impl Exchanges {
    pub(crate) fn new(
        Common { node, metadata, ownership, router }: Common,
        catalog: Arc<Catalog>,
        queue_calls: Arc<QueueCalls>,
        sends: Arc<Sends>,
    ) -> Self {
        let unfinished = node.pools().exchanges.clone();
        let (changes, task) = Batches::new(metadata.client().clone());
        Self {
            node,
            metadata,
            ownership,
            router,
            catalog,
            queue_calls,
            sends,
            changes,
            changes_task: Mutex::new(Some(task)),
            settled: tokio::sync::Mutex::default(),
            unfinished,
            monitor: Monitor::default(),
            fifo_topics: Coordinators::default(),
        }
    }

    /// Counts and logs records that a front has dropped because of `error`, without telling its client. If a queue's length
    /// limit refused them, that queue's counts show them.
    pub fn report_dropped<'a>(&'a self, records: u64, error: &'a RequestError) -> BoxFuture<'a, ()> {
        self.sends.report_dropped(None, records, error)
    }
}

fn unknown_exchange(name: &str) -> RequestError {
    RequestError::new(ErrorCode::UnknownTopic, format!("exchange {} does not exist", quoted(name)))
        .with_subcode(Subcode::UNKNOWN_EXCHANGE)
}

/// Sends changes to the quorum, runs the coordinators of FIFO topics and updates the metrics, until the broker stops.
pub(crate) async fn run(exchanges: Arc<Exchanges>) {
    let send_changes = exchanges.changes_task.lock().take();
    let Some(send_changes) = send_changes else { return };
    tokio::join!(send_changes, exchanges.report_routes(), fifo::run(&exchanges));
}
