//! Reads what the first owner of a restored partition will read. Damage in those blocks would keep the partition from opening.

use tidemill_offload::{ObjectReader, StoreError};
use tidemill_types::EntryId;

use crate::partition::replay_start;

/// Bytes of one read.
const READ_BYTES: usize = 1 << 20;

/// Reads the entry `last`, and all entries from the newest producer snapshot up to it. Returns false if the ledger has no
/// snapshot, so that a takeover continues with the ledger before it.
pub(super) async fn read(reader: &ObjectReader, last: EntryId) -> Result<bool, StoreError> {
    if last == EntryId::NONE {
        return Ok(false);
    }
    let entries = reader.read_range(last, last, READ_BYTES).await?.to_entries();
    let start = entries.first().map_or(Ok(None), replay_start).map_err(StoreError::Invalid)?;
    let Some(mut next) = start else { return Ok(false) };
    while next < last {
        let run = reader.read_range(next, last, READ_BYTES).await?;
        next = run.end().unwrap_or(last);
    }
    Ok(true)
}
