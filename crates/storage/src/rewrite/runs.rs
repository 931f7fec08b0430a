//! Measures how scattered a segment's ledgers are, and decides whether sorting them pays off.

use crate::{
    format::index::Place,
    segment::{IndexError, Segment},
    shared::Shared,
    window::{MAX_GAP, bounds},
};

/// Runs of this many bytes are cheap to read as they are.
const LONG_RUN: u64 = 64 << 10;
/// With a mean run below this, reading costs a system call for every few records.
pub(crate) const TINY_RUN: u64 = 2 << 10;
/// Short runs must hold one part in this many of the bytes. Otherwise the commits between large batches would cause a second
/// write of all of them.
const SHORT_SHARE: u64 = 8;
/// Sorting must save one read for every so many bytes of `segment_bytes`: 1,024 reads by default.
const BYTES_PER_SAVED_READ: u64 = 256 << 10;

/// How much a segment gains from sorting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// Too little to be sorted.
    None,
    /// It is sorted with the capacity that writes leave.
    Normal,
    /// It is sorted first, however busy the bookie is.
    Urgent,
}

/// The runs of a segment. A run is a stretch of one ledger's entries that one read returns, with gaps of at most half their size.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    /// After sorting, each has one run.
    ledgers: u64,
    count: u64,
    bytes: u64,
    short_bytes: u64,
}

impl Runs {
    /// Measures the live entries of a sealed segment by its index. Also returns the bytes of index that this took.
    pub(super) fn of_sealed(shared: &Shared, segment: &Segment) -> Result<(Self, u64), IndexError> {
        let footer = segment.footer.get().ok_or(IndexError::Damaged)?;
        let mut runs = Self::default();
        if u64::from(footer.rows) <= min_saved_reads(shared.config.segment_bytes) {
            return Ok((runs, 0));
        }
        let mut places = Vec::new();
        for run in segment.read_runs(footer)? {
            if segment.is_live(shared, &run) {
                places.clear();
                for row in run.row..run.row + run.count {
                    places.push(segment.row(&shared.cache, run.first, row)?.1);
                }
                runs.add_ledger(places.iter().copied());
            }
        }
        Ok((runs, footer.states_at() - footer.index_at))
    }

    /// Measures the active segment by the index in memory.
    pub(crate) fn of_active(shared: &Shared, segment: &Segment) -> Self {
        let mut runs = Self::default();
        for ledger in shared.ledgers.of_lane(segment.lane) {
            if let Some(a) = ledger.state.lock().active.as_ref().filter(|a| a.segment == segment.number) {
                runs.add_ledger(a.rows.iter().map(|row| row.place));
            }
        }
        runs
    }

    /// Adds the places of one ledger's entries, in the order of their IDs.
    fn add_ledger(&mut self, places: impl Iterator<Item = Place>) {
        let (mut own, mut gaps, mut end) = (0, 0, 0_u64);
        let mut previous = None;
        // The entries of a block share its place.
        for (from, to) in places.filter(|place| previous.replace(*place) != Some(*place)).map(bounds) {
            match from.checked_sub(end) {
                Some(gap) if gap <= MAX_GAP && 2 * (gaps + gap) <= own => gaps += gap,
                _ => {
                    self.add_run(own);
                    (own, gaps) = (0, 0);
                }
            }
            own += to - from;
            end = to;
        }
        self.ledgers += u64::from(own > 0);
        self.add_run(own);
    }

    fn add_run(&mut self, bytes: u64) {
        self.count += u64::from(bytes > 0);
        self.bytes += bytes;
        if bytes < LONG_RUN {
            self.short_bytes += bytes;
        }
    }

    pub(crate) fn priority(&self, segment_bytes: u64) -> Priority {
        if !self.is_worth_sorting(segment_bytes) {
            Priority::None
        } else if self.bytes < TINY_RUN * self.count {
            Priority::Urgent
        } else {
            Priority::Normal
        }
    }

    /// Whether the mean run is short, short runs are a real part of the data, and sorting at least halves the number of runs.
    pub(super) fn is_worth_sorting(&self, segment_bytes: u64) -> bool {
        self.bytes < LONG_RUN * self.count
            && self.short_bytes * SHORT_SHARE >= self.bytes
            && self.count - self.ledgers >= self.ledgers.max(min_saved_reads(segment_bytes))
    }
}

fn min_saved_reads(segment_bytes: u64) -> u64 {
    segment_bytes / BYTES_PER_SAVED_READ
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ledgers with entries of these sizes write in turn, and each round is padded to a block.
    fn is_sorted(sizes: &[u32], rounds: u32) -> bool {
        let round = sizes.iter().map(|len| len + 8).sum::<u32>().next_multiple_of(4096);
        let (mut runs, mut first) = (Runs::default(), 4096);
        for &len in sizes {
            runs.add_ledger((0..rounds).map(|n| Place { offset: first + n * round, len }));
            first += len + 8;
        }
        runs.is_worth_sorting(256 << 20)
    }

    #[test]
    fn small_interleaved_batches_are_sorted() {
        assert!(is_sorted(&[1_000; 2], 5_000));
        assert!(is_sorted(&[200; 1_000], 10));
        assert!(is_sorted(&[16 << 10; 100], 100));
    }

    #[test]
    fn segments_that_would_gain_little_are_not() {
        assert!(!is_sorted(&[64 << 10; 8], 500), "large batches");
        assert!(!is_sorted(&[256 << 10, 100, 100, 100, 100, 100, 100], 900), "commits between large batches");
        assert!(!is_sorted(&[16 << 10], 10_000), "one ledger");
        assert!(!is_sorted(&[100; 5_000], 1), "one entry per ledger");
        assert!(!is_sorted(&[100; 12], 50), "few entries");
        assert!(!is_sorted(&[], 0), "empty");
    }
}
