//! The highest end offsets that this broker has seen.

use std::collections::HashMap;

use parking_lot::Mutex;
use tidemill_types::{Offset, PartitionId};

use super::Reads;

/// The cache of end offsets is cleared when it grows beyond this many partitions.
const MAX_KNOWN_ENDS: usize = 200_000;

/// End offsets only grow, so a commit up to a known one is valid without a request to the partition's owner.
#[derive(Default)]
pub(super) struct KnownEnds(Mutex<HashMap<PartitionId, Offset>>);

impl KnownEnds {
    /// The highest end offset that was seen for a partition.
    pub(super) fn get(&self, id: PartitionId) -> Option<Offset> {
        self.0.lock().get(&id).copied()
    }

    pub(super) fn remember(&self, id: PartitionId, end: Offset) {
        let mut known = self.0.lock();
        if known.len() >= MAX_KNOWN_ENDS && !known.contains_key(&id) {
            known.clear();
        }
        let highest = known.entry(id).or_insert(end);
        *highest = end.max(*highest);
    }
}

impl Reads {
    /// The partitions whose end offsets are cached.
    pub fn cached_partitions(&self) -> Vec<PartitionId> {
        self.known_ends.0.lock().keys().copied().collect()
    }

    /// Removes the end offset of a deleted partition.
    pub fn forget_partition(&self, id: PartitionId) {
        self.known_ends.0.lock().remove(&id);
    }
}
