//! Sizes, offsets and the encoding of the records that hold messages.

use tidemill_record::{BatchBuilder, BatchError, Limits};
use tidemill_types::Offset;

use crate::{api::Record, messages::submission::header_refs};

pub(super) fn unsigned(offset: Offset) -> u64 {
    u64::try_from(offset.0).unwrap_or(0)
}

pub(super) fn signed(offset: u64) -> Offset {
    Offset(i64::try_from(offset).unwrap_or(i64::MAX))
}

/// The bytes of a record's key, value and headers, with an allowance for each item.
pub(super) fn size(record: &tidemill_record::Record) -> usize {
    let headers = record.headers.iter().map(|header| (header.key.len(), header.value.as_ref()));
    crate::memory::record_bytes(record.key.as_ref(), record.value.as_ref(), headers)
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
