//! Which of a consumer's partitions have their turn while it catches up.
//!
//! A consumer cannot begin with a response until all of it has arrived, so a response of 50 MiB would make it and the servers take
//! turns. Even shares of a small response would multiply the reads instead. So a response has full reads of a few partitions.

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_types::PartitionId;

/// A response has about this many full reads.
pub(super) const READS_PER_RESPONSE: usize = 4;
/// A consumer with a lower limit for each partition gets more partitions, and not smaller responses.
const MIN_READ_BYTES: usize = 1 << 20;

/// Remembers between the fetches of one consumer which partition is next. Clones share that.
#[derive(Clone, Debug, Default)]
pub struct Rotation(Arc<Mutex<Turn>>);

#[derive(Debug, Default)]
struct Turn {
    /// An id and not a place in the request, because clients reorder their partitions and leave some out.
    next: Option<PartitionId>,
    is_overdue: bool,
}

impl Rotation {
    /// Sorts partitions into the order in which they are read.
    pub(super) fn arrange(&self, partitions: &mut [(PartitionId, usize)]) {
        let next = self.0.lock().next;
        partitions.sort_unstable_by_key(|&(id, index)| (Some(id) < next, id, index));
    }

    /// Whether partitions at the tail left no room for the others in the previous response.
    pub(super) fn is_overdue(&self) -> bool {
        self.0.lock().is_overdue
    }

    /// Notes that the first `served` of the arranged partitions have had their turn.
    pub(super) fn advance(&self, partitions: &[(PartitionId, usize)], served: usize) {
        let mut turn = self.0.lock();
        turn.is_overdue = served == 0;
        if let Some(&(next, _)) = partitions.get(served) {
            turn.next = Some(next);
        }
    }
}

/// The catch-up bytes of a response, for a consumer with this limit for each partition.
pub(super) fn response_bytes(partition_limit: usize) -> usize {
    READS_PER_RESPONSE * partition_limit.max(MIN_READ_BYTES)
}

/// How many more reads of `read_bytes` come closest to `about` bytes, and bring `at_least` bytes.
pub(super) fn reads_for(about: usize, at_least: usize, read_bytes: usize) -> usize {
    ((about + read_bytes / 2) / read_bytes).max(at_least.div_ceil(read_bytes))
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    /// Serves `count` of the listed partitions, and returns those.
    fn serve(rotation: &Rotation, listed: &[u32], count: usize) -> Vec<u32> {
        let id = |&index: &u32| PartitionId { topic: TopicId(1), index };
        let mut partitions: Vec<_> = listed.iter().map(id).zip(0..).collect();
        rotation.arrange(&mut partitions);
        rotation.advance(&partitions, count);
        partitions[..count].iter().map(|(id, _)| id.index).collect()
    }

    #[test]
    fn every_partition_has_its_turn_however_the_client_lists_them() {
        let rotation = Rotation::default();
        assert_eq!(serve(&rotation, &[4, 3, 2, 1, 0], 2), [0, 1]);
        assert_eq!(serve(&rotation, &[1, 0, 4, 3], 1), [3]);
        assert_eq!(serve(&rotation, &[0, 1, 2, 3, 4], 4), [4, 0, 1, 2]);
        assert!(!rotation.is_overdue());
        assert!(serve(&rotation, &[0, 1, 2, 3, 4], 0).is_empty() && rotation.is_overdue());
        assert_eq!(serve(&rotation, &[0, 1, 2, 3, 4], 1), [3]);
    }

    #[test]
    fn a_response_is_close_to_its_size_and_never_below_the_minimum() {
        assert_eq!([64 << 10, 1 << 20, 8 << 20].map(response_bytes), [4 << 20, 4 << 20, 32 << 20]);
        assert_eq!([400, 149, 49].map(|about| reads_for(about, 0, 100)), [4, 1, 0]);
        assert_eq!([1, 601].map(|at_least| reads_for(0, at_least, 100)), [1, 7]);
    }
}
