//! Prints the records of offloaded ledgers.

use std::{collections::BTreeMap, fmt::Display, ops::ControlFlow};

use serde_json::json;
use tidemill_cli_common::{error::CliError, json::Text, output, store::store_failed};
use tidemill_offload::{BlockCache, LedgerInfo, Location, ObjectInfo, ObjectRef, Store};
use tidemill_partition_log::{StoredBatch, stored_batches};
use tidemill_record::{
    BatchHeader, Limits,
    control::{self, ControlRecord, MarkerKind},
};
use tidemill_types::{EntryId, ErrorCode, Offset};

const CACHE_BYTES: u64 = 64 << 20;
const READ_BYTES: usize = 1 << 20;
/// A stored batch may be larger than a topic's current limit.
const LIMITS: Limits = Limits { batch: 64 << 20, ..Limits::DEFAULT };

/// `ledgers` are in order of partition and offset. They may overlap, and each offset is printed once.
pub(super) async fn records(
    store: &Store,
    location: &Location,
    ledgers: &[(ObjectInfo, ObjectRef)],
    uncommitted: bool,
) -> Result<(), CliError> {
    let cache = BlockCache::new(CACHE_BYTES);
    for ledgers in ledgers.chunk_by(|(a, _), (b, _)| a.ledger.partition == b.ledger.partition) {
        let partition = Partition { store, location, cache: &cache, ledgers };
        // Only the part from the first transaction on is read twice.
        let plain = partition.visit(Offset(0), |found| {
            if found.header.attributes.is_transactional() && !uncommitted {
                return Ok(ControlFlow::Break(()));
            }
            found.print()
        });
        let Some(from) = plain.await? else { continue };
        let mut outcomes = Outcomes::default();
        partition.visit(from, |found| outcomes.add(found).map(ControlFlow::Continue)).await?;
        let print = |found: &Found<'_>| {
            if outcomes.hides(found) { Ok(ControlFlow::Continue(())) } else { found.print() }
        };
        partition.visit(from, print).await?;
    }
    Ok(())
}

/// The ledgers of one partition.
struct Partition<'a> {
    store: &'a Store,
    location: &'a Location,
    cache: &'a BlockCache,
    ledgers: &'a [(ObjectInfo, ObjectRef)],
}

impl Partition<'_> {
    /// Visits the batches from an offset on. Returns the offset at which `visit` stopped, if it did.
    async fn visit(
        &self,
        mut from: Offset,
        mut visit: impl FnMut(&Found<'_>) -> Result<ControlFlow<()>, CliError>,
    ) -> Result<Option<Offset>, CliError> {
        for (ObjectInfo { ledger, last_entry, .. }, object) in self.ledgers {
            let end = Offset(ledger.base_offset.0.saturating_add_unsigned(ledger.records));
            let (reader, mut next) = (self.cache.open(self.store, ledger.key(), *object), EntryId::FIRST);
            while next <= *last_entry && from < end {
                let entries = reader.read_range(next, *last_entry, READ_BYTES).await;
                for entry in entries.map_err(|e| store_failed(self.location, &e))?.to_entries() {
                    for batch in stored_batches(&entry, from).map_err(|e| damaged(ledger, &e))? {
                        let header = BatchHeader::parse(&batch.bytes).map_err(|e| damaged(ledger, &e))?;
                        if visit(&Found { ledger, batch: &batch, header, from })?.is_break() {
                            return Ok(Some(batch.base_offset.max(from)));
                        }
                    }
                    next = entry.header().entry.next();
                }
            }
            from = from.max(end);
        }
        Ok(None)
    }
}

/// A batch. Its records before `from` were visited already.
struct Found<'a> {
    ledger: &'a LedgerInfo,
    batch: &'a StoredBatch,
    header: BatchHeader,
    from: Offset,
}

impl Found<'_> {
    fn print(&self) -> Result<ControlFlow<()>, CliError> {
        if !self.header.attributes.is_control() {
            let lines = lines(self.ledger, self.batch, self.from).map_err(|e| damaged(self.ledger, &e))?;
            output::write(lines.as_bytes())?;
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// The transactions that are aborted, or have no marker in the bucket.
#[derive(Default)]
struct Outcomes {
    /// The first offset, by producer id and the offset of the marker.
    hidden: BTreeMap<(i64, Offset), Offset>,
}

impl Outcomes {
    /// Stands for the marker of a transaction that has none yet.
    const OPEN: Offset = Offset(i64::MAX);

    fn add(&mut self, Found { ledger, batch, header, .. }: &Found<'_>) -> Result<(), CliError> {
        let (producer, offset) = (header.producer_id, batch.base_offset);
        if header.attributes.is_control() {
            let control = control::parse(&batch.bytes, &LIMITS).map_err(|e| damaged(ledger, &e))?;
            if let ControlRecord::EndOfTransaction(marker) = control
                && let Some(first) = self.hidden.remove(&(producer, Self::OPEN))
                && marker.kind == MarkerKind::Abort
            {
                self.hidden.insert((producer, offset), first);
            }
        } else if header.attributes.is_transactional() {
            self.hidden.entry((producer, Self::OPEN)).or_insert(offset);
        }
        Ok(())
    }

    fn hides(&self, Found { batch, header, .. }: &Found<'_>) -> bool {
        let (producer, offset) = (header.producer_id, batch.base_offset);
        let next = self.hidden.range((producer, offset)..=(producer, Self::OPEN)).next();
        header.attributes.is_transactional() && next.is_some_and(|(_, first)| *first <= offset)
    }
}

fn damaged(ledger: &LedgerInfo, why: &dyn Display) -> CliError {
    CliError::new(format!("read {}", ledger.key()), why.to_string(), ErrorCode::Corrupt)
}

/// The same objects as `consume -o json` prints.
fn lines(ledger: &LedgerInfo, batch: &StoredBatch, from: Offset) -> Result<String, String> {
    let mut out = String::new();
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
