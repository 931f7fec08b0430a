//! Temporary queues. One has no topic and no stored state: it is in the memory of the broker that declared it, and ends
//! with that broker's session. That broker runs all of them on one state machine without a log.

pub(super) mod lifetime;
mod owner;
mod policies;
mod put;

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_broker_base::{metadata::Metadata, node::Node, tenants::Tenants};
use tidemill_routing::policy::VirtualHosts;
use tokio::sync::Notify;

pub use self::owner::QueueOwner;
use super::{base::Base, calls::QueueCalls, catalog::Catalog, machines::Machines};

/// Creates, fills and ends the temporary queues of this broker.
pub struct TemporaryQueues {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    tenants: Arc<Tenants>,
    catalog: Arc<Catalog>,
    calls: Arc<QueueCalls>,
    machines: Arc<Machines>,
    /// Signals that a queue has ended, and that its record is left in the metadata.
    orphaned: Notify,
    /// Signals that a queue has ended, whose record is probably being deleted.
    ended: Notify,
    /// The policies that all queues were last compared with.
    followed: Mutex<VirtualHosts>,
}

impl TemporaryQueues {
    pub(super) fn new(base: &Base, machines: Arc<Machines>) -> Self {
        Self {
            orphaned: Notify::new(),
            ended: Notify::new(),
            followed: Mutex::default(),
            node: base.node.clone(),
            metadata: base.metadata.clone(),
            tenants: base.tenants.clone(),
            catalog: base.catalog.clone(),
            calls: base.calls.clone(),
            machines,
        }
    }
}
