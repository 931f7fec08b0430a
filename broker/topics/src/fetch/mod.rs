//! Reading by partition and offset.

mod browse;
mod items;
mod known_ends;
mod largest_timestamp;
mod list_offsets;
mod lookups;
mod merge;
mod open_transactions;
mod partition_offsets;
mod partition_read;
mod poll;
mod read;
mod records;
mod redriven;
mod room;
mod rotation;
mod session;
mod share;
mod slow_reads;
mod stream;

use std::sync::Arc;

use tidemill_broker_base::{
    common::Common, metadata::Metadata, node::Node, ownership::Ownership, routing::Router,
};

pub(crate) use self::redriven::originals;
use self::{known_ends::KnownEnds, slow_reads::SlowReads};
pub use self::{
    poll::Fetch,
    redriven::{ORIGINAL_HEADER, group_recipient, original_of},
};
pub use self::{
    rotation::Rotation,
    session::{FetchSession, LogEnds, ReadPosition, SessionKey, SessionTopic},
};

/// Reads records and looks up offsets.
pub struct Reads {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    known_ends: KnownEnds,
    slow: Arc<SlowReads>,
}

impl Reads {
    /// Creates the part.
    pub fn new(Common { node, metadata, ownership, router }: Common) -> Self {
        let slow = SlowReads::new(node.pools().bucket_reads.clone());
        Self { known_ends: KnownEnds::default(), slow, node, metadata, ownership, router }
    }
}
