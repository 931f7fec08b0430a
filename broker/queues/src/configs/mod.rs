//! The configurations of consumer groups, share groups and queues.

pub(super) mod change;
pub(super) mod checks;
mod gate;
mod groups;
mod policies;
mod replicas;
mod session_timeout;
mod take_over;

use std::sync::Arc;

use tidemill_broker_base::{metadata::Metadata, node::Node};
use tidemill_broker_topics::{admin::Admin, fetch::Reads, groups::Groups, produce::Writes};

use super::{base::Base, calls::QueueCalls, catalog::Catalog, sends::Sends};

/// Validates and stores the configurations of groups, which may define queues.
pub struct GroupConfigs {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    reads: Arc<Reads>,
    groups: Arc<Groups>,
    writes: Arc<Writes>,
    admin: Arc<Admin>,
    catalog: Arc<Catalog>,
    calls: Arc<QueueCalls>,
    sends: Arc<Sends>,
}

impl GroupConfigs {
    pub(super) fn new(base: &Base, sends: Arc<Sends>) -> Self {
        Self {
            node: base.node.clone(),
            metadata: base.metadata.clone(),
            reads: base.reads.clone(),
            groups: base.groups.clone(),
            writes: base.writes.clone(),
            admin: base.admin.clone(),
            catalog: base.catalog.clone(),
            calls: base.calls.clone(),
            sends,
        }
    }
}
