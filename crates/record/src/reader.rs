//! Opening a batch.

#![expect(
    clippy::inline_always,
    reason = "as calls, each record goes through memory with the size of an error"
)]

use std::iter::FusedIterator;

use bytes::Bytes;

use crate::check::{check_count, create_time, framing};
use crate::compression::inflate;
use crate::record::{Header, Layout, PlacedRecord};
use crate::{BatchError, BatchHeader, Compression, HEADER_BYTES, Limits, Provenance, Record, TimestampType};

/// Opens one whole batch. Uncompressed records are slices of `batch`; others are inflated first, up to
/// [`Limits::inflated`] bytes. The CRC is not computed here: [`crate::check()`] or [`crate::check_stored`] did that.
///
/// # Errors
/// [`BatchError`] if the header or the length is wrong, or the codec refuses the data. What is wrong with a record
/// comes when the iterator reaches it.
pub fn records(batch: &Bytes, limits: &Limits) -> Result<Records, BatchError> {
    let header = BatchHeader::parse(batch)?;
    framing(&header, batch.len())?;
    check_count(&header, limits, 0, i64::from(header.last_offset_delta) + 1)?;
    let payload = batch.slice(HEADER_BYTES..);
    if header.count == 0 && !payload.is_empty() {
        return Err(BatchError::Trailing { field: "empty batch", bytes: payload.len() as u64 });
    }
    let data = match header.attributes.compression()? {
        Compression::None => payload,
        // What compaction leaves of a batch that lost all its records has no payload, not an empty compressed one.
        _ if header.count == 0 => payload,
        how => Bytes::from(inflate(how, &payload, limits.inflated)?),
    };
    Ok(Records { header, data, at: 0, left: header.count.unsigned_abs(), next_delta: 0, limits: *limits })
}

/// Iterator of [`records()`]. Gives as many records as the header says, or ends with the first error. Offset deltas rise
/// and stay within the batch; nothing follows the last record.
#[derive(Clone, Debug)]
pub struct Records {
    header: BatchHeader,
    data: Bytes,
    at: usize,
    left: u32,
    /// Smallest offset delta that the next record may have.
    next_delta: i64,
    limits: Limits,
}

impl Records {
    /// Header of the batch.
    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Bytes of the records after decompression.
    #[must_use]
    pub fn inflated_bytes(&self) -> usize {
        self.data.len()
    }

    /// The records after decompression.
    #[must_use]
    pub fn data(&self) -> &Bytes {
        &self.data
    }

    /// Who has written the broker headers of the next record.
    #[must_use]
    pub fn next_provenance(&self) -> Provenance {
        match self.header.attributes.compression() {
            Ok(Compression::None) => Provenance::read(&self.data, self.at),
            _ => Provenance::Client,
        }
    }

    /// As [`Iterator::next`], without a counted reference for key and value. The record's headers are appended to `headers`.
    #[inline(always)]
    pub fn next_placed(&mut self, headers: &mut Vec<Header>) -> Option<Result<PlacedRecord, BatchError>> {
        if self.left == 0 {
            return None;
        }
        let record = self.read(headers);
        self.left = if record.is_ok() { self.left - 1 } else { 0 };
        Some(record)
    }

    #[inline(always)]
    fn read(&mut self, headers: &mut Vec<Header>) -> Result<PlacedRecord, BatchError> {
        let data = &self.data;
        let raw = Layout::read(data, self.at, &self.limits, headers, Vec::reserve, |headers, key, value| {
            headers.push(Header { key: data.slice(key), value: value.map(|v| data.slice(v)) });
        })?;
        let end = raw.end;
        let delta = i64::from(raw.offset_delta);
        let last = i64::from(self.header.last_offset_delta);
        if !(self.next_delta..=last).contains(&delta) {
            return Err(BatchError::OffsetDelta {
                field: "offset delta",
                found: delta,
                min: self.next_delta,
                max: last,
            });
        }
        let timestamp = self.timestamp(raw.timestamp_delta)?;
        self.next_delta = delta + 1;
        self.at = end;
        if self.left == 1 && end < self.data.len() {
            return Err(BatchError::Trailing { field: "last record", bytes: (self.data.len() - end) as u64 });
        }
        Ok(PlacedRecord { offset_delta: raw.offset_delta, timestamp, key: raw.key, value: raw.value })
    }

    #[inline]
    fn timestamp(&self, delta: i64) -> Result<i64, BatchError> {
        match self.header.attributes.timestamp_type() {
            TimestampType::Append => Ok(self.header.max_timestamp),
            TimestampType::Create => create_time(&self.header, delta),
        }
    }
}

impl Iterator for Records {
    type Item = Result<Record, BatchError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let mut headers = Vec::new();
        Some(self.next_placed(&mut headers)?.map(|PlacedRecord { offset_delta, timestamp, key, value }| {
            let (key, value) = (key.map(|k| self.data.slice(k)), value.map(|v| self.data.slice(v)));
            Record { offset_delta, timestamp, key, value, headers }
        }))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (usize::from(self.left > 0), Some(self.left as usize))
    }
}

impl FusedIterator for Records {}
