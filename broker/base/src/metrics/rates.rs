//! Recent rates by key, for lists. They are not exported, and cost nothing while nothing happens.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use tokio::time::Instant;

/// Rates are averages over this time.
pub const WINDOW: Duration = Duration::from_secs(30);

/// `N` amounts for each key that was active in the window.
#[derive(Debug)]
pub struct Rates<K, const N: usize> {
    /// The amounts of each sample with its time, the oldest first.
    slots: VecDeque<(Instant, BTreeMap<K, [u64; N]>)>,
}

impl<K, const N: usize> Default for Rates<K, N> {
    fn default() -> Self {
        Self { slots: VecDeque::new() }
    }
}

impl<K: Clone + Ord, const N: usize> Rates<K, N> {
    /// Adds what a periodic sample at `now` has found since the one before.
    pub fn add(&mut self, now: Instant, key: K, amounts: [u64; N]) {
        if self.slots.back().is_none_or(|(at, _)| now != *at) {
            self.slots.retain(|(at, _)| now < *at + WINDOW);
            self.slots.push_back((now, BTreeMap::new()));
        }
        if let Some((_, slot)) = self.slots.back_mut() {
            for (sum, amount) in slot.entry(key).or_insert([0; N]).iter_mut().zip(amounts) {
                *sum = sum.saturating_add(amount);
            }
        }
    }

    /// Frees the samples that have left the window, and the amounts of the keys that do not exist any more.
    pub fn prune(&mut self, now: Instant, exists: impl Fn(&K) -> bool) {
        self.slots.retain_mut(|(at, slot)| {
            slot.retain(|key, _| exists(key));
            now < *at + WINDOW && !slot.is_empty()
        });
    }

    /// The amounts of the samples in the window.
    pub(crate) fn sums(&self, now: Instant) -> BTreeMap<K, [u64; N]> {
        let current = self.slots.iter().filter(|(at, _)| now < *at + WINDOW);
        let mut sums = BTreeMap::new();
        for (key, amounts) in current.flat_map(|(_, slot)| slot) {
            for (sum, amount) in sums.entry(key.clone()).or_insert([0_u64; N]).iter_mut().zip(amounts) {
                *sum = sum.saturating_add(*amount);
            }
        }
        sums
    }

    /// The amounts of each key per second, averaged over the window.
    pub fn per_second(&self, now: Instant) -> BTreeMap<K, [f64; N]> {
        let rate = |sum: u64| sum as f64 / WINDOW.as_secs_f64();
        self.sums(now).into_iter().map(|(key, sums)| (key, sums.map(rate))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rounded(rates: &Rates<&'static str, 1>, now: Instant) -> Vec<String> {
        rates.per_second(now).into_iter().map(|(key, [rate])| format!("{key} {rate:.1}")).collect()
    }

    #[test]
    fn a_burst_is_averaged_over_the_window_and_then_forgotten() {
        let (mut rates, start) = (Rates::default(), Instant::now());
        rates.add(start, "a", [60]);
        rates.add(start + Duration::from_secs(10), "b", [15]);
        assert_eq!(rounded(&rates, start + Duration::from_secs(11)), ["a 2.0", "b 0.5"]);
        assert_eq!(rounded(&rates, start + Duration::from_secs(31)), ["b 0.5"]);
        assert!(rounded(&rates, start + Duration::from_secs(40)).is_empty());
    }

    #[test]
    fn deleted_keys_and_old_samples_are_freed_without_further_activity() {
        let (mut rates, start) = (Rates::default(), Instant::now());
        rates.add(start, "deleted", [60]);
        rates.add(start, "kept", [30]);
        rates.prune(start, |key| *key == "kept");
        assert_eq!(rounded(&rates, start), ["kept 1.0"]);
        rates.prune(start + WINDOW, |_| true);
        assert!(rates.slots.is_empty());
    }

    #[test]
    fn a_steady_rate_is_exact_and_needs_bounded_memory() {
        let (mut rates, start) = (Rates::default(), Instant::now());
        for second in (0..=100).step_by(5) {
            rates.add(start + Duration::from_secs(second), "a", [2_500]);
        }
        for second in [100, 104] {
            assert_eq!(rounded(&rates, start + Duration::from_secs(second)), ["a 500.0"]);
        }
        assert_eq!(rates.slots.len(), 6);
    }
}
