//! Runs the state machines of this broker.

use std::collections::BTreeMap;

use tidemill_broker_base::{coordinator::handle::Handle, metadata::Topic};
use tidemill_types::PartitionId;

use super::{Machines, machine::QueueMachine};
use crate::state_topic;

impl Machines {
    /// This broker's coordinators that do not serve, each with the reason.
    pub fn stopped_coordinators(&self) -> Vec<(PartitionId, String)> {
        self.coordinators.stopped(&self.metadata, &self.ownership, state_topic::NAME)
    }

    /// The coordinators that serve here, by the index of their partition.
    pub(crate) fn serving(&self) -> BTreeMap<u32, Handle<QueueMachine>> {
        self.coordinators.all().into_iter().filter(|(_, handle)| handle.is_serving()).collect()
    }

    /// Runs the state machines of the partitions of the state topic that this broker owns, until it is dropped.
    pub(crate) async fn run_stored(&self) {
        let empty = |_: &Topic, _| QueueMachine::new(self);
        let Self { node, metadata, ownership, coordinators, .. } = self;
        tidemill_broker_base::coordinator::host::run(
            node,
            metadata,
            ownership,
            state_topic::NAME,
            coordinators,
            empty,
        )
        .await;
    }

    /// Runs the state machine of the temporary queues until it is dropped. Only the first call does that.
    pub(crate) async fn run_temporary(&self) {
        let volatile = self.volatile.lock().take();
        if let Some(volatile) = volatile {
            volatile.run(QueueMachine::for_temporary(self), &**self.node.clock()).await;
        }
    }
}
