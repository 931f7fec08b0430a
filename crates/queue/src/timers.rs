//! Points in time for offsets.

use std::collections::{BTreeMap, BTreeSet};

/// At most one time for each offset, in ms since the Unix epoch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timers {
    pub(crate) by_offset: BTreeMap<u64, i64>,
    by_time: BTreeSet<(i64, u64)>,
}

impl Timers {
    pub(crate) fn set(&mut self, offset: u64, at_ms: i64) {
        if let Some(old) = self.by_offset.insert(offset, at_ms) {
            self.by_time.remove(&(old, offset));
        }
        self.by_time.insert((at_ms, offset));
    }

    pub(crate) fn remove(&mut self, offset: u64) {
        if let Some(at_ms) = self.by_offset.remove(&offset) {
            self.by_time.remove(&(at_ms, offset));
        }
    }

    /// Removes the offsets before `before` that `selected` accepts.
    pub(crate) fn remove_before(&mut self, before: u64, selected: impl Fn(u64) -> bool) {
        let offsets: Vec<u64> =
            self.by_offset.range(..before).map(|(o, _)| *o).filter(|o| selected(*o)).collect();
        for offset in offsets {
            self.remove(offset);
        }
    }

    pub(crate) fn contains(&self, offset: u64) -> bool {
        self.by_offset.contains_key(&offset)
    }

    /// The offsets whose time has come, earliest first.
    pub(crate) fn due(&self, now_ms: i64) -> impl Iterator<Item = u64> {
        self.by_time.iter().take_while(move |(at_ms, _)| *at_ms <= now_ms).map(|(_, offset)| *offset)
    }
}
