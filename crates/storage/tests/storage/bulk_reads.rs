//! On a fast disk, the scattered batches of a run are read with one request. Ordinary reads take over when that fails.

#![allow(clippy::unwrap_used, reason = "a test: a failure is a panic")]

use std::io::ErrorKind;

use tidemill_runtime::io::{Fault, OpKind};
use tidemill_storage::*;
use tidemill_types::{EntryId, LedgerId};

use crate::{common::*, sort::write};

const BATCH: usize = 15_000;
const ENTRIES: i64 = 20;

/// Ledgers that wrote in turn to one segment of a fast disk.
fn written(ledgers: u64, len: usize) -> (Bench, Engine) {
    let mut bench = Bench::new(1, 1);
    (bench.config.segment_bytes, bench.config.group_bytes) = (16 << 20, 64 << 10);
    bench.config.recent_bytes = 0;
    bench.disk.allow_bulk_reads(true);
    let (engine, _) = bench.boot();
    write(&engine, 1..=ledgers, 0..ENTRIES, len);
    (bench, engine)
}

fn assert_whole_run(engine: &Engine, len: usize) {
    let run = engine.read_run(LedgerId(2), EntryId(0), 1_000, 1 << 20, &|| false).run;
    let found: Vec<_> = run.to_entries().iter().map(|entry| entry.bytes().clone()).collect();
    let expected: Vec<_> = (0..ENTRIES).map(|id| entry_of(2, id, len, 0)).collect();
    assert!(found == expected, "{} entries", found.len());
}

#[test]
fn scattered_batches_take_one_request_and_no_hints() {
    let (bench, engine) = written(4, BATCH);
    let (read, advised) = (bench.disk.bytes_read(), bench.disk.bytes_advised());
    assert_whole_run(&engine, BATCH);
    assert_eq!((bench.disk.bulk_reads(), bench.disk.bytes_advised() - advised), (1, 0));
    assert!(bench.disk.bytes_read() - read <= ENTRIES.unsigned_abs() * entry_of(2, 0, BATCH, 0).len() as u64);
}

#[test]
fn small_or_sparse_entries_use_the_page_cache() {
    // The first are too far apart to share a read, and the second share one that is mostly gaps.
    for (ledgers, len) in [(8, 4_000), (3, 2_000)] {
        let (bench, engine) = written(ledgers, len);
        assert_whole_run(&engine, len);
        assert_eq!(bench.disk.bulk_reads(), 0, "{ledgers} ledgers");
    }
}

#[test]
fn ordinary_reads_take_over_after_an_error_and_on_a_slow_disk() {
    let (bench, engine) = written(4, BATCH);
    for after in [0, 7, 15] {
        bench.disk.inject(Fault { kind: OpKind::Read, after, error: ErrorKind::Other });
        assert_whole_run(&engine, BATCH);
    }
    bench.disk.allow_bulk_reads(false);
    assert_whole_run(&engine, BATCH);
    assert_eq!(bench.disk.bulk_reads(), 0);
}
