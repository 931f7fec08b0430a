//! A run has the entries that single reads return, wherever they are stored, and ends before one that they do not.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test: a failure is a panic")]

use std::cell::Cell;

use bytes::Bytes;
use tidemill_storage::*;
use tidemill_types::{EntryId, EntryRun, LedgerId};

use crate::{
    common::*,
    sort::{LEN, bench, damage, restart, settle, write},
};

const LEDGER: u64 = 2;

/// The entries of one run, and whether it was interrupted.
fn run(engine: &Engine, first: i64, should_stop: &dyn Fn() -> bool) -> (Vec<Bytes>, bool) {
    let outcome = engine.read_run(LedgerId(LEDGER), EntryId(first), 100_000, 8 << 20, should_stop);
    (outcome.run.to_entries().iter().map(|entry| entry.bytes().clone()).collect(), outcome.is_interrupted)
}

fn expected(ids: std::ops::Range<i64>) -> Vec<Bytes> {
    ids.map(|id| entry_of(LEDGER, id, LEN, 0)).collect()
}

fn assert_run(engine: &Engine, ids: std::ops::Range<i64>) {
    let (entries, is_interrupted) = run(engine, ids.start, &|| false);
    assert!(entries == expected(ids.clone()) && is_interrupted, "{} entries for {ids:?}", entries.len());
}

#[test]
fn a_run_crosses_index_pages_segments_and_memory() {
    let bench = bench();
    let (engine, _) = bench.boot();
    write(&engine, 1..=3, 0..900, LEN);
    for first in [0, 339, 340, 899, 900] {
        assert_run(&engine, first..900);
    }
    settle(&bench.clock, &engine);
    assert!(engine.stats().sorted_segments > 0);
    write(&engine, 1..=3, 900..950, LEN);
    for first in [0, 339, 340, 899, 949] {
        assert_run(&engine, first..950);
    }
}

#[test]
fn a_run_respects_its_limits_and_has_at_least_one_entry() {
    let bench = bench();
    let (engine, _) = bench.boot();
    write(&engine, 1..=3, 0..50, LEN);
    for (max_entries, max_bytes, len) in [(7, 1 << 20, 7), (50, 1, 1), (50, 10 * LEN, 9)] {
        let outcome = engine.read_run(LedgerId(LEDGER), EntryId(3), max_entries, max_bytes, &|| false);
        assert_eq!((outcome.run.len(), outcome.is_interrupted), (len, false));
        assert!(len == 1 || outcome.run.size() <= max_bytes);
    }
}

#[test]
fn a_run_ends_at_a_hole_until_a_later_segment_fills_it() {
    let bench = bench();
    let (mut engine, _) = bench.boot();
    for ids in [0..10, 12..20, 21..30] {
        write(&engine, 1..=3, ids, LEN);
    }
    for _ in 0..2 {
        for ids in [0..10, 10..10, 11..11, 12..20, 25..30] {
            assert_run(&engine, ids);
        }
        engine = restart(&bench, engine);
    }
    for id in [10, 11, 20, 30] {
        assert_eq!(add(&engine, entry_of(LEDGER, id, LEN, 0), AddKind::Recovery), Some(AddOutcome::Ok));
    }
    for _ in 0..2 {
        (0..=31).for_each(|first| assert_run(&engine, first..31));
        engine = restart(&bench, engine);
    }
}

#[test]
fn a_run_ends_before_a_flipped_bit_until_the_entry_is_repaired() {
    for is_sorted in [false, true] {
        let bench = bench();
        let (mut engine, _) = bench.boot();
        write(&engine, 1..=12, 0..60, LEN);
        if is_sorted {
            settle(&bench.clock, &engine);
            assert_eq!(engine.stats().sorted_segments, 1);
        }
        engine = restart(&bench, engine);
        damage(&bench, LEDGER, 40);
        for ids in [0..40, 40..40, 41..60] {
            assert_run(&engine, ids);
        }
        assert_eq!(read(&engine, LEDGER, 40), ReadOutcome::Corrupt);
        assert_eq!(add(&engine, entry_of(LEDGER, 40, LEN, 0), AddKind::Recovery), Some(AddOutcome::Ok));
        assert_run(&engine, 0..60);
        assert_run(&restart(&bench, engine), 0..60);
    }
}

#[test]
fn an_unverified_run_holds_the_damage_and_a_checked_read_records_it() {
    let bench = bench();
    let (engine, _) = bench.boot();
    write(&engine, 1..=12, 0..60, LEN);
    let engine = restart(&bench, engine);
    damage(&bench, LEDGER, 40);
    let ledger = LedgerId(LEDGER);
    let outcome = engine.read_unverified_run(ledger, EntryId(0), 100, 1 << 20, false, &|| false);
    assert_eq!((outcome.run.entries(), outcome.is_interrupted), (60, true));
    assert_eq!(EntryRun::verify(ledger, EntryId(0), EntryId(99), outcome.run.into_pieces()).len(), 40);
    assert_eq!((engine.stats().corrupt_reads, engine.damaged().len()), (0, 0));
    let checked = engine.read_range(ledger, EntryId(40), 20, 1 << 20, ReadMode::Full);
    assert_eq!(checked, [(EntryId(40), ReadOutcome::Corrupt)]);
    assert_eq!((engine.stats().corrupt_reads, engine.damaged().len()), (1, 1));
}

/// Runs `meanwhile` between two reads from the disk. The entries are so far apart that each needs its own.
fn run_during(meanwhile: impl Fn(&Bench, &Engine)) -> (Bench, Engine, Vec<Bytes>) {
    let bench = bench();
    let (engine, _) = bench.boot();
    write(&engine, 1..=24, 0..30, LEN);
    let calls = Cell::new(0);
    let (entries, _) = run(&engine, 0, &|| {
        if calls.replace(calls.get() + 1) == 5 {
            meanwhile(&bench, &engine);
        }
        false
    });
    assert!(entries.len() > 5 && expected(0..30).starts_with(&entries));
    (bench, engine, entries)
}

#[test]
fn a_segment_may_be_sorted_during_a_read() {
    let (_bench, engine, entries) = run_during(|bench, engine| settle(&bench.clock, engine));
    assert_eq!(engine.stats().sorted_segments, 1);
    assert_run(&engine, i64::try_from(entries.len()).unwrap() - 1..30);
}

#[test]
fn a_ledger_may_be_deleted_during_a_read() {
    let (_bench, engine, _) = run_during(|bench, engine| {
        (1..=24).for_each(|ledger| assert_eq!(collect(engine, ledger), Some(WriteOutcome::Ok)));
        settle(&bench.clock, engine);
    });
    assert_run(&engine, 0..0);
    assert_eq!(read(&engine, LEDGER, 0), ReadOutcome::NoSuchLedger);
}

#[test]
fn entries_that_are_far_apart_are_read_without_their_gaps() {
    let bench = bench();
    let (engine, _) = bench.boot();
    write(&engine, 1..=12, 0..60, LEN);
    let before = bench.disk.bytes_read();
    assert_run(&engine, 0..60);
    assert!(bench.disk.bytes_read() - before <= 60 * entry_of(LEDGER, 0, LEN, 0).len() as u64);
}
