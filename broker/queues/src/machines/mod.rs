//! Runs the pure state of queues on the partitions of the state topic, and on one coordinator without a log for temporary queues.

pub(super) mod activity;
pub mod backup;
mod ends;
pub(super) mod feeds;
mod inherit;
pub(super) mod machine;
mod polls;
mod redrives;
pub(super) mod reports;
mod run;
mod sessions;
mod visits;
mod waiting;
pub(super) mod withheld;

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_broker_base::{
    coordinator::{
        handle::{Coordinators, Handle},
        volatile::Volatile,
    },
    memory::Pool,
    metadata::Metadata,
    node::Node,
    ownership::Ownership,
};
use tidemill_broker_topics::groups::Groups;
use tidemill_runtime::Opaque;

use self::{activity::Activities, ends::KnownEnds, machine::QueueMachine, reports::Reports};
use super::{base::Base, catalog::Catalog};

/// The state machines of the queues that this broker coordinates.
pub struct Machines {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    groups: Arc<Groups>,
    catalog: Arc<Catalog>,
    coordinators: Coordinators<QueueMachine>,
    /// The state machine of all temporary queues, and its runner until that is started.
    temporary: Opaque<Handle<QueueMachine>>,
    volatile: Opaque<Mutex<Option<Volatile<QueueMachine>>>>,
    active: Arc<Activities>,
    /// The memory of indexes and deliveries.
    pool: Pool,
    ends: Arc<KnownEnds>,
    reports: Arc<Reports>,
}

impl Machines {
    pub(super) fn new(base: &Base) -> Self {
        let (volatile, temporary) = Volatile::new();
        Self {
            coordinators: Coordinators::default(),
            temporary: Opaque::new(temporary),
            volatile: Opaque::new(Mutex::new(Some(volatile))),
            active: Arc::default(),
            pool: base.node.pools().queue_state.clone(),
            ends: Arc::default(),
            reports: Arc::default(),
            node: base.node.clone(),
            metadata: base.metadata.clone(),
            ownership: base.ownership.clone(),
            groups: base.groups.clone(),
            catalog: base.catalog.clone(),
        }
    }

    /// For a test that runs the state machine of the temporary queues itself.
    #[cfg(test)]
    pub(super) fn with_temporary(self, handle: Handle<QueueMachine>) -> Self {
        Self { temporary: Opaque::new(handle), ..self }
    }

    /// The state machine of all temporary queues.
    pub(super) fn temporary(&self) -> &Handle<QueueMachine> {
        &self.temporary
    }

    pub(super) fn ends(&self) -> &KnownEnds {
        &self.ends
    }

    pub(super) fn reports(&self) -> &Reports {
        &self.reports
    }

    pub(super) fn memory_used(&self) -> u64 {
        self.pool.used()
    }

    /// Forgets what no queue needs any more.
    pub(super) fn sweep(&self) {
        self.active.lock().retain(|_, activity| activity.strong_count() > 0);
        let handles = self.coordinators.all();
        let is_paused = handles.iter().any(|(_, handle)| !handle.is_serving() || handle.disks_are_full());
        let table = self.metadata.mirror().table();
        self.ends.sweep(|id| table.topic(id.topic).is_some(), is_paused);
    }
}
