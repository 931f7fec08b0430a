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

/// The refused writes of one connection: for each producer and partition, the sequence that follows the last one.
#[derive(Default)]
pub(crate) struct RefusedWrites(Mutex<HashMap<u64, i32>>);

/// A hash keeps the entries small. A collision costs the producer one retry at most.
fn key(partition: (&str, i32), batch: &Sequenced) -> u64 {
    let mut hasher = DefaultHasher::new();
    (partition, batch.id, batch.epoch).hash(&mut hasher);
    hasher.finish()
}

impl RefusedWrites {
    fn entries(&self) -> MutexGuard<'_, HashMap<u64, i32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether `batch` directly follows a refused one. Its own retry does not, so a producer is never held up for ever.
    pub(crate) fn precede(&self, partition: (&str, i32), batch: &Sequenced) -> bool {
        let mut entries = self.entries();
        !entries.is_empty() && entries.remove(&key(partition, batch)) == Some(batch.first)
    }

    /// Notes that `batch` was refused, or may still be.
    pub(crate) fn insert(&self, partition: (&str, i32), batch: &Sequenced) {
        let mut entries = self.entries();
        if entries.len() >= MAX_ENTRIES {
            entries.clear();
        }
        entries.insert(key(partition, batch), batch.last.wrapping_add(1) & i32::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_batches_that_were_sent_after_a_refused_one_are_held_back() {
        let batch = |first| Sequenced { id: 7, epoch: 0, first, last: first + 1 };
        let (refused, partition) = (RefusedWrites::default(), ("orders", 0));
        refused.insert(partition, &batch(10));
        assert!(!refused.precede(("orders", 1), &batch(12)));
        assert!(refused.precede(partition, &batch(12)));
        refused.insert(partition, &batch(12));
        assert_eq!([10, 12, 14].map(|first| refused.precede(partition, &batch(first))), [false; 3]);
    }
}
