use bytes::Bytes;
use tidemill_offload::{LedgerInfo, ObjectKey, ObjectReader, ObjectRef, Store, StoreError};
use tidemill_types::{ClusterId, Entry, EntryId, Epoch, LedgerId, Offset, PartitionId, TopicId};
use uuid::Uuid;

pub(crate) const CLUSTER: ClusterId = ClusterId(Uuid::from_u128(1));
pub(crate) const OTHER: ClusterId = ClusterId(Uuid::from_u128(2));
pub(crate) const PARTITION: PartitionId = PartitionId { topic: TopicId(3), index: 4 };
pub(crate) const MIB: usize = 1 << 20;

pub(crate) fn info(ledger: u64) -> LedgerInfo {
    LedgerInfo {
        partition: PARTITION,
        topic: "t".to_owned(),
        ledger: LedgerId(ledger),
        epoch: Epoch(6),
        base_offset: Offset(1 << 40),
        records: 7,
        attempt: Uuid::from_u128(8),
    }
}

pub(crate) fn entries(ledger: u64, count: i64, body_len: usize) -> Vec<Entry> {
    let entry = |id: i64| {
        let body = [Bytes::from(vec![id.to_le_bytes()[0]; body_len])];
        Entry::encode(LedgerId(ledger), EntryId(id), EntryId(id - 1), 0, &id.to_be_bytes(), &body).unwrap()
    };
    (0..count).map(entry).collect()
}

pub(crate) async fn upload(
    store: &Store,
    ledger: u64,
    all: &[Entry],
) -> Result<(ObjectKey, ObjectRef), StoreError> {
    let mut writer = store.write_ledger(info(ledger));
    for entry in all {
        writer.append(entry).await?;
    }
    Ok((info(ledger).key(), writer.finish().await?))
}

/// Reads the whole ledger as a consumer does, and compares it.
pub(crate) async fn read_back(reader: &ObjectReader, all: &[Entry]) {
    let (mut at, last) = (0, all.last().unwrap().header().entry);
    while at < all.len() {
        let read = reader.read_range(all[at].header().entry, last, MIB).await.unwrap().to_entries();
        assert!(!read.is_empty() && read == all[at..at + read.len()], "entries from {at} differ");
        at += read.len();
    }
}
