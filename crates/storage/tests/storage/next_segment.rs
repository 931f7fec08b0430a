//! The next segment is prepared before the roll. The crash matrix covers a loss of power during that.

#![allow(clippy::unwrap_used, reason = "a test: a failure is a panic")]

use std::{
    io::ErrorKind,
    path::Path,
    sync::{Arc, mpsc},
    time::Duration,
};

use crate::common::*;
use tidemill_runtime::io::{CrashPlan, Disk, Fault, OpKind, read_all, write_durably};
use tidemill_storage::*;

const LANE: &str = "/lane0";

/// Whether the folder has a segment file that the lane does not use yet.
fn is_prepared(bench: &Bench, engine: &Engine) -> bool {
    let items = bench.disk.list(Path::new(LANE)).unwrap();
    items.iter().filter(|i| i.name.ends_with(".seg")).count() > engine.info().lanes[0].segments
}

/// Adds entries of ledger 1 from `first` on, and returns the first one that was not needed.
fn write_until(engine: &Engine, first: i64, is_done: impl Fn() -> bool) -> i64 {
    let is_unneeded = |e: &i64| {
        let is_unneeded = is_done();
        assert!(is_unneeded || add(engine, entry(1, *e), AddKind::Normal) == Some(AddOutcome::Ok));
        is_unneeded
    };
    (first..first + 100).find(is_unneeded).unwrap()
}

fn leave_free(bench: &Bench, bytes: u64) {
    let space = bench.disk.space(Path::new(LANE)).unwrap();
    bench.disk.set_total(space.total - space.free + bytes);
}

/// The syncs that the adds of three rolls wait for, apart from their own.
fn syncs_per_roll(bench: &Bench, engine: &Engine) -> Vec<u64> {
    let waited = |e| {
        let (before, disk, (tx, rx)) = (bench.disk.syncs(), bench.disk.clone(), mpsc::channel());
        let done = Completion::new(move |outcome| tx.send((outcome, disk.syncs())).unwrap());
        engine.add(entry(1, e), AddKind::Normal, done);
        engine.step();
        let (outcome, after) = rx.try_recv().unwrap();
        assert_eq!(outcome, AddOutcome::Ok);
        after - before - 1
    };
    (0..100).map(waited).filter(|syncs| *syncs > 0).take(3).collect()
}

#[test]
fn a_roll_stops_the_lane_for_three_syncs() {
    let bench = Bench::new(1, 1);
    let (engine, _) = bench.boot();
    assert_eq!(syncs_per_roll(&bench, &engine), [3; 3]);
}

#[test]
fn nothing_is_prepared_with_little_free_space() {
    let bench = Bench::new(1, 1);
    let (engine, _) = bench.boot();
    leave_free(&bench, 4 * bench.config.segment_bytes);
    assert_eq!(syncs_per_roll(&bench, &engine), [7; 3]);
}

#[test]
fn the_file_is_given_back_before_the_disk_counts_as_full() {
    let bench = Bench::new(1, 1);
    let (engine, _) = bench.boot();
    let next = write_until(&engine, 0, || is_prepared(&bench, &engine));
    leave_free(&bench, bench.config.segment_bytes / 2);
    bench.clock.advance(Duration::from_secs(2));
    engine.step();
    assert!(!is_prepared(&bench, &engine));
    assert_eq!(engine.info().lanes[0].space, SpaceState::ReadWrite);
    write_until(&engine, next, || engine.stats().sealed_segments == 1);
}

#[test]
fn a_stop_or_the_next_boot_removes_the_file() {
    for crashes in [false, true] {
        let bench = Bench::new(1, 1);
        let (engine, _) = bench.boot();
        write_until(&engine, 0, || is_prepared(&bench, &engine));
        if !crashes {
            engine.shutdown();
            assert!(!is_prepared(&bench, &engine));
        }
        drop(engine);
        bench.disk.crash(CrashPlan::KeepAll);
        let (engine, report) = bench.boot();
        assert!(!report.found_loss() && !is_prepared(&bench, &engine));
    }
}

/// A deletion hides the ledger in all segments whose numbers were given out before it.
#[test]
fn a_deletion_does_not_hide_what_is_written_after_it() {
    let bench = Bench::new(1, 1);
    let (engine, _) = bench.boot();
    add(&engine, entry(2, 0), AddKind::Normal);
    let next = write_until(&engine, 0, || is_prepared(&bench, &engine));
    assert_eq!(collect(&engine, 2), Some(WriteOutcome::Ok));
    write_until(&engine, next, || engine.stats().sealed_segments == 1);
    assert_eq!(add(&engine, entry(2, 1), AddKind::Recovery), Some(AddOutcome::Ok));
    drop(engine);
    bench.disk.crash(CrashPlan::LoseAll);
    let (engine, _) = bench.boot();
    assert_eq!(read(&engine, 2, 0), ReadOutcome::NoSuchEntry);
    assert_eq!(read(&engine, 2, 1), ReadOutcome::Entry(entry(2, 1)));
}

#[test]
fn an_outdated_control_file_that_knows_only_its_number_is_a_loss() {
    let bench = Bench::new(1, 1);
    let (engine, _) = bench.boot();
    write_until(&engine, 0, || engine.stats().sealed_segments == 2);
    assert_eq!(collect(&engine, 1), Some(WriteOutcome::Ok));
    let mut entries = 0..100;
    let mut write = || add(&engine, entry(2, entries.next().unwrap()), AddKind::Normal);
    while !is_prepared(&bench, &engine) {
        write();
    }
    // Removing the dead segment writes the control file.
    assert!(engine.maintain(&|_| {}).unwrap());
    let path = Path::new(LANE).join("control");
    let outdated = read_all(&bench.disk, &path, 1 << 20).unwrap().unwrap();
    while engine.stats().prepared_rolls < 3 {
        write();
    }
    drop(engine);
    write_durably(&bench.disk, &path, &outdated).unwrap();
    let (_, report) = bench.boot();
    assert!(matches!(report.losses[..], [Loss::SegmentUnlisted { .. }]), "{:?}", report.losses);
}

#[test]
fn r17_a_failed_preparation_is_harmless_unless_a_sync_failed() {
    for kind in [OpKind::Create, OpKind::SyncDir] {
        let bench = Bench::new(1, 1);
        let (engine, _) = bench.boot();
        bench.disk.inject(Fault { kind, after: 0, error: ErrorKind::Other });
        write_until(&engine, 0, || engine.poisoned().is_some() || engine.stats().sealed_segments == 1);
        assert_eq!(engine.poisoned().is_some(), matches!(kind, OpKind::SyncDir));
        assert_eq!(engine.stats().prepared_rolls, 0);
    }
}

#[test]
fn lanes_with_threads_prepare_every_segment() {
    let mut bench = Bench::new(1, 1);
    bench.config.driver = Driver::Threads;
    let (engine, _) = bench.boot();
    let (tx, rx) = mpsc::channel();
    let tx = Arc::new(tx);
    for e in 0..60 {
        let tx = tx.clone();
        engine.add(entry(1, e), AddKind::Normal, Completion::new(move |outcome| tx.send(outcome).unwrap()));
        assert_eq!(rx.recv().unwrap(), AddOutcome::Ok);
    }
    let s = engine.stats();
    assert!(s.sealed_segments >= 3 && s.prepared_rolls == s.sealed_segments, "{s:?}");
    engine.shutdown();
    assert!(!is_prepared(&bench, &engine));
}
