//! What a read finds in the tail cache or in ledgers.

use tidemill_types::Offset;

use crate::StoredBatch;

#[derive(Default)]
pub(super) struct Found {
    /// In order.
    pub(super) batches: Vec<StoredBatch>,
    /// The records before those that were found were lost, not compacted.
    pub(super) lost: bool,
    /// Where the entries begin that were found, if that is not at the first batch.
    start: Option<Offset>,
    /// Where they end, if that may be after the last batch.
    end: Option<Offset>,
}

impl Found {
    /// No record exists before `to`.
    pub(super) fn gap(to: Offset, lost: bool) -> Self {
        Self { lost, start: Some(to), ..Self::default() }
    }

    /// Call it before the batches of a mirrored entry are added. Its offsets without records are skipped like those of
    /// markers, which is what most of them are at the source, and are not reported as a gap.
    pub(super) fn enter_mirrored(&mut self, base: Offset, end: Offset) {
        if self.is_empty() {
            self.start = Some(base);
        }
        self.end = Some(end);
    }

    /// Whether it has neither batches nor offsets to skip.
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.start.is_none()
    }

    /// The end of the gap that precedes what was found. There is no gap unless it is after the offset of the read.
    pub(super) fn start(&self) -> Option<Offset> {
        self.start.or_else(|| self.batches.first().map(|batch| batch.base_offset))
    }

    /// The end of the last mirrored entry.
    pub(super) fn mirrored_end(&self) -> Option<Offset> {
        self.end
    }
}
