//! The messages of one queue that are withheld because they wait for the bucket.

use std::collections::BTreeMap;

use tidemill_queue::Grant;
use tidemill_types::PartitionId;

use super::{activity::Activity, machine::Changes};
use crate::error::RequestError;

/// The partitions of a queue whose offloaded messages are withheld.
#[derive(Default)]
pub(in crate::queues) struct Withheld(pub(in crate::queues) BTreeMap<PartitionId, Stall>);

pub(in crate::queues) struct Stall {
    /// The messages before this offset are withheld.
    pub(in crate::queues) end: u64,
    pub(in crate::queues) error: RequestError,
}

impl Activity {
    /// Whether the request's next grant leaves this message out. A lease that a retry has found again is not undone, so that
    /// request would get it once more.
    pub(in crate::queues) fn passes_over(&self, id: PartitionId, grant: &Grant) -> bool {
        grant.repeats == 0 && self.withheld.lock().0.get(&id).is_some_and(|stall| grant.offset < stall.end)
    }

    /// Why any messages are withheld.
    pub(in crate::queues) fn bucket_error(&self) -> Option<RequestError> {
        self.withheld.lock().0.values().next().map(|stall| stall.error.clone())
    }

    /// Call it while `withheld` is locked, so that the coordinator sees the changes in the same order.
    pub(in crate::queues) fn withhold_before(&self, id: PartitionId, end: u64) -> Result<(), RequestError> {
        let name = self.name.clone();
        self.handle.submit(move |machine, _| {
            if let Some(partition) = machine.store.partition_mut(&name, id) {
                partition.withhold_before(end);
            }
            Changes::of(Vec::new(), name)
        })
    }

    /// Returns false if the coordinator is too busy.
    pub(in crate::queues) fn release_withheld(&self, id: PartitionId) -> bool {
        let mut withheld = self.withheld.lock();
        let is_released = self.withhold_before(id, 0).is_ok();
        if is_released {
            withheld.0.remove(&id);
        }
        is_released
    }
}
