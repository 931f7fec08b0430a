//! Joins small neighbouring batches for a consumer, which then handles one header and one checksum instead of hundreds.
//!
//! Only each record's length and its two deltas are rewritten. The result has no producer. [`crate::split`] reverses it.

use bytes::Bytes;
use tidemill_types::Offset;

use crate::{
    Attributes, BatchHeader, HEADER_BYTES,
    cursor::Cursor,
    header::{FRAME_BYTES, crc_of, seal},
    varint,
};

/// A batch of this size or more is left as it is, because its header is a small part of its cost.
pub const SMALL_BATCH_BYTES: usize = 4 << 10;
/// The largest merged batch.
pub const MAX_MERGED_BYTES: usize = 64 << 10;
/// A record's deltas grow by about three bytes, so more records would take more space than their header frees.
const MAX_RECORDS: i32 = 20;

/// Merges batches in a buffer that it reuses.
#[derive(Debug)]
pub struct Merger {
    buffer: Box<[u8]>,
    /// The header of the batch in the buffer, without its length and its checksum. It is `None` while the buffer is empty.
    header: Option<BatchHeader>,
    /// The end of the records in the buffer.
    end: usize,
    /// The size of the batches that they came from.
    source_bytes: usize,
}

/// What a [`Merger`] held at some time.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    header: Option<BatchHeader>,
    end: usize,
    source_bytes: usize,
}

impl Default for Merger {
    fn default() -> Self {
        let buffer = vec![0; MAX_MERGED_BYTES].into_boxed_slice();
        Self { buffer, header: None, end: HEADER_BYTES, source_bytes: 0 }
    }
}

impl Merger {
    /// Replaces each series of neighbours that can be joined by its first element, which gets the merged bytes. `parts` returns
    /// an element's base offset and its bytes. The result lists the indexes of the merged batches, in order.
    ///
    /// Neighbours are joined if they are small, have consecutive offsets, timestamps and the same leader epoch, and neither they
    /// nor their records have attributes. A merged batch is never larger than its sources together, so a limit that they met
    /// still holds. A batch that fails its checksum is left as it is, so that its reader notices the damage.
    pub fn merge<T>(
        &mut self,
        batches: &mut Vec<T>,
        parts: impl Fn(&mut T) -> (Offset, &mut Bytes),
    ) -> Vec<usize> {
        let mut indexes = Vec::new();
        let mut kept = 0;
        let mut next = 0;
        while next < batches.len() {
            self.clear();
            let mut joined = 0;
            for batch in &mut batches[next..] {
                let (base_offset, bytes) = parts(batch);
                if self.push(base_offset, bytes).is_none() {
                    break;
                }
                joined += 1;
            }
            batches.swap(kept, next);
            if joined > 1
                && let Some(merged) = self.finish()
            {
                *parts(&mut batches[kept]).1 = merged;
                indexes.push(kept);
                next += joined;
            } else {
                next += 1;
            }
            kept += 1;
        }
        batches.truncate(kept);
        indexes
    }

    /// What it holds now, for [`Self::rewind`].
    #[must_use]
    pub fn mark(&self) -> Mark {
        Mark { header: self.header, end: self.end, source_bytes: self.source_bytes }
    }

    /// Drops the batches that were pushed since `mark`, which must be from the same merged batch.
    pub fn rewind(&mut self, mark: Mark) {
        (self.header, self.end, self.source_bytes) = (mark.header, mark.end, mark.source_bytes);
    }

    /// Starts a new merged batch.
    pub fn clear(&mut self) {
        self.header = None;
        self.end = HEADER_BYTES;
        self.source_bytes = 0;
    }

    /// Appends the records of a batch. Returns `None`, and keeps what it had, if the batch cannot join.
    pub fn push(&mut self, base_offset: Offset, batch: &[u8]) -> Option<()> {
        let source = candidate(batch)?;
        let mut merged = self.header.unwrap_or_else(|| empty_header(base_offset, &source));
        let is_neighbour = base_offset.0.checked_sub(merged.base_offset.0) == Some(merged.count.into())
            && source.leader_epoch == merged.leader_epoch;
        // The producer's checksum is verified last, so that it also covers the time that the bytes have spent in a cache.
        if !is_neighbour || crc_of(batch) != source.crc {
            return None;
        }
        let source_bytes = self.source_bytes + batch.len();
        let out = self.buffer.get_mut(..source_bytes.min(MAX_MERGED_BYTES))?;
        self.end = copy_records(batch, &source, &mut merged, out, self.end)?;
        self.header = Some(merged);
        self.source_bytes = source_bytes;
        Some(())
    }

    /// The batch in the buffer, in an allocation of exactly its size.
    pub fn finish(&mut self) -> Option<Bytes> {
        let mut header = self.header?;
        header.batch_length = i32::try_from(self.end - FRAME_BYTES).ok()?;
        header.last_offset_delta = header.count - 1;
        let batch = self.buffer.get_mut(..self.end)?;
        header.write(batch.first_chunk_mut()?);
        seal(batch);
        Some(Bytes::copy_from_slice(batch))
    }
}

/// The header of a batch, if nothing in it prevents merging.
pub(crate) fn candidate(batch: &[u8]) -> Option<BatchHeader> {
    if batch.len() >= SMALL_BATCH_BYTES {
        return None;
    }
    let header = BatchHeader::parse(batch).ok()?;
    let is_plain = header.attributes == Attributes(0)
        && header.size() == batch.len()
        && header.base_timestamp >= 0
        && (1..=MAX_RECORDS).contains(&header.count)
        && header.last_offset_delta == header.count - 1;
    is_plain.then_some(header)
}

/// The header of a merged batch before the records of `first` are added.
fn empty_header(base_offset: Offset, first: &BatchHeader) -> BatchHeader {
    BatchHeader {
        base_offset,
        max_timestamp: -1,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        count: 0,
        ..*first
    }
}

/// Writes the records of `batch` into `out` from `at` on, counts them in `merged`, and returns their end. Returns `None` if they
/// do not fit, or if one is malformed, has attributes or has no timestamp.
fn copy_records(
    batch: &[u8],
    source: &BatchHeader,
    merged: &mut BatchHeader,
    out: &mut [u8],
    mut at: usize,
) -> Option<usize> {
    let mut records = Cursor::new(batch, HEADER_BYTES);
    for index in 0..source.count {
        let length = usize::try_from(records.varint("record length").ok()?).ok()?;
        let record = batch.get(records.take("record", length).ok()?)?;
        let mut fields = Cursor::new(record, 0);
        let attributes = fields.byte("record attributes").ok()?;
        let timestamp = source.base_timestamp.checked_add(fields.varlong("timestamp delta").ok()?)?;
        if attributes != 0 || timestamp < 0 || fields.varint("offset delta").ok()? != index {
            return None;
        }
        // The format allows 64 bits, but producers rarely need more than 32, so not every consumer is known to read them.
        let timestamp_delta = i64::from(i32::try_from(timestamp - merged.base_timestamp).ok()?);
        let offset_delta = i64::from(merged.count);
        let rest = record.get(record.len() - fields.remaining()..)?;
        let length = 1 + varint::size(timestamp_delta) + varint::size(offset_delta) + rest.len();
        let end = at + varint::size(length as i64) + length;
        let target = out.get_mut(at..end)?;
        let mut written = varint::put(target, 0, length as i64);
        target[written] = attributes;
        written = varint::put(target, written + 1, timestamp_delta);
        written = varint::put(target, written, offset_delta);
        target[written..].copy_from_slice(rest);
        merged.max_timestamp = merged.max_timestamp.max(timestamp);
        merged.count += 1;
        at = end;
    }
    (records.remaining() == 0).then_some(at)
}
