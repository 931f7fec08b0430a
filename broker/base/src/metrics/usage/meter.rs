//! Counts a request's records, and charges them to its user's quota. A request looks its counters up once, and then only adds to atomics.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::RwLock;
use tidemill_ledger::Locality;
use tidemill_partition_log::StoredBatch;
use tidemill_proto::v1::TransferCounts;

use crate::{
    access::{Principal, Quota},
    api::{FetchedPartition, Record},
};

/// For what was written and then for what was read: the records, and the bytes of each of `LOCALITIES`.
pub type Amounts = [u64; 8];

/// The values of the label `locality`.
pub(super) const LOCALITIES: [&str; 3] = ["same_zone", "cross_zone", "unknown"];

/// Whether clients write or read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From a client to the broker.
    Written,
    /// From the broker to a client.
    Read,
}

impl Direction {
    /// The index of its records in [`Amounts`]. Its bytes follow.
    pub(super) fn start(self) -> usize {
        match self {
            Self::Written => 0,
            Self::Read => 4,
        }
    }

    fn quota(self) -> Quota {
        match self {
            Self::Written => Quota::BytesIn,
            Self::Read => Quota::BytesOut,
        }
    }

    /// Its half of `amounts`.
    pub fn counts(self, amounts: &Amounts) -> TransferCounts {
        let [records, same_zone, cross_zone_bytes, unknown_zone_bytes] =
            [0, 1, 2, 3].map(|i| amounts[self.start() + i]);
        let bytes = same_zone.saturating_add(cross_zone_bytes).saturating_add(unknown_zone_bytes);
        TransferCounts { records, bytes, cross_zone_bytes, unknown_zone_bytes }
    }
}

/// Adds each amount to its sum, which saturates.
pub fn add_amounts<const N: usize>(sum: &mut [u64; N], amounts: &[u64; N]) {
    for (sum, amount) in sum.iter_mut().zip(amounts) {
        *sum = sum.saturating_add(*amount);
    }
}

/// The bytes written and read, by which names are ranked.
pub fn all_bytes(amounts: &Amounts) -> u64 {
    Direction::Written.counts(amounts).bytes.saturating_add(Direction::Read.counts(amounts).bytes)
}

/// What has been counted for one name and is not collected yet.
type Cell = [AtomicU64; 8];

/// The cells of the names that are in use, or were since the last collection.
#[derive(Debug, Default)]
pub(super) struct Cells(RwLock<HashMap<Box<str>, Arc<Cell>>>);

impl Cells {
    pub(super) fn get(&self, name: &str) -> Arc<Cell> {
        let known = self.0.read().get(name).cloned();
        known.unwrap_or_else(|| self.0.write().entry(name.into()).or_default().clone())
    }

    /// Takes the amounts of each name that has any, and frees the idle cells.
    pub(super) fn collect(&self) -> Vec<(String, Amounts)> {
        let mut collected = Vec::new();
        self.0.write().retain(|name, cell| {
            // Checked first: without a meter nothing can be added, so a cell that is then empty stays empty.
            let has_meter = Arc::get_mut(cell).is_none();
            let amounts: Amounts = std::array::from_fn(|i| cell[i].swap(0, Ordering::Relaxed));
            let is_active = amounts != Amounts::default();
            if is_active {
                collected.push((name.to_string(), amounts));
            }
            is_active || has_meter
        });
        collected
    }
}

/// Counts the records that one user writes to one partition, or reads from it, and charges the same bytes to the user's quota.
/// The default does neither.
#[derive(Clone, Debug, Default)]
pub struct UsageMeter(Option<Counting>);

#[derive(Clone, Debug)]
struct Counting {
    direction: Direction,
    locality: Locality,
    cells: [Arc<Cell>; 2],
    /// `None` for a caller that cannot have quotas.
    payer: Option<Principal>,
}

impl UsageMeter {
    pub(super) fn new(
        user: &Principal,
        direction: Direction,
        locality: Locality,
        cells: [Arc<Cell>; 2],
    ) -> Self {
        Self(Some(Counting { direction, locality, cells, payer: user.is_metered().then(|| user.clone()) }))
    }

    /// Counts records and their bytes, and charges the bytes to the payer, if there is one.
    pub fn count(&self, records: u64, bytes: u64) {
        let Some(Counting { direction, locality, cells, payer }) = &self.0 else { return };
        if let Some(payer) = payer {
            payer.charge_records(direction.quota(), bytes);
        }
        let offset = match locality {
            Locality::SameZone => 1,
            Locality::CrossZone => 2,
            Locality::Unknown => 3,
        };
        for cell in cells {
            cell[direction.start()].fetch_add(records, Ordering::Relaxed);
            cell[direction.start() + offset].fetch_add(bytes, Ordering::Relaxed);
        }
    }

    /// Counts single records with the size of their keys, values and headers.
    pub fn count_records<'a>(&self, records: impl IntoIterator<Item = &'a Record>) {
        if self.0.is_none() {
            return;
        }
        let (mut count, mut bytes) = (0, 0);
        for record in records {
            count += 1;
            bytes += content_bytes(record.key.as_deref(), record.value.as_deref(), &record.headers);
        }
        self.count(count, bytes);
    }

    /// Counts whole batches with their stored size. The marker of a transaction has no record.
    pub fn count_batches(&self, batches: &[StoredBatch]) {
        if self.0.is_none() || batches.is_empty() {
            return;
        }
        let (mut count, mut bytes) = (0, 0);
        for batch in batches {
            let headers = batch.headers().filter(|h| !h.attributes.is_control());
            count += headers.map(|header| u64::from(header.count.unsigned_abs())).sum::<u64>();
            bytes += batch.bytes.len() as u64;
        }
        self.count(count, bytes);
    }

    /// Counts what a fetch returns, in either form.
    pub(crate) fn count_fetched(&self, partition: &FetchedPartition) {
        self.count_batches(&partition.batches);
        if !partition.records.is_empty() {
            self.count_records(partition.records.iter().map(|(_, record)| record));
        }
    }
}

/// The size of a single record.
pub fn content_bytes(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[crate::api::Header]) -> u64 {
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers: usize = headers.iter().map(|header| header.key.len() + len(header.value.as_deref())).sum();
    (len(key) + len(value) + headers) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_is_freed_only_when_it_is_idle_and_has_no_meter() {
        let (topics, users) = (Cells::default(), Cells::default());
        let cells = [topics.get("t"), users.get("u")];
        let meter = UsageMeter::new(&Principal::SYSTEM, Direction::Read, Locality::CrossZone, cells);
        assert!(topics.collect().is_empty());
        meter.count(2, 30);
        drop(meter);
        assert_eq!(topics.collect(), [("t".to_owned(), [0, 0, 0, 0, 2, 0, 30, 0])]);
        assert!(topics.collect().is_empty());
        assert!(topics.0.read().is_empty());
    }
}
