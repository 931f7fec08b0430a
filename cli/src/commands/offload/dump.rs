//! Prints the records of offloaded ledgers.

use serde_json::json;
use tidemill_offload::{BlockCache, LedgerInfo, Location, ObjectInfo, ObjectRef, Store};
use tidemill_partition_log::{StoredBatch, stored_batches};
use tidemill_record::{BatchHeader, Limits};
use tidemill_types::{EntryId, ErrorCode, Offset};

use super::store_failed;
use crate::{commands::consume::json::Text, error::CliError, output};

const CACHE_BYTES: u64 = 64 << 20;
const READ_BYTES: usize = 1 << 20;
/// A stored batch may be larger than a topic's current limit.
const LIMITS: Limits = Limits { batch: 64 << 20, ..Limits::DEFAULT };

/// `ledgers` are in order of partition and offset. They may overlap, and each offset is printed once.
pub(super) async fn records(
    store: &Store,
    location: &Location,
    ledgers: &[(ObjectInfo, ObjectRef)],
) -> Result<(), CliError> {
    let cache = BlockCache::new(CACHE_BYTES);
    for of_partition in ledgers.chunk_by(|(a, _), (b, _)| a.ledger.partition == b.ledger.partition) {
        let mut from = Offset(0);
        for (ObjectInfo { ledger, last_entry, .. }, object) in of_partition {
            let end = Offset(ledger.base_offset.0.saturating_add_unsigned(ledger.records));
            let damaged =
                |why: String| CliError::new(format!("read {}", ledger.key()), why, ErrorCode::Corrupt);
            let (reader, mut next) = (cache.open(store, ledger.key(), *object), EntryId::FIRST);
            while next <= *last_entry && from < end {
                let entries = reader.read_range(next, *last_entry, READ_BYTES).await;
                for entry in entries.map_err(|e| store_failed(location, &e))? {
                    for batch in stored_batches(&entry, from).map_err(|e| damaged(e.to_string()))? {
                        output::write(lines(ledger, &batch, from).map_err(damaged)?.as_bytes())?;
                    }
                    next = entry.header().entry.next();
                }
            }
            from = from.max(end);
        }
    }
    Ok(())
}

/// The same objects as `consume -o json` prints.
fn lines(ledger: &LedgerInfo, batch: &StoredBatch, from: Offset) -> Result<String, String> {
    let mut out = String::new();
    if BatchHeader::parse(&batch.bytes).map_err(|e| e.to_string())?.attributes.is_control() {
        return Ok(out);
    }
    for record in tidemill_record::records(&batch.bytes, &LIMITS).map_err(|e| e.to_string())? {
        let record = record.map_err(|e| e.to_string())?;
        let offset = batch.base_offset.0 + i64::from(record.offset_delta);
        if offset < from.0 {
            continue;
        }
        let mut object = json!({
            "topic": ledger.topic,
            "partition": ledger.partition.index,
            "offset": offset,
            "timestamp": (record.timestamp >= 0).then_some(record.timestamp),
            "appendTime": batch.append_time_ms,
            "key": record.key.as_deref().map(Text),
            "value": record.value.as_deref().map(Text),
        });
        if !record.headers.is_empty() {
            let headers = record.headers.iter();
            object["headers"] = headers
                .map(|h| json!({ "key": String::from_utf8_lossy(&h.key), "value": h.value.as_deref().map(Text) }))
                .collect();
        }
        out += &format!("{object}\n");
    }
    Ok(out)
}
