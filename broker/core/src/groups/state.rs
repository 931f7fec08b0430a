//! What a broker keeps in memory for consumer groups.

use std::collections::HashMap;

use parking_lot::Mutex;
use tidemill_types::{Offset, PartitionId};

use super::machine::GroupMachine;
use crate::coordinator::handle::Coordinators;

/// The cache of end offsets is cleared when it grows beyond this many partitions.
const MAX_KNOWN_ENDS: usize = 200_000;

#[derive(Default)]
pub(crate) struct Groups {
    pub(super) coordinators: Coordinators<GroupMachine>,
    /// End offsets only grow, so a commit up to a known one is valid without a request to the partition's owner.
    known_ends: Mutex<HashMap<PartitionId, Offset>>,
}

impl Groups {
    /// The highest end offset that was seen for a partition.
    pub(super) fn known_end(&self, id: PartitionId) -> Option<Offset> {
        self.known_ends.lock().get(&id).copied()
    }

    pub(super) fn remember_end(&self, id: PartitionId, end: Offset) {
        let mut known = self.known_ends.lock();
        if known.len() >= MAX_KNOWN_ENDS && !known.contains_key(&id) {
            known.clear();
        }
        let highest = known.entry(id).or_insert(end);
        *highest = end.max(*highest);
    }
}
