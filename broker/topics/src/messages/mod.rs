//! Publishing and consuming through any broker. This broker acts as the client of partition owners and group coordinators,
//! directly where it is the target itself and through [`Peers`](tidemill_broker_base::peers::Peers) otherwise.

mod commit;
mod commit_transaction;
mod consume;
mod forward;
mod progress;
pub mod publish;
mod start_offsets;
pub mod submission;
mod token;

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock, Weak, atomic::AtomicU32},
};

use parking_lot::Mutex;
use tidemill_broker_base::{memory::Pool, metadata::Metadata, node::Node, routing::Router};
use tidemill_types::PartitionId;
use tokio::sync::mpsc;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

pub use self::consume::DeadLetterWriter;
pub use self::consume::cursor::Cursor;
use self::{
    consume::TRANSFORM_TIMEOUT,
    publish::{ATOMIC_TIMEOUT, Checksums, ContentWriter, Gates, ProducerPool, Turns},
    submission::Submission,
};
use crate::{fetch::Reads, groups::Groups, produce::Writes, transactions::Transactions};

/// The Messages service: publishes and consumes on behalf of a client.
pub struct Messages {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    router: Arc<Router>,
    reads: Arc<Reads>,
    groups: Arc<Groups>,
    transactions: Arc<Transactions>,
    writes: Arc<Writes>,
    /// Separate budgets, so that stalled consumers cannot block publishers. Neither is shared with the partition logs: a
    /// publish holds its memory while it waits for theirs.
    publish_budget: Pool,
    consume_budget: Pool,
    /// The queues of all running senders. The publish budget bounds them.
    senders: Mutex<HashMap<PartitionId, mpsc::UnboundedSender<Arc<Submission>>>>,
    /// Selects the partition for records without a key.
    turn: AtomicU32,
    turns: Turns,
    /// Separate pools, so that transforms whose outputs are unavailable cannot block atomic requests.
    atomic: Arc<ProducerPool>,
    transforms: Arc<ProducerPool>,
    checksums: Checksums,
    gates: Gates,
    content_writer: OnceLock<Weak<dyn ContentWriter>>,
    /// The tasks of [`Self::consume_stream`], and the signal for them to hand their partitions over.
    streams: TaskTracker,
    streams_stopping: CancellationToken,
}

impl Messages {
    /// Creates the part.
    pub fn new(
        node: Arc<Node>,
        metadata: Arc<Metadata>,
        router: Arc<Router>,
        reads: Arc<Reads>,
        groups: Arc<Groups>,
        transactions: Arc<Transactions>,
        writes: Arc<Writes>,
    ) -> Self {
        Self {
            publish_budget: node.pools().publishing.clone(),
            consume_budget: node.pools().consuming.clone(),
            senders: Mutex::default(),
            turn: AtomicU32::new(0),
            turns: Turns::default(),
            atomic: ProducerPool::new("", ATOMIC_TIMEOUT),
            transforms: ProducerPool::new("transform-", TRANSFORM_TIMEOUT),
            checksums: Checksums::default(),
            gates: Gates::default(),
            content_writer: OnceLock::new(),
            streams: TaskTracker::new(),
            streams_stopping: node.stopping().child_token(),
            node,
            metadata,
            router,
            reads,
            groups,
            transactions,
            writes,
        }
    }
}
