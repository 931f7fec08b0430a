//! The tail cache: recent entries by reference, one budget over all partitions of a broker.
//!
//! Entries come in when they are acknowledged and leave oldest first. Catch-up reads neither fill nor evict it.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use parking_lot::Mutex;

/// The entries of dropped partitions are removed once they are this fraction of all, because that visits every entry.
const DROPPED_DIVISOR: usize = 8;
/// New entries ask for the limit again after this many bytes, because asking takes the lock of the broker's memory budget.
const REFRESH_BYTES: u64 = 64 << 10;

/// A partition's part of the cache.
pub(crate) trait Tail: Send + Sync {
    /// Drops the oldest entry.
    fn evict_oldest(&self);
}

/// Budget and order of eviction.
///
/// Locks: the queue's lock is never held while a partition's tail is locked, so that partitions may evict from each
/// other.
pub(crate) struct TailCache {
    /// Given the bytes in use, returns how many it may have.
    limit: Box<dyn Fn(u64) -> u64 + Send + Sync>,
    /// Its latest result.
    known_limit: AtomicU64,
    /// The bytes that were admitted since then.
    unreported: AtomicU64,
    used: AtomicU64,
    hits: AtomicU64,
    misses: AtomicU64,
    queue: Mutex<VecDeque<(Weak<dyn Tail>, u64)>>,
    /// Entries whose partitions were dropped since the last removal. Some may have been evicted since.
    dropped: AtomicUsize,
}

impl TailCache {
    pub(crate) fn new(limit: impl Fn(u64) -> u64 + Send + Sync + 'static) -> Arc<Self> {
        let zero = || AtomicU64::new(0);
        Arc::new(Self {
            limit: Box::new(limit),
            known_limit: zero(),
            unreported: AtomicU64::new(REFRESH_BYTES),
            used: zero(),
            hits: zero(),
            misses: zero(),
            queue: Mutex::default(),
            dropped: AtomicUsize::new(0),
        })
    }

    /// Counts a read that was, or was not, answered from it.
    pub(crate) fn count(&self, hit: bool) {
        (if hit { &self.hits } else { &self.misses }).fetch_add(1, Ordering::Relaxed);
    }

    /// Reads answered from it, and reads that went on to bookies.
    pub(crate) fn reads(&self) -> (u64, u64) {
        (self.hits.load(Ordering::Relaxed), self.misses.load(Ordering::Relaxed))
    }

    /// Bytes of the entries in it; those of a partition that was dropped count until they are removed or evicted.
    pub(crate) fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// Notes entries of these sizes that a partition has put into its tail, and evicts what is too much. The caller
    /// holds no tail's lock.
    pub(crate) fn admit(&self, tail: &Weak<dyn Tail>, sizes: &[u64]) {
        let added: u64 = sizes.iter().sum();
        // Counted before another thread can find and evict them: the count never falls below what is queued.
        let used = self.used.fetch_add(added, Ordering::SeqCst) + added;
        self.queue.lock().extend(sizes.iter().map(|s| (tail.clone(), *s)));
        if self.unreported.fetch_add(added, Ordering::Relaxed) + added >= REFRESH_BYTES {
            self.evict(used);
        } else {
            self.evict_to(used, self.known_limit.load(Ordering::Relaxed));
        }
    }

    /// A partition with this many entries is being dropped.
    pub(crate) fn note_dropped(&self, entries: usize) {
        self.dropped.fetch_add(entries, Ordering::Relaxed);
    }

    /// Removes the entries of dropped partitions if there are enough of them. Each keeps the allocation of its tail.
    pub(crate) fn remove_dropped(&self) {
        let (mut queue, dropped) = (self.queue.lock(), self.dropped.load(Ordering::Relaxed));
        if dropped == 0 || dropped < queue.len() / DROPPED_DIVISOR {
            return;
        }
        self.dropped.fetch_sub(dropped, Ordering::Relaxed);
        let mut freed = 0;
        queue.retain(|(tail, size)| {
            let is_dropped = tail.strong_count() == 0;
            if is_dropped {
                freed += size;
            }
            !is_dropped
        });
        let len = queue.len();
        queue.shrink_to(2 * len);
        self.used.fetch_sub(freed, Ordering::SeqCst);
    }

    /// Asks for the current limit, and evicts until `used` is within it. The caller holds no tail's lock.
    pub(crate) fn evict(&self, used: u64) {
        let limit = (self.limit)(used);
        self.known_limit.store(limit, Ordering::Relaxed);
        self.unreported.store(0, Ordering::Relaxed);
        self.evict_to(used, limit);
    }

    fn evict_to(&self, mut used: u64, limit: u64) {
        while used > limit {
            let Some((tail, size)) = self.queue.lock().pop_front() else { return };
            if let Some(tail) = tail.upgrade() {
                tail.evict_oldest();
            }
            used = self.used.fetch_sub(size, Ordering::SeqCst) - size;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Count(AtomicU64);

    impl Tail for Count {
        fn evict_oldest(&self) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_entries_of_dropped_partitions_leave_before_their_turn() {
        let cache = TailCache::new(|_| 1_000);
        let [kept, dropped] = [0; 2].map(|count| Arc::new(Count(AtomicU64::new(count))));
        for tail in [&kept, &dropped, &kept] {
            cache.admit(&(Arc::downgrade(tail) as Weak<dyn Tail>), &[10, 20]);
        }
        drop(dropped);
        cache.note_dropped(2);
        cache.remove_dropped();
        assert_eq!((cache.used(), cache.queue.lock().len()), (60, 4));
        assert_eq!(kept.0.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn small_entries_rarely_ask_for_the_limit_and_soon_follow_a_lower_one() {
        let asked = Arc::new(AtomicU64::new(0));
        let counter = asked.clone();
        let limit = move |_| if counter.fetch_add(1, Ordering::Relaxed) == 0 { 1 << 20 } else { 2_048 };
        let cache = TailCache::new(limit);
        let tail = Arc::new(Count(AtomicU64::new(0)));
        for _ in 0..1_000 {
            cache.admit(&(Arc::downgrade(&tail) as Weak<dyn Tail>), &[512]);
            assert!(cache.used() <= REFRESH_BYTES);
        }
        assert_eq!(asked.load(Ordering::Relaxed), 8);
        assert_eq!(cache.used(), 2_048);
    }

    #[test]
    fn the_oldest_of_all_partitions_leaves_first() {
        let cache = TailCache::new(|_| 100);
        let tails = [Arc::new(Count(AtomicU64::new(0))), Arc::new(Count(AtomicU64::new(0)))];
        let weak: Vec<Weak<dyn Tail>> = tails.iter().map(|t| Arc::downgrade(t) as Weak<dyn Tail>).collect();
        cache.admit(&weak[0], &[40, 40]);
        cache.admit(&weak[1], &[20]);
        assert_eq!(cache.used(), 100);
        cache.admit(&weak[1], &[50]);
        assert_eq!((tails[0].0.load(Ordering::Relaxed), tails[1].0.load(Ordering::Relaxed)), (2, 0));
        assert_eq!(cache.used(), 70);
        drop(tails);
        cache.admit(&weak[0], &[100]);
        assert_eq!(cache.used(), 100, "entries of dropped partitions leave as well");
    }
}
