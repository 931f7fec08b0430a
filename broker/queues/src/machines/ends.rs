//! Remembers where the partitions of queues ended. Once a topic is deleted, nothing else tells how many records a queue had
//! left to read in it.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_types::PartitionId;
use tokio::time::Instant;

/// How long the end of a deleted partition is kept for coordinators that are paused.
const KEEP: Duration = Duration::from_secs(600);
/// Otherwise it is kept for this many sweeps, which are seconds apart. A coordinator notices a deletion at its next tick.
const GRACE_SWEEPS: u32 = 5;

struct End {
    offset: u64,
    /// When a sweep first found the partition deleted.
    missed: Option<Instant>,
    /// The sweeps in a row that found it deleted and no coordinator paused.
    sweeps: u32,
}

#[derive(Default)]
pub(crate) struct KnownEnds(Mutex<BTreeMap<PartitionId, End>>);

impl KnownEnds {
    pub(crate) fn note(&self, ends: impl Iterator<Item = (PartitionId, u64)>) {
        let mut known = self.0.lock();
        for (id, offset) in ends {
            let end = known.entry(id).or_insert(End { offset, missed: None, sweeps: 0 });
            end.offset = end.offset.max(offset);
        }
    }

    pub(crate) fn get(&self, id: PartitionId) -> Option<u64> {
        self.0.lock().get(&id).map(|end| end.offset)
    }

    /// Forgets the deleted partitions that the coordinators have had time to notice. `is_paused` says whether one of them is not
    /// running now.
    pub(crate) fn sweep(&self, exists: impl Fn(PartitionId) -> bool, is_paused: bool) {
        let now = Instant::now();
        self.0.lock().retain(|id, end| {
            let is_present = exists(*id);
            end.missed = (!is_present).then(|| end.missed.unwrap_or(now));
            end.sweeps = if is_present || is_paused { 0 } else { end.sweeps + 1 };
            end.sweeps < GRACE_SWEEPS && end.missed.is_none_or(|missed| now < missed + KEEP)
        });
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    const ID: PartitionId = PartitionId { topic: TopicId(1), index: 0 };

    fn after_sweeps(ends: &KnownEnds, sweeps: u32, exists: bool, is_paused: bool) -> Option<u64> {
        (0..sweeps).for_each(|_| ends.sweep(|_| exists, is_paused));
        ends.get(ID)
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_of_a_deleted_partition_is_kept_only_for_paused_coordinators() {
        let ends = KnownEnds::default();
        ends.note([(ID, 5)].into_iter());
        assert_eq!(after_sweeps(&ends, 100, true, false), Some(5));
        assert_eq!(after_sweeps(&ends, 100, false, true), Some(5));
        assert_eq!(after_sweeps(&ends, GRACE_SWEEPS - 1, false, false), Some(5));
        assert_eq!(after_sweeps(&ends, 1, false, false), None);

        ends.note([(ID, 5)].into_iter());
        tokio::time::advance(KEEP).await;
        assert_eq!(after_sweeps(&ends, 1, false, true), Some(5), "no sweep runs while nothing changes");
        tokio::time::advance(KEEP).await;
        assert_eq!(after_sweeps(&ends, 1, false, true), None);
    }
}
