//! Decodes stored entries, with errors in the terms of a fetch.

use bytes::Bytes;
use tidemill_ledger::ReadError;
use tidemill_record::{Limits, batches};
use tidemill_types::{Entry, EntryId, Offset};

use crate::{
    FetchError, StoredBatch,
    envelope::{Compaction, Envelope},
    source::ReadHandle,
};

/// A stored batch met its topic's size limit when it was written, but that limit may be lower now.
pub(super) const STORED_LIMITS: Limits = Limits { batch: 64 << 20, ..Limits::DEFAULT };

pub(super) fn corrupt(what: impl std::fmt::Display) -> FetchError {
    FetchError::Corrupt(what.to_string())
}

pub(super) fn fetch_error(e: &ReadError, offset: Offset) -> FetchError {
    match e {
        ReadError::NoSuchEntry { .. } => FetchError::DataLoss { offset, why: e.to_string() },
        ReadError::Deleted(_) => FetchError::Trimmed { log_start: offset },
        ReadError::OutOfRange { .. } => corrupt(e),
        ReadError::Unknown { .. } | ReadError::Store { .. } | ReadError::Meta(_) => {
            FetchError::Unavailable(e.to_string())
        }
    }
}

pub(super) fn envelope_of(bytes: &[u8]) -> Result<Envelope, FetchError> {
    Envelope::parse(bytes).map_err(corrupt)
}

/// Reads only the envelope of an entry. `offset` is the position that errors name.
pub(super) async fn read_envelope(
    handle: &dyn ReadHandle,
    entry: EntryId,
    offset: Offset,
) -> Result<Envelope, FetchError> {
    envelope_of(&handle.read_head(entry).await.map_err(|e| fetch_error(&e, offset))?.envelope)
}

/// The batches of any entry that end after `offset`, for tools that read ledgers without a partition log.
///
/// # Errors
/// [`FetchError::Corrupt`].
pub fn stored_batches(entry: &Entry, offset: Offset) -> Result<Vec<StoredBatch>, FetchError> {
    let (envelope, mut out) = (envelope_of(&entry.envelope())?, Vec::new());
    if envelope.kind == crate::envelope::Kind::Data {
        batches_of(&envelope, entry.body(), offset, &mut out)?;
    }
    Ok(out)
}

/// Collects the batches of an entry's body that end after `offset`.
pub(super) fn batches_of(
    envelope: &Envelope,
    body: Bytes,
    offset: Offset,
    out: &mut Vec<StoredBatch>,
) -> Result<(), FetchError> {
    let mut at = envelope.base_offset.0;
    for batch in batches(body) {
        let batch = batch.map_err(corrupt)?;
        if envelope.compaction != Compaction::None || envelope.mirrored.is_some() {
            // Compaction and mirroring leave holes between batches, so each batch carries its own base offset.
            let base = batch.header.base_offset.0;
            if base < at || base >= envelope.next_offset().0 {
                return Err(corrupt(format!(
                    "batch at {base} in an entry of {at} to {}",
                    envelope.next_offset()
                )));
            }
            at = base;
        }
        let end = at + i64::from(batch.header.last_offset_delta) + 1;
        if end > offset.0 {
            out.push(StoredBatch {
                base_offset: Offset(at),
                append_time_ms: envelope.append_time_ms,
                bytes: batch.bytes,
            });
        }
        at = end;
    }
    Ok(())
}
