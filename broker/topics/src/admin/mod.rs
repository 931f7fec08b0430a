//! Inspecting and changing a cluster. Any broker serves these operations.

pub(crate) mod bookies;
mod create_topic;
mod delete_records;
mod describe;
mod empty;
mod force_close;
mod ledgers;
mod lookups;
pub mod members;
mod partition;
mod placement;
mod queue_rules;
mod quorum;
pub mod status;
mod topics;

use std::sync::Arc;

use tidemill_broker_base::{
    common::Common, metadata::Metadata, node::Node, ownership::Ownership, routing::Router,
};

/// Inspects and changes topics, bookies, ledgers and the quorum.
pub struct Admin {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
}

impl Admin {
    /// Creates the part.
    pub fn new(Common { node, metadata, ownership, router }: Common) -> Self {
        Self { node, metadata, ownership, router }
    }
}
