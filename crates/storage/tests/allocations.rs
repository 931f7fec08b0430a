//! What a bookie asks of the allocator for each entry, on a real disk: a few small pieces, and never the entry's bytes.

#![allow(clippy::unwrap_used, clippy::cast_possible_wrap, reason = "a test: a failure is a panic")]

use std::{path::Path, sync::Arc};

use allocation_counter::measure;
use bytes::Bytes;
use tidemill_runtime::io::RealDisk;
use tidemill_storage::*;
use tidemill_types::{ClusterId, Entry, EntryId, Incarnation, LedgerId};
use uuid::Uuid;

struct Nobody;

impl AckSink for Nobody {
    fn acked(&self, acks: Vec<(u64, AddOutcome)>) {
        assert!(acks.iter().all(|(_, o)| *o == AddOutcome::Ok));
    }
}

const BODY: usize = 64 << 10;
const CACHE_BYTES: usize = 512 << 10;

fn entries(from: u64, count: u64) -> Vec<AddRequest> {
    let body = Bytes::from(vec![0x5a; BODY]);
    (from..from + count)
        .map(|n| {
            let id = EntryId(n as i64);
            let e = Entry::encode(LedgerId(7), id, EntryId(id.0 - 1), 0, b"e", std::slice::from_ref(&body));
            AddRequest { request: n, entry: e.unwrap().bytes().clone(), kind: AddKind::Normal }
        })
        .collect()
}

fn boot(dir: &Path) -> Engine {
    boot_with(dir, |_| {})
}

fn boot_with(dir: &Path, change: impl FnOnce(&mut EngineConfig)) -> Engine {
    let mut config = EngineConfig::new(vec![dir.join("lane")]);
    change(&mut config);
    config.driver = Driver::Inline { wake: Arc::new(|| {}) };
    let mut scanned = Engine::open_scan(Arc::new(RealDisk), config).unwrap();
    scanned.write_pending(ClusterId(Uuid::from_u128(1)), Incarnation(1)).unwrap();
    scanned.finish(FinishBoot { limbo: false, mark: Some(LedgerId(0)) }).unwrap()
}

#[test]
fn an_entry_costs_a_few_small_allocations() {
    let dir = tempfile::tempdir().unwrap();
    let engine = boot(dir.path());
    let sink: Arc<dyn AckSink> = Arc::new(Nobody);
    let mut next = 0;
    let mut of = |count: u64| {
        let adds = entries(next, count);
        next += count;
        let counted = measure(|| {
            engine.add_batch(adds, &sink);
            engine.step();
        });
        (counted.count_total, counted.bytes_total)
    };
    // The first ones make the segment and grow what is used again.
    of(512);
    let ((few, _), (many, bytes)) = (of(64), of(128));
    assert!(many.saturating_sub(few) <= 64 * 3, "{few} allocations for 64 entries, {many} for 128");
    assert!(bytes < 128 * 2_000, "{bytes} bytes for 128 entries: are they copied?");
}

#[test]
fn a_read_of_scattered_entries_keeps_only_their_bytes() {
    const LEDGERS: u64 = 12;
    const ENTRIES: i64 = 400;
    let entry = |ledger: u64, id: i64| {
        let body = [Bytes::from(vec![id.to_le_bytes()[0]; 1_000])];
        Entry::encode(LedgerId(ledger), EntryId(id), EntryId(id - 1), 0, b"e", &body).unwrap().bytes().clone()
    };
    let dir = tempfile::tempdir().unwrap();
    let engine = boot(dir.path());
    let adds = (0..ENTRIES).flat_map(|id| (1..=LEDGERS).map(move |ledger| entry(ledger, id)));
    let adds = adds.map(|entry| AddRequest { request: 0, entry, kind: AddKind::Normal }).collect();
    engine.add_batch(adds, &(Arc::new(Nobody) as Arc<dyn AckSink>));
    engine.shutdown();

    let mut read = Vec::new();
    let counted = measure(|| read = engine.read_range(LedgerId(5), EntryId(0), 400, 1 << 20, ReadMode::Full));
    let expected: Vec<_> = (0..ENTRIES).map(|id| (EntryId(id), ReadOutcome::Entry(entry(5, id)))).collect();
    assert!(read == expected);
    // The entries are spread over twelve times their size.
    let returned = ENTRIES * entry(5, 0).len() as i64;
    assert!(counted.bytes_current < returned * 5 / 4, "{counted:?} for {returned} bytes");
    assert!((counted.bytes_total as i64) < 3 * returned, "{counted:?} for {returned} bytes");
}

#[test]
fn a_run_costs_a_few_allocations_whether_it_is_scattered_or_not() {
    const ENTRIES: i64 = 1_000;
    let body = [Bytes::from(vec![7; 300])];
    let entry = |ledger: u64, id: i64| {
        Entry::encode(LedgerId(ledger), EntryId(id), EntryId(id - 1), 0, b"e", &body).unwrap().bytes().clone()
    };
    for ledgers in [1, 5, 30] {
        let dir = tempfile::tempdir().unwrap();
        let engine = boot_with(dir.path(), |config| config.recent_bytes = 0);
        let adds = (0..ENTRIES).flat_map(|id| (1..=ledgers).map(move |ledger| entry(ledger, id)));
        let adds = adds.map(|entry| AddRequest { request: 0, entry, kind: AddKind::Normal }).collect();
        engine.add_batch(adds, &(Arc::new(Nobody) as Arc<dyn AckSink>));
        engine.shutdown();
        let mut pieces = 0;
        let counted = measure(|| {
            let run = engine.read_run(LedgerId(1), EntryId(0), 10_000, 1 << 20, &|| false).run;
            assert_eq!(run.len() as i64, ENTRIES);
            pieces = run.into_pieces().len();
        });
        assert!(counted.count_total <= 100 && pieces <= 3, "{ledgers} ledgers: {pieces} pieces, {counted:?}");
    }
}

/// The heap that an engine holds after entries of `len` bytes have filled its cache twice.
fn heap_after_adds(recent_bytes: usize, len: usize) -> i64 {
    let dir = tempfile::tempdir().unwrap();
    let engine = boot_with(dir.path(), |config| config.recent_bytes = recent_bytes);
    let (sink, body): (Arc<dyn AckSink>, _) = (Arc::new(Nobody), [Bytes::from(vec![7; len])]);
    let add = |ledger: u64, id: i64| {
        let entry = Entry::encode(LedgerId(ledger), EntryId(id), EntryId(id - 1), 0, b"e", &body).unwrap();
        // The transport gives each small entry a buffer of its own.
        AddRequest { request: 0, entry: Bytes::copy_from_slice(entry.bytes()), kind: AddKind::Normal }
    };
    let counted = measure(|| {
        for id in 0..(2 * CACHE_BYTES / 100).div_ceil(len + 128) as i64 {
            engine.add_batch((1..=100).map(|ledger| add(ledger, id)).collect(), &sink);
            engine.step();
        }
    });
    // The system allocator adds about 16 bytes to each block.
    counted.bytes_current + 16 * counted.count_current
}

#[test]
fn the_cache_of_recent_entries_stays_near_its_budget() {
    for len in [10, 170, 4_000] {
        let cache = heap_after_adds(CACHE_BYTES, len) - heap_after_adds(0, len);
        let percent = 100 * cache / CACHE_BYTES as i64;
        assert!((60..=130).contains(&percent), "{percent}% of the budget with bodies of {len} bytes");
    }
}
