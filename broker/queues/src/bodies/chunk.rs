//! A batch whose records can be found by offset. It stays encoded, because a small record takes ten times its size when decoded.

use bytes::Bytes;
use tidemill_broker_base::limits;
use tidemill_partition_log::StoredBatch;
use tidemill_record::{BatchError, BatchHeader, Compression, Limits, PlacedRecord, Record, Records};

use crate::{headers::escape_client_copies, records::unsigned};

const LIMITS: Limits = Limits { batch: limits::MAX_PRODUCE_BYTES, ..Limits::DEFAULT };
/// A search for a record passes about this many bytes.
const MARK_DISTANCE: usize = 1 << 10;

/// A batch that is decompressed and validated.
#[derive(Default)]
pub(crate) struct Chunk {
    pub(crate) append_ms: i64,
    /// The offset after it.
    pub(crate) end: u64,
    /// If set, the records from this offset to the end are lost or malformed.
    pub(crate) unreadable_from: Option<u64>,
    /// Its memory.
    pub(crate) bytes: usize,
    base: u64,
    /// The offsets of some records, the first among them, each with a reader that begins there.
    marks: Vec<(u64, Records)>,
}

pub(crate) fn is_compressed(batch: &StoredBatch) -> bool {
    BatchHeader::parse(&batch.bytes)
        .is_ok_and(|h| !matches!(h.attributes.compression(), Ok(Compression::None)))
}

fn offset_at(base: u64, delta: i32) -> u64 {
    base + u64::from(delta.unsigned_abs())
}

impl Chunk {
    pub(crate) fn decode(batch: &StoredBatch) -> Result<Self, BatchError> {
        let (header, base) = (BatchHeader::parse(&batch.bytes)?, unsigned(batch.base_offset));
        let end = offset_at(base, header.last_offset_delta) + 1;
        let mut chunk = Self { append_ms: batch.append_time_ms, end, base, ..Self::default() };
        if header.attributes.is_control() {
            return Ok(chunk);
        }
        // Without a copy, the chunk would keep the whole buffer that the batch was read into.
        let own =
            if is_compressed(batch) { batch.bytes.clone() } else { Bytes::copy_from_slice(&batch.bytes) };
        let mut records = tidemill_record::records(&own, &LIMITS)?;
        let record_bytes = records.inflated_bytes() / (header.count.unsigned_abs() as usize).max(1);
        let (stride, mut headers) = ((MARK_DISTANCE / record_bytes.max(1)).max(1), Vec::new());
        for index in 0_usize.. {
            let mark = index.is_multiple_of(stride).then(|| records.clone());
            headers.clear();
            let Some(record) = records.next_placed(&mut headers) else { break };
            let offset = offset_at(base, record?.offset_delta);
            chunk.marks.extend(mark.map(|reader| (offset, reader)));
        }
        chunk.marks.shrink_to_fit();
        chunk.bytes = records.inflated_bytes() + size_of_val(chunk.marks.as_slice());
        Ok(chunk)
    }

    pub(super) fn unreadable(from: u64, end: u64) -> Self {
        Self { end, unreadable_from: Some(from), ..Self::default() }
    }

    /// The records from offset `from` on, each with its offset. A client's copies of broker headers are escaped.
    pub(crate) fn records_from(&self, from: u64) -> impl Iterator<Item = (u64, Record)> + use<> {
        let mark = self.marks.partition_point(|(offset, _)| *offset <= from).saturating_sub(1);
        let (mut reader, base) = (self.marks.get(mark).map(|(_, reader)| reader.clone()), self.base);
        std::iter::from_fn(move || {
            let (records, mut headers) = (reader.as_mut()?, Vec::new());
            loop {
                headers.clear();
                let provenance = records.next_provenance();
                // `decode` has read every record without an error.
                let PlacedRecord { offset_delta, timestamp, key, value } =
                    records.next_placed(&mut headers)?.ok()?;
                let offset = offset_at(base, offset_delta);
                if offset >= from {
                    escape_client_copies(&mut headers, provenance);
                    let data = records.data();
                    let (key, value) = (key.map(|at| data.slice(at)), value.map(|at| data.slice(at)));
                    return Some((offset, Record { offset_delta, timestamp, key, value, headers }));
                }
            }
        })
    }

    pub(crate) fn get(&self, offset: u64) -> Option<Record> {
        if !(self.base..self.end).contains(&offset) {
            return None;
        }
        self.records_from(offset).next().filter(|(found, _)| *found == offset).map(|(_, record)| record)
    }
}
