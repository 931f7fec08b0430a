//! The idempotent producers that moves are written with.
//!
//! A partition remembers each producer for a day. So they belong to the target and not to a queue, and short-lived queues leave
//! nothing behind in it.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_types::PartitionId;
use tokio::time::Instant;

/// An idle producer is dropped after this time, long before its partition forgets it.
const MAX_IDLE: Duration = Duration::from_secs(3_600);

/// A producer for one partition, whose earlier batches are all written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Producer {
    pub(super) id: i64,
    pub(super) next_sequence: i32,
}

/// The producers that no move is using, each with the time of its last one. A target has as many as it had moves at once.
#[derive(Default)]
pub(super) struct IdleProducers(Mutex<BTreeMap<PartitionId, Vec<(Producer, Instant)>>>);

impl IdleProducers {
    pub(super) fn take(&self, target: PartitionId) -> Option<Producer> {
        let (producer, since) = self.0.lock().get_mut(&target)?.pop()?;
        (since.elapsed() < MAX_IDLE).then_some(producer)
    }

    /// Call it only once the end of the producer's move is durable, so that no coordinator sends that move again.
    pub(super) fn put(&self, target: PartitionId, producer: Producer) {
        self.0.lock().entry(target).or_default().push((producer, Instant::now()));
    }

    /// Drops those that were idle for long, and those of deleted partitions.
    pub(super) fn sweep(&self, exists: impl Fn(PartitionId) -> bool) {
        self.0.lock().retain(|target, idle| {
            idle.retain(|(_, since)| since.elapsed() < MAX_IDLE);
            !idle.is_empty() && exists(*target)
        });
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    const PRODUCER: Producer = Producer { id: 7, next_sequence: 3 };

    fn target(topic: u64) -> PartitionId {
        PartitionId { topic: TopicId(topic), index: 0 }
    }

    #[tokio::test(start_paused = true)]
    async fn a_producer_serves_one_move_at_a_time_and_only_its_target() {
        let idle = IdleProducers::default();
        idle.put(target(1), PRODUCER);
        assert_eq!([2, 1, 1].map(|topic| idle.take(target(topic))), [None, Some(PRODUCER), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_producer_ends_with_its_target_or_when_it_is_idle_for_long() {
        let idle = IdleProducers::default();
        for topic in 1..=3 {
            idle.put(target(topic), PRODUCER);
        }
        idle.sweep(|id| id != target(1));
        assert_eq!(idle.0.lock().len(), 2);
        tokio::time::advance(MAX_IDLE).await;
        assert_eq!(idle.take(target(2)), None);
        idle.sweep(|_| true);
        assert!(idle.0.lock().is_empty());
    }
}
