//! The block cache. These tests run on a paused clock, so times are sums of injected latencies.

use std::time::Duration;

use futures::future::join_all;
use tidemill_offload::{BlockCache, Faults, MemoryStore, Operation, StoreError};
use tidemill_types::EntryId;
use tokio::time::Instant;

use crate::support::{CLUSTER, MIB, entries, read_back, upload};

const LATENCY: Duration = Duration::from_millis(50);

fn slow() -> Faults {
    Faults { latency: LATENCY, ..Faults::default() }
}

#[tokio::test(start_paused = true)]
async fn readers_share_large_downloads_that_run_ahead() {
    let bucket = MemoryStore::named("ahead");
    let store = bucket.store(CLUSTER);
    let all = entries(1, 1_024, 64 << 10);
    let (key, object) = upload(&store, 1, &all).await.unwrap();
    bucket.set_faults(slow());
    let (cache, before, start) =
        (BlockCache::new(128 << 20), bucket.requests(Operation::Get), Instant::now());
    let readers: Vec<_> = (0..3).map(|_| cache.open(&store, key, object)).collect();
    join_all(readers.iter().map(|reader| read_back(reader, &all))).await;
    assert_eq!(
        bucket.requests(Operation::Get) - before,
        1 + 8,
        "the footer, and 64 MiB in requests of 8 MiB"
    );
    assert!(start.elapsed() <= 5 * LATENCY, "{:?}", start.elapsed());
    assert!(readers[0].is_near_end(EntryId(600)) && !readers[0].is_near_end(EntryId(400)));
}

#[tokio::test(start_paused = true)]
async fn a_lookup_downloads_one_block_and_a_prefetched_ledger_needs_no_wait() {
    let bucket = MemoryStore::named("lookup");
    let store = bucket.store(CLUSTER);
    let all = entries(1, 100, 100 << 10);
    let (key, object) = upload(&store, 1, &all).await.unwrap();
    bucket.set_faults(slow());
    let cache = BlockCache::new(128 << 20);
    let reader = cache.open(&store, key, object);
    let heads = reader.read_heads(EntryId(55), EntryId(56)).await.unwrap();
    assert_eq!(heads, [55, 56].map(|at: usize| (*all[at].header(), all[at].envelope())));
    assert!(cache.used_bytes() <= MIB as u64);
    assert!(matches!(reader.read_heads(EntryId(100), EntryId(100)).await, Err(StoreError::Invalid(_))));

    reader.prefetch();
    tokio::time::sleep(2 * LATENCY).await;
    let start = Instant::now();
    read_back(&cache.open(&store, key, object), &all).await;
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_hundred_readers_stay_within_the_budget() {
    const BUDGET: u64 = 16 << 20;
    let bucket = MemoryStore::named("budget");
    let store = bucket.store(CLUSTER);
    let mut ledgers = Vec::new();
    for ledger in 0..100 {
        let all = entries(ledger, 5, 300 << 10);
        ledgers.push((upload(&store, ledger, &all).await.unwrap(), all));
    }
    bucket.set_faults(slow());
    let cache = BlockCache::new(BUDGET);
    let readers: Vec<_> =
        ledgers.iter().map(|((key, object), _)| cache.open(&store, *key, *object)).collect();
    let mut reading = join_all(readers.iter().zip(&ledgers).map(|(reader, (_, all))| read_back(reader, all)));
    let mut peak = 0;
    while tokio::time::timeout(LATENCY / 5, &mut reading).await.is_err() {
        peak = peak.max(cache.used_bytes());
    }
    assert!((BUDGET / 2..=BUDGET).contains(&peak), "{peak}");
    let stored: u64 = ledgers.iter().map(|((_, object), _)| object.size).sum();
    assert!(store.stats().downloaded_bytes() < 2 * stored);
}

#[tokio::test(start_paused = true)]
async fn faults_give_errors_and_never_wrong_bytes() {
    let bucket = MemoryStore::named("read-faults");
    let store = bucket.store(CLUSTER);
    let all = entries(1, 60, 200 << 10);
    let (key, object) = upload(&store, 1, &all).await.unwrap();
    let mut errors = 0;
    for seed in 0..5 {
        bucket.set_faults(Faults {
            fail_permille: 300,
            corrupt_permille: 300,
            truncate_permille: 300,
            seed,
            ..slow()
        });
        let reader = BlockCache::new(8 << 20).open(&store, key, object);
        let mut at = 0;
        while at < all.len() {
            match reader.read_range(all[at].header().entry, EntryId(59), MIB).await {
                Ok(read) => {
                    assert!(read.to_entries() == all[at..at + read.len()]);
                    at += read.len();
                }
                Err(StoreError::Unavailable(_) | StoreError::Corrupt { .. }) => errors += 1,
                Err(other) => panic!("{other}"),
            }
        }
    }
    assert!(errors > 0);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_block_does_not_hide_its_neighbours_and_a_silent_store_times_out() {
    let bucket = MemoryStore::named("neighbours");
    let store = bucket.store(CLUSTER);
    let all = entries(1, 3, 700 << 10);
    let (key, object) = upload(&store, 1, &all).await.unwrap();
    let mut bytes = bucket.objects()[&key.to_string()].to_vec();
    bytes[MIB] ^= 1;
    bucket.replace(&key.to_string(), bytes.into());
    let reader = BlockCache::new(64 << 20).open(&store, key, object);
    let read = async |from| {
        reader.read_range(EntryId(from), EntryId(2), usize::MAX).await.map(|run| run.to_entries())
    };
    assert!(read(0).await.unwrap() == all[..1]);
    assert!(matches!(read(1).await, Err(StoreError::Corrupt { .. })));
    assert!(read(2).await.unwrap() == all[2..]);
    bucket.set_faults(Faults { latency: Duration::from_secs(3_600), ..Faults::default() });
    assert!(matches!(read(1).await, Err(StoreError::Unavailable(_))));
}

#[tokio::test(start_paused = true)]
async fn reads_end_with_a_block_and_whole_blocks_are_not_copied() {
    let bucket = MemoryStore::named("shared-blocks");
    let store = bucket.store(CLUSTER);
    // Three entries fill a block.
    let all = entries(1, 9, 300 << 10);
    let (key, object) = upload(&store, 1, &all).await.unwrap();
    let reader = BlockCache::new(64 << 20).open(&store, key, object);
    let cases = [
        (1, 8, MIB, 1..3, vec![false; 2]),
        (3, 8, MIB, 3..6, vec![true; 3]),
        (3, 8, MIB / 2, 3..4, vec![false]),
        (2, 6, 2 * MIB, 2..7, vec![false, true, true, true, false]),
    ];
    for (from, to, max_bytes, expected, shared) in cases {
        let first = reader.read_range(EntryId(from), EntryId(to), max_bytes).await.unwrap().to_entries();
        let second = reader.read_range(EntryId(from), EntryId(to), max_bytes).await.unwrap().to_entries();
        assert!(first == all[expected], "entries from {from} differ");
        let same = first.iter().zip(&second).map(|(a, b)| a.bytes().as_ptr() == b.bytes().as_ptr());
        assert_eq!(same.collect::<Vec<_>>(), shared, "entries from {from}");
    }
}
