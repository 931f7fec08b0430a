//! Share groups, as Kafka clients know them. A share group is a queue that reads the topics that its members subscribe to.
//!
//! ```text
//! the group's coordinator    members, in memory only; adds topics to the queue
//! any broker                 acquire, settle, offsets ──call──> the queue's coordinator
//! ```
//!
//! Every member may read every partition, so membership decides nothing about delivery, and a new coordinator learns it from
//! the next heartbeats. A lease stores the attempt that got it, and the attempt names the member and its session.

mod config;
mod limit;
mod members;
mod offsets;
mod records;
mod roster;

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_broker_base::{metadata::Metadata, node::Node, ownership::Ownership};
use tidemill_broker_topics::groups::Groups;

use self::roster::Roster;
use super::{base::Base, calls::QueueCalls, catalog::Catalog, configs::GroupConfigs};

/// Share groups: their members, settings, offsets and leased records.
pub struct ShareGroups {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    groups: Arc<Groups>,
    catalog: Arc<Catalog>,
    calls: Arc<QueueCalls>,
    configs: Arc<GroupConfigs>,
    share_members: Mutex<Roster>,
}

impl ShareGroups {
    pub(super) fn new(base: &Base, configs: Arc<GroupConfigs>) -> Self {
        Self {
            share_members: Mutex::new(Roster::new(base.node.pools().groups.empty(None))),
            node: base.node.clone(),
            metadata: base.metadata.clone(),
            ownership: base.ownership.clone(),
            groups: base.groups.clone(),
            catalog: base.catalog.clone(),
            calls: base.calls.clone(),
            configs,
        }
    }
}
