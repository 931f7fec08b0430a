//! A series: small compressed batches as they were written, one after another. Merging them would mean to compress them again.

use tidemill_record::{BatchHeader, Compression, merge::SMALL_BATCH_BYTES, varint};
use tidemill_types::{Offset, block::MAX_PART_LEN};

/// Whether this batch may be part of a series. A reader passes a series on without looking for transactions in it.
pub(crate) fn accepts(header: &BatchHeader) -> bool {
    let attributes = header.attributes;
    attributes.compression().is_ok_and(|compression| compression != Compression::None)
        && !attributes.is_transactional()
        && !attributes.is_control()
        && header.size() < SMALL_BATCH_BYTES
        && header.count > 0
        && header.last_offset_delta == header.count - 1
}

/// The offsets of a series' records, with which its side table begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Offsets {
    pub(crate) base: Offset,
    pub(crate) next: Offset,
}

impl Offsets {
    /// Takes them from the start of `table`. Returns `None` if they are malformed.
    pub(crate) fn take(table: &mut &[u8]) -> Option<Self> {
        let base = varint::take(table)?;
        let records = varint::take(table).filter(|records| *records > 0)?;
        Some(Self { base: Offset(base), next: Offset(base.checked_add(records)?) })
    }
}

/// Collects the batches of one series.
#[derive(Debug, Default)]
pub(crate) struct SeriesWriter {
    batches: Vec<u8>,
    offsets: Option<Offsets>,
}

impl SeriesWriter {
    /// Appends the batches of an entry, which have `records` from `base` on. Returns `None`, and changes nothing, if they do not
    /// fit or do not follow the others.
    pub(crate) fn push(&mut self, base: Offset, records: i32, batches: &[u8]) -> Option<()> {
        let before = self.offsets.unwrap_or(Offsets { base, next: base });
        if before.next != base || self.batches.len() + batches.len() > MAX_PART_LEN as usize {
            return None;
        }
        self.offsets = Some(Offsets { next: Offset(base.0.checked_add(records.into())?), ..before });
        self.batches.extend_from_slice(batches);
        Some(())
    }

    /// The whole side table, which ends with `rows`, and the batches. Returns `None` if there are none.
    pub(crate) fn finish(&self, rows: &[u8]) -> Option<(Vec<u8>, &[u8])> {
        let Offsets { base, next } = self.offsets?;
        let mut table = Vec::new();
        varint::push(&mut table, base.0);
        varint::push(&mut table, next.0 - base.0);
        table.extend_from_slice(rows);
        Some((table, self.batches.as_slice()))
    }

    pub(crate) fn clear(&mut self) {
        self.batches.clear();
        self.offsets = None;
    }
}
