//! The messages of one queue that are withheld because they wait for the bucket.

use std::collections::BTreeMap;

use tidemill_broker_base::error::RequestError;
use tidemill_queue::Grant;
use tidemill_types::PartitionId;

use super::{activity::Activity, machine::Changes};

/// The partitions of a queue whose offloaded messages are withheld.
#[derive(Default)]
pub(crate) struct Withheld(pub(crate) BTreeMap<PartitionId, Stall>);

pub(crate) struct Stall {
    /// The messages before this offset are withheld.
    pub(crate) end: u64,
    pub(crate) error: RequestError,
}

impl Activity {
    /// Whether the request's next grant leaves this message out. A lease that a retry has found again is not undone, so that
    /// request would get it once more.
    pub(crate) fn passes_over(&self, id: PartitionId, grant: &Grant) -> bool {
        grant.repeats == 0 && self.withheld.lock().0.get(&id).is_some_and(|stall| grant.offset < stall.end)
    }

    /// Why any messages are withheld.
    pub(crate) fn bucket_error(&self) -> Option<RequestError> {
        self.withheld.lock().0.values().next().map(|stall| stall.error.clone())
    }

    /// Call it while `withheld` is locked, so that the coordinator sees the changes in the same order.
    pub(crate) fn withhold_before(&self, id: PartitionId, end: u64) -> Result<(), RequestError> {
        let name = self.name.clone();
        self.handle.submit(move |machine, _| {
            if let Some(partition) = machine.store.partition_mut(&name, id) {
                partition.withhold_before(end);
            }
            Changes::of(Vec::new(), name)
        })
    }

    /// Returns false if the coordinator is too busy.
    pub(crate) fn release_withheld(&self, id: PartitionId) -> bool {
        let mut withheld = self.withheld.lock();
        let is_released = self.withhold_before(id, 0).is_ok();
        if is_released {
            withheld.0.remove(&id);
        }
        is_released
    }
}
