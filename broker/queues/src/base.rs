//! The parts of the broker that queues are built on.

use std::sync::Arc;

use tidemill_broker_base::{
    metadata::Metadata, node::Node, ownership::Ownership, routing::Router, tenants::Tenants,
};
use tidemill_broker_topics::{
    admin::Admin, control::Control, fetch::Reads, groups::Groups, messages::Messages, produce::Writes,
};

use super::{calls::QueueCalls, catalog::Catalog};

/// Each part of queues keeps those that it uses. `catalog` and `calls` exist before the others, because `writes` needs them.
pub struct Base {
    /// This broker's identity, configuration, clock and metrics.
    pub node: Arc<Node>,
    /// The metadata and its quorum.
    pub metadata: Arc<Metadata>,
    /// The partitions that this broker owns.
    pub ownership: Arc<Ownership>,
    /// The tenants and their limits.
    pub tenants: Arc<Tenants>,
    /// The way to other brokers.
    pub router: Arc<Router>,
    /// Fetching, and looking up offsets.
    pub reads: Arc<Reads>,
    /// Consumer groups and committed offsets.
    pub groups: Arc<Groups>,
    /// Producing.
    pub writes: Arc<Writes>,
    /// Publishing and consuming for a client.
    pub messages: Arc<Messages>,
    /// The administration of topics.
    pub admin: Arc<Admin>,
    /// The desired state of topics.
    pub control: Arc<Control>,
    /// The definitions of the queues.
    pub catalog: Arc<Catalog>,
    /// Requests to the broker that is responsible for a queue.
    pub calls: Arc<QueueCalls>,
}
