//! Keeps the order of an idempotent producer's batches on a partition that does not know the producer.
//!
//! Such a partition accepts any sequence, as in Kafka. If it refuses one batch, for example because it is not ready, the batches
//! that the producer has already sent after that one must not be accepted in its place.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Mutex, MutexGuard, PoisonError},
};

use tidemill_partition_log::producers::Sequenced;

/// With more entries, all are forgotten. Most are of partitions that have moved to other brokers.
const MAX_ENTRIES: usize = 1_024;

/// The refused writes of one connection, for each producer and partition.
#[derive(Default)]
pub(crate) struct RefusedWrites(Mutex<HashMap<u64, Following>>);

/// The sequences that follow refused batches. They differ after a retry, because the producer may send a new batch next.
#[derive(Clone, Copy)]
struct Following {
    /// Follows the batch that was refused last.
    last: i32,
    /// Follows the newest of the refused batches.
    newest: i32,
}

/// A hash keeps the entries small. A collision costs the producer one retry at most.
fn key(partition: (&str, i32), batch: &Sequenced) -> u64 {
    let mut hasher = DefaultHasher::new();
    (partition, batch.id, batch.epoch).hash(&mut hasher);
    hasher.finish()
}

impl RefusedWrites {
    fn entries(&self) -> MutexGuard<'_, HashMap<u64, Following>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether `batch` directly follows a refused one. Its own retry does not, so a producer is never held up for ever.
    pub(crate) fn precede(&self, partition: (&str, i32), batch: &Sequenced) -> bool {
        let entries = self.entries();
        !entries.is_empty()
            && entries.get(&key(partition, batch)).is_some_and(|f| [f.last, f.newest].contains(&batch.first))
    }

    /// Notes that `batch` was refused, or may still be.
    pub(crate) fn insert(&self, partition: (&str, i32), batch: &Sequenced) {
        let mut entries = self.entries();
        if entries.len() >= MAX_ENTRIES {
            entries.clear();
        }
        let next = batch.last.wrapping_add(1) & i32::MAX;
        let following =
            entries.entry(key(partition, batch)).or_insert(Following { last: next, newest: next });
        following.last = next;
        if following.newest == batch.first {
            following.newest = next;
        }
    }

    /// Notes that the partition has taken `batch`, so that it now checks the producer's sequences itself.
    pub(crate) fn remove(&self, partition: (&str, i32), batch: &Sequenced) {
        let mut entries = self.entries();
        if !entries.is_empty() {
            entries.remove(&key(partition, batch));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: (&str, i32) = ("orders", 0);

    fn batch(first: i32) -> Sequenced {
        Sequenced { id: 7, epoch: 0, first, last: first + 1 }
    }

    #[test]
    fn only_the_batches_that_were_sent_after_a_refused_one_are_held_back() {
        let refused = RefusedWrites::default();
        refused.insert(PARTITION, &batch(10));
        assert!(!refused.precede(("orders", 1), &batch(12)));
        assert!(refused.precede(PARTITION, &batch(12)));
        refused.insert(PARTITION, &batch(12));
        assert_eq!([10, 12, 14].map(|first| refused.precede(PARTITION, &batch(first))), [false, false, true]);
        refused.remove(PARTITION, &batch(10));
        assert!(!refused.precede(PARTITION, &batch(14)));
    }

    #[test]
    fn a_new_batch_is_held_back_after_a_refused_retry() {
        let refused = RefusedWrites::default();
        for first in [10, 12, 10] {
            refused.insert(PARTITION, &batch(first));
        }
        assert_eq!([10, 12, 14].map(|first| refused.precede(PARTITION, &batch(first))), [false, true, true]);
    }
}
