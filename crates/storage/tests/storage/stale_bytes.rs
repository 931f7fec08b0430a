//! What a boot makes of a segment whose file has the bytes of an earlier one instead of zeros (R19).

#![allow(clippy::unwrap_used, reason = "a test: a failure is a panic")]

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::common::*;
use bytes::Bytes;
use tidemill_runtime::io::{CrashPlan, Disk, OpenMode, read_all};
use tidemill_storage::*;
use tidemill_types::{Entry, EntryId, LedgerId};

const BLOCK: usize = 4096;
const LANE: &str = "/lane0";
/// Only the earlier segment has this ledger.
const OLD: u64 = 9;

fn path(number: u32) -> PathBuf {
    Path::new(LANE).join(format!("{number:08x}.seg"))
}

fn bytes_of(bench: &Bench, number: u32) -> Vec<u8> {
    read_all(&bench.disk, &path(number), 1 << 20).unwrap().unwrap()
}

/// Every bench draws the same uuids.
fn skip_uuids(bench: &Bench, count: usize) {
    for _ in 0..count {
        (bench.config.new_uuid)();
    }
}

/// A full, sealed segment of another lane. Its group numbers are higher than any that the tests write.
fn earlier_segment() -> Vec<u8> {
    let bench = Bench::new(0, 1);
    skip_uuids(&bench, 100);
    let (engine, _) = bench.boot();
    for e in 0..30 {
        add(&engine, entry(OLD, e), AddKind::Normal);
    }
    let bytes = bytes_of(&bench, 2);
    assert_eq!(&bytes[bytes.len() - BLOCK..][..4], b"TMFT");
    bytes
}

/// Puts `stale` after the header of a segment, and ends the file there, so that a stale footer is its last block.
fn plant(bench: &Bench, number: u32, stale: &[u8]) {
    let file = bench.disk.open(&path(number), OpenMode::ReadWrite).unwrap();
    file.write_at(&stale[BLOCK..], BLOCK as u64).unwrap();
    file.set_len(stale.len() as u64).unwrap();
    file.sync_data().unwrap();
}

/// A bookie with three groups of one block on top of `stale`.
fn on_top_of(stale: &[u8], seed: u64) -> (Bench, Engine) {
    let bench = Bench::new(seed, 1);
    let (engine, _) = bench.boot();
    plant(&bench, 1, stale);
    for e in 0..3 {
        assert_eq!(add(&engine, entry(1, e), AddKind::Normal), Some(AddOutcome::Ok));
    }
    (bench, engine)
}

fn boot_whole(bench: &Bench) -> (Engine, BootReport) {
    let (engine, report) = bench.boot();
    assert!(!report.found_loss(), "{:?}", report.losses);
    for e in 0..3 {
        assert_eq!(read(&engine, 1, e), ReadOutcome::Entry(entry(1, e)));
    }
    assert!(engine.ledger(LedgerId(OLD)).is_none());
    (engine, report)
}

#[test]
fn stale_groups_index_pages_and_footers_are_neither_data_nor_a_torn_write() {
    let stale = earlier_segment();
    // Each of the stale blocks follows the last group once.
    for skipped in 0..stale.len() / BLOCK - 4 {
        let (bench, engine) = on_top_of(&stale[skipped * BLOCK..], 1);
        drop(engine);
        bench.disk.crash(CrashPlan::LoseAll);
        let checked = check(Arc::new(bench.disk.clone()), &[LANE.into()]).unwrap();
        let [segment] = &checked.segments[..] else { unreachable!() };
        assert_eq!((segment.sealed, segment.groups, segment.entries), (false, (1, 3), 3));
        assert!(segment.damage.is_none() && segment.damaged.is_empty());
        let (_, report) = boot_whole(&bench);
        assert_eq!((report.torn_groups, report.positions[0].group), (0, 3));
    }
}

#[test]
fn r19_a_torn_write_on_stale_bytes_is_dropped() {
    let (stale, last) = (earlier_segment(), entry_of(1, 3, 7_000, 0));
    let mut torn = 0;
    for seed in 0..60 {
        let (bench, engine) = on_top_of(&stale, seed);
        bench.disk.lose_power_after(1);
        assert_eq!(add(&engine, last.clone(), AddKind::Normal), None);
        drop(engine);
        bench.disk.crash([CrashPlan::Random, CrashPlan::Torn][usize::from(seed % 2 == 0)]);
        let (engine, report) = boot_whole(&bench);
        let got = read(&engine, 1, 3);
        assert!(got == ReadOutcome::NoSuchEntry || got == ReadOutcome::Entry(last.clone()), "{got:?}");
        torn += report.torn_groups;
    }
    assert!(torn > 10, "{torn}");
}

#[test]
fn r19_damage_before_a_valid_group_is_a_loss_among_stale_groups() {
    let stale = earlier_segment();
    for group in 1..=3 {
        for is_write_lost in [false, true] {
            let (bench, engine) = on_top_of(&stale, 1);
            idle(&bench, &engine);
            drop(engine);
            bench.disk.crash(CrashPlan::LoseAll);
            let at = group * BLOCK;
            if is_write_lost {
                let file = bench.disk.open(&path(1), OpenMode::ReadWrite).unwrap();
                file.write_at(&stale[at..at + BLOCK], at as u64).unwrap();
            } else {
                bench.disk.flip_bit(&path(1), at as u64 * 8 + 700).unwrap();
            }
            let (engine, report) = bench.boot();
            assert!(matches!(report.losses[..], [Loss::SegmentDamaged { .. }]), "{:?}", report.losses);
            for (e, its_group) in (0..3).zip(1..) {
                let lost = ReadOutcome::Unknown(UnknownReason::Limbo);
                let expected = if its_group == group { lost } else { ReadOutcome::Entry(entry(1, e)) };
                assert_eq!(read(&engine, 1, e), expected);
            }
        }
    }
}

/// The most that a user can know in advance is the earlier segment, so the record has whole groups of that one, each on a block.
#[test]
fn a_record_that_looks_like_a_group_is_none() {
    let groups = &earlier_segment()[BLOCK..4 * BLOCK];
    let encode = |padding: usize| {
        let body = Bytes::from([&vec![0; padding], groups].concat());
        Entry::encode(LedgerId(1), EntryId(3), EntryId(2), 0, b"envelope", &[body]).unwrap().bytes().clone()
    };
    // The heads of the group, the record and the entry precede the body.
    let record = encode(BLOCK - 48 - 8 - (encode(0).len() - groups.len()));
    let (bench, engine) = on_top_of(&[0; 16 * BLOCK], 1);
    assert_eq!(add(&engine, record, AddKind::Normal), Some(AddOutcome::Ok));
    let with_record = bytes_of(&bench, 1);
    assert!(&with_record[5 * BLOCK..8 * BLOCK] == groups);

    // As a part of a torn write.
    drop(engine);
    bench.disk.crash(CrashPlan::LoseAll);
    bench.disk.punch(&path(1), 4 * BLOCK as u64..5 * BLOCK as u64).unwrap();
    boot_whole(&bench);

    // As stale bytes, right after the last group.
    let stale = [&with_record[..BLOCK], &with_record[2 * BLOCK..]].concat();
    let bench = Bench::new(1, 1);
    skip_uuids(&bench, 200);
    let (engine, _) = bench.boot();
    plant(&bench, 1, &stale);
    for e in 0..3 {
        add(&engine, entry(1, e), AddKind::Normal);
    }
    drop(engine);
    bench.disk.crash(CrashPlan::LoseAll);
    assert_eq!(boot_whole(&bench).1.torn_groups, 0);
}

#[test]
fn a_prepared_segment_with_stale_groups_is_a_leftover_unless_its_header_is_unreadable() {
    let stale = earlier_segment();
    for is_readable in [true, false] {
        let bench = Bench::new(1, 1);
        let (engine, _) = bench.boot();
        let mut entries = 0..20;
        while bench.disk.open(&path(2), OpenMode::Read).is_err() {
            add(&engine, entry(1, entries.next().unwrap()), AddKind::Normal);
        }
        plant(&bench, 2, &stale);
        drop(engine);
        bench.disk.crash(CrashPlan::LoseAll);
        if !is_readable {
            bench.disk.flip_bit(&path(2), 3).unwrap();
        }
        assert_eq!(bench.boot().1.found_loss(), !is_readable);
    }
}
