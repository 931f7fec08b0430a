//! Essential adds on a disk that is full for plain ones, and how the space comes back.

#![allow(clippy::unwrap_used, reason = "a test: a failure is a panic")]

use std::time::Duration;

use crate::common::*;
use tidemill_storage::*;

const SEGMENT: u64 = 2 << 20;
const RESERVE: u64 = 256 << 10;
/// Nearly fills four blocks.
const LARGE: usize = 16_000;

/// The headroom is 2 MiB.
fn bench(disk_mib: u64) -> Bench {
    let mut bench = Bench::new(31, 1);
    (bench.config.segment_bytes, bench.config.reserve_bytes) = (SEGMENT, RESERVE);
    bench.config = bench.config.clone().with_fitting_headroom();
    bench.disk.set_total(disk_mib << 20);
    bench
}

fn lane(engine: &Engine) -> LaneInfo {
    engine.info().lanes.remove(0)
}

/// Adds large entries to the ledgers in turn until one is refused, and returns how many were stored.
fn fill(engine: &Engine, ledgers: &[u64], kind: AddKind) -> i64 {
    let mut stored = 0;
    for ledger in ledgers.iter().cycle() {
        match add(engine, entry_of(*ledger, stored, LARGE, 0), kind) {
            Some(AddOutcome::Ok) => stored += 1,
            refused => {
                assert_eq!(refused, Some(AddOutcome::ReadOnly));
                break;
            }
        }
    }
    stored
}

/// What a bookie does in the next few seconds.
fn maintain(bench: &Bench, engine: &Engine) {
    for _ in 0..3 {
        bench.clock.advance(Duration::from_secs(2));
        engine.step();
        while engine.maintain(&|_| {}).unwrap() {}
    }
    bench.clock.advance(Duration::from_secs(2));
    engine.step();
}

#[test]
fn essential_adds_use_the_headroom_and_leave_the_reserve() {
    let bench = bench(8);
    let (engine, _) = bench.boot();
    let writable = lane(&engine).writable_bytes;
    assert!((5 << 20..6 << 20).contains(&writable), "{writable}");
    let records = fill(&engine, &[1], AddKind::Normal);
    assert!((300..360).contains(&records), "{records}");
    let full = lane(&engine);
    assert_eq!((full.space, full.writable_bytes, full.has_headroom), (SpaceState::ReadOnly, 0, true));

    let essential = fill(&engine, &[2], AddKind::Essential);
    assert!((100..160).contains(&essential), "{essential}");
    let used_up = lane(&engine);
    assert_eq!((used_up.has_headroom, used_up.reserve_bytes), (false, RESERVE));
    assert!(matches!(fence(&engine, 2), Some(FenceOutcome::Fenced { .. })));

    assert_eq!(collect(&engine, 1), Some(WriteOutcome::Ok));
    maintain(&bench, &engine);
    assert_eq!(lane(&engine).space, SpaceState::ReadWrite);
    assert_eq!(add(&engine, entry(2, essential), AddKind::Essential), Some(AddOutcome::Fenced));
    assert_eq!(read(&engine, 2, 0), ReadOutcome::Entry(entry_of(2, 0, LARGE, 0)));
}

/// Each takes a whole block, so together they need twice the headroom.
#[test]
fn small_essential_adds_reuse_the_headroom() {
    let bench = bench(8);
    let (engine, _) = bench.boot();
    fill(&engine, &[1], AddKind::Normal);
    for e in 0..1_000 {
        assert_eq!(add(&engine, entry_of(2, e, 50, 0), AddKind::Essential), Some(AddOutcome::Ok), "{e}");
        if e % 100 == 99 {
            maintain(&bench, &engine);
        }
    }
    assert_eq!(read(&engine, 2, 0), ReadOutcome::Entry(entry_of(2, 0, 50, 0)));
}

/// Records get 1.1 MiB. Maintenance never touches the active segment, so the lane has to move on by itself.
#[test]
fn a_disk_with_a_single_segment_becomes_writable_again() {
    let bench = bench(2);
    let (engine, _) = bench.boot();
    fill(&engine, &[1], AddKind::Normal);
    assert_eq!(collect(&engine, 1), Some(WriteOutcome::Ok));
    maintain(&bench, &engine);
    assert_eq!(add(&engine, entry(3, 0), AddKind::Normal), Some(AddOutcome::Ok));
}

#[test]
fn a_ledger_that_stays_does_not_pin_the_space_of_a_smaller_one() {
    let bench = bench(12);
    let (engine, _) = bench.boot();
    fill(&engine, &[1, 2, 1, 2, 1], AddKind::Normal);
    assert_eq!(collect(&engine, 2), Some(WriteOutcome::Ok));
    maintain(&bench, &engine);
    assert_eq!(lane(&engine).space, SpaceState::ReadWrite);
    assert_eq!(read(&engine, 1, 0), ReadOutcome::Entry(entry_of(1, 0, LARGE, 0)));
}
