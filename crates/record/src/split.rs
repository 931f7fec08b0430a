//! Restores the batches that a [`crate::Merger`] has joined, byte for byte.

use tidemill_types::Offset;

use crate::{
    BatchHeader, HEADER_BYTES, Limits,
    cursor::Cursor,
    header::{FRAME_BYTES, seal},
    is_broker_header,
    merge::candidate,
    record::Layout,
    varint,
};

/// The fields of a batch's header that merging drops, except for its number of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The base offset as the producer sent it.
    pub base_offset: Offset,
    /// The producer's ID, or -1.
    pub producer_id: i64,
    /// The producer's epoch, or -1.
    pub producer_epoch: i16,
    /// The sequence of the first record, or -1.
    pub base_sequence: i32,
}

/// A batch that can be restored from its records and its [`Origin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restorable {
    /// Its header.
    pub header: BatchHeader,
    /// Whether one of its records has a [header that brokers act on](is_broker_header).
    pub has_broker_headers: bool,
}

impl Restorable {
    /// Returns `None` if `batch` is not small and plain, or if its producer has made a choice that a [`Splitter`] would not
    /// repeat: a padded number, or a timestamp in the header that is not the first or the largest of the records.
    #[must_use]
    pub fn of(batch: &[u8]) -> Option<Self> {
        let header = candidate(batch)?;
        let (mut at, mut latest, mut has_broker_headers) = (HEADER_BYTES, i64::MIN, false);
        for index in 0..header.count {
            let start = RecordStart::read(batch, at)?;
            if !start.is_shortest || (index == 0 && start.timestamp_delta != 0) {
                return None;
            }
            latest = latest.max(header.base_timestamp.checked_add(start.timestamp_delta)?);
            let note = |found: &mut bool, name, _| *found |= batch.get(name).is_some_and(is_broker_header);
            at =
                Layout::read(batch, at, &Limits::DEFAULT, &mut has_broker_headers, |_, _| {}, note).ok()?.end;
        }
        (latest == header.max_timestamp).then_some(Self { header, has_broker_headers })
    }

    /// What a [`Splitter`] must be told about it.
    #[must_use]
    pub fn origin(&self) -> Origin {
        let BatchHeader { base_offset, producer_id, producer_epoch, base_sequence, .. } = self.header;
        Origin { base_offset, producer_id, producer_epoch, base_sequence }
    }
}

/// The fields of a record that merging rewrites.
struct RecordStart<'a> {
    attributes: u8,
    timestamp_delta: i64,
    /// Whether its numbers have no padding.
    is_shortest: bool,
    /// The key, the value and the headers.
    rest: &'a [u8],
    /// The position after the record.
    end: usize,
}

impl<'a> RecordStart<'a> {
    fn read(batch: &'a [u8], at: usize) -> Option<Self> {
        let mut outer = Cursor::new(batch, at);
        let length = outer.varint("record length").ok()?;
        let range = outer.take("record", usize::try_from(length).ok()?).ok()?;
        let (end, record) = (range.end, batch.get(range)?);
        let mut fields = Cursor::new(record, 0);
        let attributes = fields.byte("record attributes").ok()?;
        let timestamp_delta = fields.varlong("timestamp delta").ok()?;
        let offset_delta = fields.varint("offset delta").ok()?;
        let rest = record.get(record.len() - fields.remaining()..)?;
        let numbers = [length.into(), timestamp_delta, offset_delta.into()].map(varint::size);
        let is_shortest = end - at == 1 + numbers.iter().sum::<usize>() + rest.len();
        Some(Self { attributes, timestamp_delta, is_shortest, rest, end })
    }
}

/// Takes the records of a merged batch in order.
#[derive(Debug)]
pub struct Splitter<'a> {
    batch: &'a [u8],
    header: BatchHeader,
    at: usize,
}

impl<'a> Splitter<'a> {
    /// Returns `None` if `merged` has no valid header. Its checksum is not verified.
    #[must_use]
    pub fn new(merged: &'a [u8]) -> Option<Self> {
        Some(Self { batch: merged, header: BatchHeader::parse(merged).ok()?, at: HEADER_BYTES })
    }

    /// The header of the merged batch.
    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Whether all records were taken.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.at == self.batch.len()
    }

    /// Appends a batch with the next `count` records to `out`, and returns their largest timestamp. Returns `None` if they are
    /// missing or malformed.
    pub fn restore(&mut self, origin: Origin, count: i32, out: &mut Vec<u8>) -> Option<i64> {
        let start = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES]);
        let (mut first, mut max_timestamp) = (None, i64::MIN);
        for offset_delta in 0..i64::from(count) {
            let record = RecordStart::read(self.batch, self.at)?;
            let timestamp = self.header.base_timestamp.checked_add(record.timestamp_delta)?;
            let timestamp_delta = timestamp.checked_sub(*first.get_or_insert(timestamp))?;
            let length = 1 + varint::size(timestamp_delta) + varint::size(offset_delta) + record.rest.len();
            varint::push(out, i64::try_from(length).ok()?);
            out.push(record.attributes);
            varint::push(out, timestamp_delta);
            varint::push(out, offset_delta);
            out.extend_from_slice(record.rest);
            max_timestamp = max_timestamp.max(timestamp);
            self.at = record.end;
        }
        let base_timestamp = first?;
        let batch = &mut out[start..];
        let Origin { base_offset, producer_id, producer_epoch, base_sequence } = origin;
        let header = BatchHeader {
            base_offset,
            batch_length: i32::try_from(batch.len() - FRAME_BYTES).ok()?,
            last_offset_delta: count - 1,
            base_timestamp,
            max_timestamp,
            producer_id,
            producer_epoch,
            base_sequence,
            count,
            ..self.header
        };
        header.write(batch.first_chunk_mut()?);
        seal(batch);
        Some(max_timestamp)
    }
}
