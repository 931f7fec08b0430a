//! Reading by partition and offset.

mod browse;
mod items;
mod known_ends;
mod largest_timestamp;
mod list_offsets;
mod open_transactions;
mod partition_offsets;
mod poll;
mod read;
mod records;
mod redriven;
mod room;
mod share;
mod stream;

use std::sync::Arc;

use self::known_ends::KnownEnds;
use crate::{memory::Memory, metadata::Metadata, node::Node, ownership::Ownership, routing::Router};

/// Reads records and looks up offsets.
pub struct Reads {
    node: Arc<Node>,
    memory: Arc<Memory>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    known_ends: KnownEnds,
}

impl Reads {
    pub(crate) fn new(
        node: Arc<Node>,
        memory: Arc<Memory>,
        metadata: Arc<Metadata>,
        ownership: Arc<Ownership>,
        router: Arc<Router>,
    ) -> Self {
        Self { known_ends: KnownEnds::default(), node, memory, metadata, ownership, router }
    }
}
