//! Sizes, offsets and the encoding of the records that hold messages.

use bytes::Bytes;
use tidemill_broker_base::{api::Record, error::RequestError, limits};
use tidemill_broker_topics::messages::submission::header_refs;
use tidemill_queue::Move;
use tidemill_record::{BatchBuilder, BatchError, Compression, Limits, ProducerFields};
use tidemill_types::{ErrorCode, Offset};

pub(super) fn unsigned(offset: Offset) -> u64 {
    u64::try_from(offset.0).unwrap_or(0)
}

pub(super) fn signed(offset: u64) -> Offset {
    Offset(i64::try_from(offset).unwrap_or(i64::MAX))
}

/// The bytes of a record's key, value and headers, with an allowance for each item.
pub(super) fn size(record: &tidemill_record::Record) -> usize {
    let headers = record.headers.iter().map(|header| (header.key.len(), header.value.as_ref()));
    tidemill_broker_base::memory::record_bytes(record.key.as_ref(), record.value.as_ref(), headers)
}

/// The size of a record as the first of a batch.
pub(super) fn encoded_size(r: &Record) -> usize {
    BatchBuilder::new(Limits::DEFAULT).record_size(
        r.timestamp_ms,
        r.key.as_deref(),
        r.value.as_deref(),
        &header_refs(r),
    )
}

pub(super) fn append(builder: &mut BatchBuilder, r: &Record) -> Result<(), BatchError> {
    builder.append(r.timestamp_ms, r.key.as_deref(), r.value.as_deref(), &header_refs(r)).map(drop)
}

/// The batch of a move, or one without a producer.
pub(super) fn encode<'a>(
    begun: Option<&Move>,
    records: impl Iterator<Item = &'a Record>,
) -> Result<Bytes, RequestError> {
    let mut builder = BatchBuilder::new(Limits { batch: limits::MAX_PRODUCE_BYTES, ..Limits::DEFAULT });
    let producer = begun.map(|m| ProducerFields { id: m.producer, epoch: 0, base_sequence: m.sequence });
    let appended = records.into_iter().try_for_each(|record| append(&mut builder, record));
    let encoded = appended.and_then(|()| builder.finish(Compression::None, producer));
    encoded
        .map_err(|e| RequestError::new(ErrorCode::InvalidBatch, format!("cannot encode moved messages: {e}")))
}
