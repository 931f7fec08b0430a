//! Deadlines by key, so that one task serves many objects and visits only those that are due.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

/// At most one deadline for each key. Keys with the same deadline leave in their own order, so a simulation repeats exactly.
///
/// `T` is the type of a deadline. A state machine that is given the time uses its own type, and calls [`Self::pop_due`].
#[derive(Clone, Debug)]
pub struct TimerQueue<K, T = Instant> {
    by_key: BTreeMap<K, T>,
    by_time: BTreeSet<(T, K)>,
}

impl<K, T> Default for TimerQueue<K, T> {
    fn default() -> Self {
        Self { by_key: BTreeMap::new(), by_time: BTreeSet::new() }
    }
}

impl<K: Ord + Clone, T: Ord + Copy> TimerQueue<K, T> {
    /// Sets the key's deadline, and replaces the one that it had.
    pub fn set(&mut self, key: K, at: T) {
        if let Some(old) = self.by_key.insert(key.clone(), at) {
            self.by_time.remove(&(old, key.clone()));
        }
        self.by_time.insert((at, key));
    }

    /// Sets the key's deadline, unless it already has one that is no later.
    pub fn set_if_earlier(&mut self, key: K, at: T) {
        if self.by_key.get(&key).is_none_or(|old| at < *old) {
            self.set(key, at);
        }
    }

    /// Removes the key's deadline, if it has one.
    pub fn remove(&mut self, key: &K) {
        if let Some((key, at)) = self.by_key.remove_entry(key) {
            self.by_time.remove(&(at, key));
        }
    }

    /// The earliest deadline, or `None` if the queue is empty.
    #[must_use]
    pub fn next_deadline(&self) -> Option<T> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes and returns the key with the earliest deadline, if that is at or before `now`.
    pub fn pop_due(&mut self, now: T) -> Option<K> {
        self.next_deadline().filter(|at| *at <= now)?;
        let (_, key) = self.by_time.pop_first()?;
        self.by_key.remove(&key);
        Some(key)
    }
}

impl<K: Ord + Clone> TimerQueue<K> {
    /// Waits for the earliest deadline, and removes and returns its key. It never returns while the queue is empty.
    ///
    /// Cancelling it loses no key, so a task can select between it and the events that set deadlines.
    pub async fn next_due(&mut self) -> K {
        loop {
            if let Some(key) = self.pop_due(Instant::now()) {
                return key;
            }
            match self.next_deadline() {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_key_has_one_deadline_and_ties_leave_in_key_order() {
        let mut timers = TimerQueue::default();
        for (key, at) in [("c", 5), ("b", 1), ("a", 9), ("gone", 2), ("late", 3)] {
            timers.set(key, at);
        }
        timers.set("late", 20);
        timers.set_if_earlier("a", 5);
        timers.set_if_earlier("b", 7);
        timers.remove(&"gone");
        assert_eq!(timers.pop_due(0), None);
        assert_eq!(std::iter::from_fn(|| timers.pop_due(10)).collect::<Vec<_>>(), ["b", "a", "c"]);
        assert_eq!(timers.next_deadline(), Some(20));
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_wait_loses_no_key() {
        let start = Instant::now();
        let mut timers = TimerQueue::default();
        timers.set(1, start + Duration::from_secs(10));
        assert!(tokio::time::timeout(Duration::from_secs(9), timers.next_due()).await.is_err());
        assert_eq!(timers.next_due().await, 1);
        assert_eq!(start.elapsed(), Duration::from_secs(10));
        assert!(tokio::time::timeout(Duration::from_secs(1_000), timers.next_due()).await.is_err());
    }
}
