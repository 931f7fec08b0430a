//! Counters for a limited number of names, and one for the sum of all others. No I/O happens here, and no clock is read.
//!
//! Each amount is added to exactly one counter and never moves, so every counter only grows. Prometheus misses what a series gains
//! before its first scrape and after its last. A name that changes places is therefore exported for one more period, during
//! which its counter stands still and its traffic goes to the sum.

use std::{cmp::Reverse, collections::BTreeMap};

use super::meter::{Amounts, add_amounts, all_bytes};

/// The label of the sum. No topic or user can have this name.
pub(super) const OTHER: &str = "(other)";
/// A name takes the place of another if it has this many times the recent bytes, so that similar ones do not alternate.
const ADVANTAGE: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Entering,
    Counting,
    Leaving,
}

#[derive(Debug)]
struct Named {
    phase: Phase,
    totals: Amounts,
    /// Halved in each period.
    recent_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct LimitedCounters {
    named: BTreeMap<String, Named>,
    /// The recent bytes of the names in the sum. Each period begins with the largest of them only.
    candidates: BTreeMap<String, u64>,
    other: Amounts,
}

impl LimitedCounters {
    pub(super) fn add(&mut self, name: &str, amounts: &Amounts, limit: usize) {
        if self.named.len() < limit && !self.named.contains_key(name) && !self.candidates.contains_key(name) {
            let new = Named { phase: Phase::Counting, totals: Amounts::default(), recent_bytes: 0 };
            self.named.insert(name.to_owned(), new);
        }
        let (totals, recent_bytes) = match self.named.get_mut(name) {
            Some(Named { phase: Phase::Counting, totals, recent_bytes }) => (totals, recent_bytes),
            Some(Named { recent_bytes, .. }) => (&mut self.other, recent_bytes),
            None => (&mut self.other, self.candidates.entry(name.to_owned()).or_default()),
        };
        add_amounts(totals, amounts);
        *recent_bytes = recent_bytes.saturating_add(all_bytes(amounts));
    }

    /// Forgets the names that do not exist. What they have added to the sum stays there.
    pub(super) fn retain(&mut self, exists: &dyn Fn(&str) -> bool) {
        self.named.retain(|name, _| exists(name));
        self.candidates.retain(|name, _| exists(name));
    }

    /// Ends a period: completes the changes of the previous one, and begins those that make room for larger names.
    pub(super) fn end_period(&mut self, limit: usize) {
        let mut candidates: Vec<(String, u64)> = std::mem::take(&mut self.candidates).into_iter().collect();
        // A name that returns at once has never lost its series, so its counter must not restart.
        let mut left = BTreeMap::new();
        self.named.retain(|name, named| {
            let has_left = std::mem::replace(&mut named.phase, Phase::Counting) == Phase::Leaving;
            if has_left {
                candidates.push((name.clone(), named.recent_bytes));
                left.insert(name.clone(), named.totals);
            }
            !has_left
        });
        candidates.retain(|(_, bytes)| *bytes > 0);
        candidates.sort_by_key(|(_, bytes)| Reverse(*bytes));
        let vacant = limit.saturating_sub(self.named.len()).min(candidates.len());
        let mut waiting = candidates.split_off(vacant);
        waiting.truncate(limit);

        let mut smallest: Vec<&mut Named> = self.named.values_mut().collect();
        smallest.sort_by_key(|named| named.recent_bytes);
        for (named, (_, bytes)) in smallest.into_iter().zip(&waiting) {
            if *bytes > named.recent_bytes.saturating_mul(ADVANTAGE) {
                named.phase = Phase::Leaving;
            }
        }
        for (name, recent_bytes) in candidates {
            let totals = left.remove(&name).unwrap_or_default();
            self.named.insert(name, Named { phase: Phase::Entering, totals, recent_bytes });
        }
        for named in self.named.values_mut() {
            named.recent_bytes /= 2;
        }
        self.candidates = waiting.into_iter().map(|(name, bytes)| (name, bytes / 2)).collect();
    }

    /// Every counter with its label. The sum is always among them, so that Prometheus sees it start at zero.
    pub(super) fn series(&self) -> Vec<(String, Amounts)> {
        let named = self.named.iter().map(|(name, named)| (name.clone(), named.totals));
        named.chain([(OTHER.to_owned(), self.other)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(bytes: u64) -> Amounts {
        [1, bytes, 0, 0, 0, 0, 0, 0]
    }

    fn scrape(counters: &LimitedCounters) -> BTreeMap<String, u64> {
        counters.series().into_iter().map(|(name, totals)| (name, all_bytes(&totals))).collect()
    }

    fn names(counters: &LimitedCounters) -> Vec<String> {
        counters.series().into_iter().map(|(name, _)| name).collect()
    }

    #[test]
    fn the_largest_names_replace_the_smallest() {
        let mut counters = LimitedCounters::default();
        for _ in 0..3 {
            for (name, bytes) in [("small", 1), ("medium", 100), ("similar", 150), ("large", 1_000)] {
                counters.add(name, &written(bytes), 2);
            }
            counters.end_period(2);
        }
        assert_eq!(names(&counters), ["large", "medium", OTHER]);
    }

    /// It adds up the differences between scrapes, as `increase()` does.
    #[test]
    fn the_increases_of_all_series_add_up_while_names_change_places() {
        const LIMIT: usize = 3;
        let mut counters = LimitedCounters::default();
        for name in ["0", "1", "2"] {
            counters.add(name, &written(1), LIMIT);
        }
        let (mut last, mut sent, mut billed, mut entered) = (scrape(&counters), 0, 0, 0);
        for step in 0..400_u64 {
            for name in 0..20_u64 {
                let bytes = if name == step / 20 { 10_000 } else { 1 + name };
                counters.add(&name.to_string(), &written(bytes), LIMIT);
                sent += bytes;
            }
            if step % 4 == 3 {
                counters.end_period(LIMIT);
                assert!(counters.candidates.len() <= LIMIT);
            }
            let now = scrape(&counters);
            assert!(now.len() <= LIMIT + 1, "{now:?}");
            for (name, value) in &now {
                match last.get(name) {
                    Some(before) => billed += value.checked_sub(*before).unwrap(),
                    None => entered += 1,
                }
            }
            last = now;
        }
        assert_eq!(billed, sent);
        assert!(entered >= 10, "{entered}");
    }

    #[test]
    fn a_deleted_name_loses_its_series_and_the_sum_does_not_fall() {
        let mut counters = LimitedCounters::default();
        for name in ["a", "b", "c"] {
            counters.add(name, &written(10), 1);
        }
        counters.retain(&|name| name == "c");
        assert_eq!(scrape(&counters), BTreeMap::from([(OTHER.to_owned(), 20)]));
        counters.end_period(1);
        assert_eq!(scrape(&counters), BTreeMap::from([(OTHER.to_owned(), 20), ("c".to_owned(), 0)]));
    }

    #[test]
    fn with_a_limit_of_zero_there_is_only_the_sum() {
        let mut counters = LimitedCounters::default();
        counters.add("a", &written(10), 0);
        counters.end_period(0);
        assert_eq!(scrape(&counters), BTreeMap::from([(OTHER.to_owned(), 10)]));
        assert!(counters.candidates.is_empty());
    }
}
