//! Consumers, which get messages pushed to them and hold them without a timer.
//!
//! ```text
//! a front ── QueueChannel ── QueueLink, one for each queue ──updates, polls──> the queue's coordinator
//! ```
//!
//! The rules are in [`tidemill_queue::Link`] and [`tidemill_queue::Queue`]. Locks are taken in the order: the table of links or a
//! channel, then a link, then an inbox.

mod browse;
mod channel;
mod inbox;
mod link;
mod link_task;
mod presence;
mod receive;
mod receive_next;
mod state;
mod stream;
mod unsent;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicU64},
};

use parking_lot::Mutex;
use tidemill_broker_base::{metadata::Metadata, node::Node};
use tidemill_broker_topics::messages::Messages;
use tidemill_runtime::Opaque;
use tidemill_types::{GroupName, SessionId};

pub use self::{channel::QueueChannel, presence::WorkerPresence, unsent::UnsentLeases};
use self::{link::QueueLink, unsent::Undoer};
use super::{base::Base, calls::QueueCalls, catalog::Catalog};

/// A queue's name and ID, and this broker's session.
type LinkKey = (GroupName, u64, SessionId);

/// Receives, consumes and settles messages for the clients of this broker.
pub struct Consumers {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    messages: Arc<Messages>,
    catalog: Arc<Catalog>,
    calls: Arc<QueueCalls>,
    undoer: Arc<Undoer>,
    links: Opaque<Mutex<BTreeMap<LinkKey, Arc<QueueLink>>>>,
    /// The latest ID of a consumer or a link.
    last_id: AtomicU64,
    /// The latest number of an update. All links share it, so a new link continues after an earlier one to the same queue.
    last_update: AtomicU64,
}

impl Consumers {
    pub(super) fn new(base: &Base) -> Self {
        Self {
            links: Opaque::new(Mutex::default()),
            undoer: Arc::new(Undoer::new(base.node.clone(), base.calls.clone())),
            last_id: AtomicU64::new(0),
            last_update: AtomicU64::new(0),
            node: base.node.clone(),
            metadata: base.metadata.clone(),
            messages: base.messages.clone(),
            catalog: base.catalog.clone(),
            calls: base.calls.clone(),
        }
    }
}
