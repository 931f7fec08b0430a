//! Objects with packed entries.

use tidemill_offload::{BlockCache, MemoryStore};
use tidemill_pack::{Packed, Packer, testing::Log};
use tidemill_types::{Entry, EntryId, LedgerId, RunItem};

use crate::support::{CLUSTER, MIB, info, read_back};

/// More than one block of the object, also when they are packed.
fn records() -> Vec<Entry> {
    let mut log = Log::new(LedgerId(1));
    (0..6_000).map(|n| log.record(format!("{n:0200}").as_bytes())).collect()
}

fn pack(entries: &[Entry]) -> Vec<Packed> {
    let (mut packer, mut out) = (Packer::default(), Vec::new());
    for entry in entries {
        packer.push(entry.clone(), &mut out);
    }
    packer.flush(&mut out);
    out
}

#[tokio::test(start_paused = true)]
async fn packed_entries_come_back_as_they_were() {
    let (store, all) = (MemoryStore::named("packed").store(CLUSTER), records());
    let mut writer = store.write_ledger(info(1));
    // The bookie has packed only the middle.
    let plain = |entries: &[Entry]| entries.iter().cloned().map(Packed::Entry).collect::<Vec<_>>();
    for item in [plain(&all[..1_000]), pack(&all[1_000..5_500]), plain(&all[5_500..])].concat() {
        writer.append_packed(item).await.unwrap();
    }
    let object = writer.finish().await.unwrap();
    assert_eq!(object.size / 6_000, 224);
    let reader = BlockCache::new(128 << 20).open(&store, info(1).key(), object);
    reader.check().await.unwrap();
    read_back(&reader, &all).await;

    for (from, to) in [(0, 0), (7, 9), (990, 1_010), (5_999, 5_999)] {
        let expected = &all[from..=to];
        let (from, to) = (all[from].header().entry, all[to].header().entry);
        assert_eq!(reader.read_range(from, to, MIB).await.unwrap().to_entries(), expected);
        assert_eq!(reader.read_range(from, to, 1).await.unwrap().to_entries(), expected[..1]);
        let heads: Vec<_> = expected.iter().map(|entry| (*entry.header(), entry.envelope())).collect();
        assert_eq!(reader.read_heads(from, to).await.unwrap(), heads);
    }
    let run = reader.read_packed(EntryId(0), EntryId(1_010), MIB).await.unwrap();
    assert!(run.iter().all(|item| matches!(item, RunItem::Block(_))));
    assert_eq!(run.end(), Some(EntryId(1_000)), "the next one has entries that are not wanted");
}

#[tokio::test(start_paused = true)]
async fn compressed_batches_are_packed_only_once_that_is_allowed() {
    let mut log = Log::new(LedgerId(1));
    let all: Vec<Entry> = (0..100).map(|_| log.compressed_record(b"value")).collect();
    for (name, is_allowed, items) in [("entries", false, 100), ("series", true, 1)] {
        let store = MemoryStore::named(name).store(CLUSTER);
        let mut writer = store.write_ledger(info(1));
        if is_allowed {
            writer.allow_series();
        }
        for entry in &all {
            writer.append(entry).await.unwrap();
        }
        let object = writer.finish().await.unwrap();
        let reader = BlockCache::new(128 << 20).open(&store, info(1).key(), object);
        reader.check().await.unwrap();
        read_back(&reader, &all).await;
        assert_eq!(reader.read_packed(EntryId(0), EntryId(99), MIB).await.unwrap().iter().count(), items);
    }
}
