//! Points in time for offsets.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// The memory of one run in both trees, whose nodes are about half full.
const RUN_BYTES: u64 = 96;

/// At most one time for each offset, in ms since the Unix epoch. Consecutive offsets with the same time are one run, so a
/// batch usually costs as much as one message.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timers {
    /// The end and the time of each run, by its first offset.
    runs: BTreeMap<u64, (u64, i64)>,
    by_time: BTreeSet<(i64, u64)>,
    len: u64,
}

impl Timers {
    pub(crate) fn set(&mut self, mut offsets: Range<u64>, at_ms: i64) {
        self.remove(offsets.clone());
        if let Some((before, _)) = self
            .last_before(offsets.start)
            .filter(|(before, before_ms)| before.end == offsets.start && *before_ms == at_ms)
        {
            self.remove_run(&before, at_ms);
            offsets.start = before.start;
        }
        self.insert_run(offsets, at_ms);
    }

    pub(crate) fn remove(&mut self, offsets: Range<u64>) {
        while let Some((run, at_ms)) =
            self.last_before(offsets.end).filter(|(run, _)| run.end > offsets.start && !offsets.is_empty())
        {
            self.remove_run(&run, at_ms);
            self.insert_run(run.start..offsets.start, at_ms);
            self.insert_run(offsets.end..run.end, at_ms);
        }
    }

    fn insert_run(&mut self, run: Range<u64>, at_ms: i64) {
        if !run.is_empty() {
            self.runs.insert(run.start, (run.end, at_ms));
            self.by_time.insert((at_ms, run.start));
            self.len += run.end - run.start;
        }
    }

    fn remove_run(&mut self, run: &Range<u64>, at_ms: i64) {
        self.runs.remove(&run.start);
        self.by_time.remove(&(at_ms, run.start));
        self.len -= run.end - run.start;
    }

    /// The last run that begins before `offset`.
    pub(crate) fn last_before(&self, offset: u64) -> Option<(Range<u64>, i64)> {
        self.runs.range(..offset).next_back().map(|(start, (end, at_ms))| (*start..*end, *at_ms))
    }

    /// The run that contains `offset`.
    pub(crate) fn run_of(&self, offset: u64) -> Option<Range<u64>> {
        self.last_before(offset.saturating_add(1)).map(|(run, _)| run).filter(|run| run.contains(&offset))
    }

    pub(crate) fn contains(&self, offset: u64) -> bool {
        self.run_of(offset).is_some()
    }

    /// All runs with their times, in order of offset.
    pub(crate) fn runs(&self) -> impl Iterator<Item = (Range<u64>, i64)> {
        self.runs.iter().map(|(start, (end, at_ms))| (*start..*end, *at_ms))
    }

    /// The runs whose time has come, earliest first.
    pub(crate) fn due(&self, now_ms: i64) -> impl Iterator<Item = Range<u64>> {
        let due = self.by_time.iter().take_while(move |(at_ms, _)| *at_ms <= now_ms);
        due.filter_map(|(_, start)| self.run_of(*start))
    }

    /// The runs whose time is from `from_ms` to `to_ms`, earliest first.
    pub(crate) fn between(&self, from_ms: i64, to_ms: i64) -> impl Iterator<Item = Range<u64>> {
        let due = self.by_time.range((from_ms, 0)..).take_while(move |(at_ms, _)| *at_ms <= to_ms);
        due.filter_map(|(_, start)| self.run_of(*start))
    }

    /// The earliest time after `time_ms`.
    pub(crate) fn next_after(&self, time_ms: i64) -> Option<i64> {
        self.by_time.range((time_ms, u64::MAX)..).next().map(|(at_ms, _)| *at_ms)
    }

    /// Removes the earliest run if its time has come.
    pub(crate) fn pop_due(&mut self, now_ms: i64) -> Option<Range<u64>> {
        let run = self.due(now_ms).next()?;
        self.remove(run.clone());
        Some(run)
    }

    /// The number of offsets.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// The approximate memory in bytes.
    pub(crate) fn memory(&self) -> u64 {
        RUN_BYTES * self.runs.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_joined_and_split() {
        let mut timers = Timers::default();
        timers.set(0..4, 7);
        timers.set(4..10, 7);
        timers.set(10..12, 5);
        assert_eq!(timers.runs().collect::<Vec<_>>(), [(0..10, 7), (10..12, 5)]);
        timers.set(2..3, 9);
        timers.remove(8..11);
        assert_eq!(timers.runs().collect::<Vec<_>>(), [(0..2, 7), (2..3, 9), (3..8, 7), (11..12, 5)]);
        assert_eq!((timers.len(), timers.contains(7), timers.contains(8)), (9, true, false));
        assert_eq!(timers.due(7).collect::<Vec<_>>(), [11..12, 0..2, 3..8]);
        assert_eq!((timers.pop_due(5), timers.pop_due(5), timers.len()), (Some(11..12), None, 8));
    }
}
