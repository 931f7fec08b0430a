//! Remembers where the partitions of queues ended. Once a topic is deleted, nothing else tells how many records a queue had
//! left to read in it.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_meta_client::MetaTable;
use tidemill_types::PartitionId;
use tokio::time::Instant;

/// How long the end of a deleted partition is kept for coordinators that are paused.
const KEEP: Duration = Duration::from_secs(600);

struct End {
    offset: u64,
    /// When the partition was last known to exist.
    seen: Instant,
}

#[derive(Default)]
pub(in crate::queues) struct KnownEnds(Mutex<BTreeMap<PartitionId, End>>);

impl KnownEnds {
    pub(in crate::queues) fn note(&self, ends: impl Iterator<Item = (PartitionId, u64)>) {
        let (mut known, seen) = (self.0.lock(), Instant::now());
        for (id, offset) in ends {
            let end = known.entry(id).or_insert(End { offset, seen });
            end.offset = end.offset.max(offset);
        }
    }

    pub(in crate::queues) fn get(&self, id: PartitionId) -> Option<u64> {
        self.0.lock().get(&id).map(|end| end.offset)
    }

    /// Forgets the partitions that were deleted long ago.
    pub(in crate::queues) fn sweep(&self, table: &MetaTable) {
        let now = Instant::now();
        self.0.lock().retain(|id, end| {
            if table.topic(id.topic).is_some() {
                end.seen = now;
            }
            now < end.seen + KEEP
        });
    }
}
