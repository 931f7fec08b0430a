//! The newest aborted ranges of a partition. For older batches, a reader looks for the marker in the log.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use tidemill_types::Offset;

/// Ranges that are kept in memory and in every snapshot. They take at most 96 KiB of memory.
const MAX_RANGES: usize = 4_096;

/// The producer's transactional batches from `first` up to `marker` are aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Range {
    pub(super) producer_id: i64,
    pub(super) first: Offset,
    pub(super) marker: Offset,
}

/// Which aborted transactions may be missing from the ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Coverage {
    /// Nothing is known about the batches before this offset.
    since: Offset,
    /// The offset of the newest forgotten marker.
    horizon: Offset,
    /// The longest distance between a forgotten transaction's first offset and its marker.
    span: i64,
}

impl Coverage {
    fn from(offset: Offset) -> Self {
        Self { since: offset, horizon: offset, span: 0 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct AbortedLog {
    pub(super) coverage: Coverage,
    /// In the order of their markers.
    ranges: VecDeque<Range>,
}

impl AbortedLog {
    pub(super) fn new(offset: Offset) -> Self {
        Self { coverage: Coverage::from(offset), ranges: VecDeque::new() }
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = Range> {
        self.ranges.iter().copied()
    }

    pub(super) fn push(&mut self, range: Range) {
        if self.ranges.len() == MAX_RANGES {
            self.forget_oldest();
        }
        self.ranges.push_back(range);
    }

    pub(super) fn forget_before(&mut self, offset: Offset) {
        while self.ranges.front().is_some_and(|range| range.marker < offset) {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        if let Some(range) = self.ranges.pop_front() {
            self.coverage.horizon = self.coverage.horizon.max(range.marker);
            self.coverage.span = self.coverage.span.max(range.marker.0.saturating_sub(range.first.0));
        }
    }

    pub(super) fn between(&self, from: Offset, to: Offset) -> AbortedRanges {
        let later = self.ranges.range(self.ranges.partition_point(|range| range.marker <= from)..);
        let ranges = later.filter(|r| r.first < to).map(|r| ((r.producer_id, r.marker), r.first)).collect();
        AbortedRanges { coverage: self.coverage, ranges }
    }
}

/// Whether a consumer of committed records gets a transactional batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// Yes.
    Committed,
    /// No.
    Aborted,
    /// The producer's next marker in the log decides. Without one at or before this offset, the batch is committed.
    SearchUntil(Offset),
}

/// What a partition remembers about the aborted transactions in a range of stable offsets.
#[derive(Clone, Debug)]
pub struct AbortedRanges {
    coverage: Coverage,
    /// The first offset, by producer id and marker offset.
    ranges: BTreeMap<(i64, Offset), Offset>,
}

impl AbortedRanges {
    /// For a partition that remembers nothing.
    #[must_use]
    pub fn unknown() -> Self {
        Self { coverage: Coverage::from(Offset(i64::MAX)), ranges: BTreeMap::new() }
    }

    /// Classifies the transactional batch of `producer_id` that starts at `offset`.
    #[must_use]
    pub fn visibility(&self, producer_id: i64, offset: Offset) -> Visibility {
        let Coverage { since, horizon, span } = self.coverage;
        let next = self.ranges.range((producer_id, offset)..=(producer_id, Offset(i64::MAX))).next();
        if next.is_some_and(|(_, first)| *first <= offset) {
            Visibility::Aborted
        } else if offset < since {
            Visibility::SearchUntil(Offset(i64::MAX))
        } else if offset < horizon {
            Visibility::SearchUntil(horizon.min(Offset(offset.0.saturating_add(span))))
        } else {
            Visibility::Committed
        }
    }
}
