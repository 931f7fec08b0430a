//! The parts that most others are built on.

use std::sync::Arc;

use crate::{metadata::Metadata, node::Node, ownership::Ownership, routing::Router};

/// What a part needs to serve this broker's partitions and to reach those of others.
#[derive(Clone)]
pub(crate) struct Common {
    pub(crate) node: Arc<Node>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) ownership: Arc<Ownership>,
    pub(crate) router: Arc<Router>,
}
