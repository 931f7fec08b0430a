//! A topic of a producer: its partitions, and where records without key go.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering},
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use super::{accumulator::Partition, memory::Share};

/// A topic of a producer: made once, used for every record.
#[derive(Clone, Debug)]
pub struct TopicHandle {
    pub(super) state: Arc<TopicState>,
}

impl TopicHandle {
    /// The topic's name.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        &self.state.name
    }

    /// Partitions as far as the producer knows.
    #[must_use]
    pub fn partitions(&self) -> u32 {
        self.state.layout.load().count()
    }

    /// Whether the producer has seen the topic deleted and created again. Records that it wrote before that are gone.
    #[must_use]
    pub fn was_recreated(&self) -> bool {
        self.state.recreated.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
pub(super) struct TopicState {
    pub(super) name: Arc<str>,
    /// The id of the topic that `layout` belongs to.
    pub(super) id: AtomicU64,
    /// Whether `id` has ever changed.
    pub(super) recreated: AtomicBool,
    /// Identity of the producer that made it.
    pub(super) producer: usize,
    /// Replaced only under the lock of the producer's topics.
    pub(super) layout: ArcSwap<Layout>,
    pub(super) sticky: Arc<Sticky>,
    pub(super) share: Arc<Share>,
    pub(super) max_message_bytes: AtomicUsize,
}

/// The partitions of a topic.
#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) partitions: Vec<Arc<Partition>>,
    /// Keys are routed over this many of them. After a growth, it is lower than their count until the older writes are resolved.
    pub(super) key_count: u32,
}

impl Layout {
    pub(super) fn count(&self) -> u32 {
        u32::try_from(self.partitions.len()).unwrap_or(u32::MAX)
    }
}

/// The partition of records without key: one until its batch is closed, so that batches fill.
#[derive(Debug, Default)]
pub(super) struct Sticky {
    current: AtomicU32,
    count: AtomicU32,
    has_moved: AtomicBool,
    /// The only partitions to use, in order. Empty: all of them.
    preferred: Mutex<Vec<u32>>,
}

impl Sticky {
    pub(super) fn current(&self) -> u32 {
        let current = self.current.load(Ordering::Relaxed);
        // A re-created topic may have fewer partitions.
        if current < self.count.load(Ordering::Relaxed) { current } else { 0 }
    }

    pub(super) fn set_count(&self, count: u32) {
        self.count.store(count, Ordering::Relaxed);
    }

    /// Uses only these sorted partitions from now on, or all if there are none. Records that have a partition keep it.
    pub(super) fn prefer(&self, mut partitions: Vec<u32>) {
        let count = self.count.load(Ordering::Relaxed);
        partitions.retain(|index| *index < count);
        let mut preferred = self.preferred.lock();
        if !partitions.is_empty() && !partitions.contains(&self.current()) {
            self.current.store(partitions[rand::random_range(0..partitions.len())], Ordering::Relaxed);
        }
        *preferred = partitions;
    }

    /// The batch of this partition was closed: another one is next. The first step is by chance, so that producers spread; then it goes
    /// round, since by chance batches pile up before one partition while others have nothing in flight.
    pub(super) fn leave(&self, index: u32) {
        let count = self.count.load(Ordering::Relaxed);
        if count > 1 && self.current() == index {
            let preferred = self.preferred.lock();
            if let Some(next) =
                preferred.get(preferred.partition_point(|p| *p <= index)).or(preferred.first())
            {
                self.current.store(*next, Ordering::Relaxed);
                return;
            }
            let step =
                if self.has_moved.swap(true, Ordering::Relaxed) { 1 } else { rand::random_range(1..count) };
            let other = (index + step) % count;
            self.current.store(other, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sticky_moves_only_when_its_batch_closes() {
        let s = Sticky::default();
        s.set_count(4);
        s.leave(3);
        assert_eq!(s.current(), 0);
        s.leave(0);
        assert_ne!(s.current(), 0);
        let mut turns = [0; 4];
        for _ in 0..400 {
            turns[s.current() as usize] += 1;
            s.leave(s.current());
        }
        assert_eq!(turns, [100; 4]);
    }

    #[test]
    fn sticky_keeps_to_the_preferred_partitions_while_there_are_any() {
        let s = Sticky::default();
        s.set_count(4);
        let turns = |preferred: &[u32]| {
            s.prefer(preferred.to_vec());
            let mut turns = [0; 4];
            for _ in 0..40 {
                turns[s.current() as usize] += 1;
                s.leave(s.current());
            }
            turns
        };
        assert_eq!(turns(&[1, 3, 4]), [0, 20, 0, 20]);
        assert_eq!(turns(&[2]), [0, 0, 40, 0]);
        assert!(!turns(&[]).contains(&0));
    }
}
