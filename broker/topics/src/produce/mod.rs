//! Writing records. Success means that they are synced to disk on the ack quorum.

mod append;
mod batches;
mod demand;
mod encode;
mod enrolling;
mod group;
mod idempotence;
mod lane;
mod moves;
mod pause;
mod read_ahead;
mod room;
mod routed;
mod schemas;
mod stream;
mod timing;
mod topic_cache;
pub mod trace;
mod unary;

use std::sync::Arc;

use tidemill_broker_base::{
    common::Common, metadata::Metadata, node::Node, ownership::Ownership, producer_ids::ProducerIds,
    routing::Router, schemas::Schemas, tenants::Tenants,
};

use crate::transactions::Transactions;

pub use demand::LengthCheck;
pub use group::WriteGroup;
pub use moves::MoveTerms;
pub(crate) use room::RoomPermit;
pub use room::{Demand, Measured, QueueCoordinators};
pub use unary::PendingWrite;

/// Writes records to partitions.
pub struct Writes {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    producer_ids: Arc<ProducerIds>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    transactions: Arc<Transactions>,
    tenants: Arc<Tenants>,
    schemas: Arc<Schemas>,
    violation_log: schemas::ViolationLog,
    rooms: room::Rooms,
}

impl Writes {
    /// Creates the part.
    pub fn new(
        Common { node, metadata, ownership, router }: Common,
        producer_ids: Arc<ProducerIds>,
        transactions: Arc<Transactions>,
        tenants: Arc<Tenants>,
        schemas: Arc<Schemas>,
        queues: Arc<dyn QueueCoordinators>,
    ) -> Self {
        Self {
            node,
            metadata,
            producer_ids,
            ownership,
            router,
            transactions,
            tenants,
            schemas,
            violation_log: schemas::ViolationLog::default(),
            rooms: room::Rooms::new(queues),
        }
    }

    /// The tenants, whose storage limits apply to writes.
    pub fn tenants(&self) -> &Arc<Tenants> {
        &self.tenants
    }
}
