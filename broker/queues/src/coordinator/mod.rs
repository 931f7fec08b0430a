//! What requests do at a queue's coordinator.

mod browse;
mod catch_up;
mod chosen;
pub(super) mod counts;
mod deliver;
mod feed;
mod figures;
mod full;
pub(super) mod inspection;
mod length;
mod links;
pub(super) mod maintain;
mod mirrored;
mod receive_next;
pub(super) mod redrive;
mod redrive_group;
mod redrive_room;
mod selection;
mod share_offsets;
pub(super) mod share_records;
#[cfg(test)]
mod test_support;
mod work_report;
mod workers;

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_broker_base::{
    memory::Pool, metadata::Metadata, metrics::rates::Rates, node::Node, ownership::Ownership,
};
use tidemill_broker_topics::{admin::Admin, fetch::Reads, groups::Groups};
use tidemill_types::GroupName;

use self::{redrive_room::RedriveTurns, workers::Workers};
use super::{
    base::Base, bodies::Bodies, calls::QueueCalls, catalog::Catalog, machines::Machines, mover::Mover,
};

/// Serves the requests for the queues that this broker coordinates, and feeds them with new records.
pub struct Coordinator {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    reads: Arc<Reads>,
    groups: Arc<Groups>,
    admin: Arc<Admin>,
    catalog: Arc<Catalog>,
    calls: Arc<QueueCalls>,
    machines: Arc<Machines>,
    bodies: Arc<Bodies>,
    mover: Arc<Mover>,
    /// The memory of the feeds that read much at once.
    large_reads: Pool,
    acknowledged: Mutex<Rates<GroupName, 1>>,
    redrive_turns: RedriveTurns,
    workers: Mutex<Workers>,
}

impl Coordinator {
    pub(super) fn new(base: &Base, machines: Arc<Machines>, bodies: Arc<Bodies>, mover: Arc<Mover>) -> Self {
        Self {
            large_reads: base.node.pools().queue_reads.clone(),
            acknowledged: Mutex::default(),
            redrive_turns: RedriveTurns::default(),
            workers: Mutex::default(),
            node: base.node.clone(),
            metadata: base.metadata.clone(),
            ownership: base.ownership.clone(),
            reads: base.reads.clone(),
            groups: base.groups.clone(),
            admin: base.admin.clone(),
            catalog: base.catalog.clone(),
            calls: base.calls.clone(),
            machines,
            bodies,
            mover,
        }
    }

    /// Forgets the workers that are gone.
    pub(super) fn sweep_workers(&self) {
        self.workers.lock().sweep();
    }

    /// Frees the cached records of deleted partitions.
    pub(super) fn sweep(&self) {
        self.bodies.sweep(|id| self.metadata.mirror().table().partition(id).is_some());
    }
}
