//! The parts that most others are built on.

use std::sync::Arc;

use crate::{metadata::Metadata, node::Node, ownership::Ownership, routing::Router};

/// What a part needs to serve this broker's partitions and to reach those of others.
#[derive(Clone)]
pub struct Common {
    /// This broker's identity, configuration, clock and metrics.
    pub node: Arc<Node>,
    /// The metadata and its quorum.
    pub metadata: Arc<Metadata>,
    /// The partitions that this broker owns.
    pub ownership: Arc<Ownership>,
    /// The way to other brokers.
    pub router: Arc<Router>,
}
