//! Rewrites pack small entries into blocks, and every read still gets the bytes that were written.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test: a failure is a panic")]

use std::{path::PathBuf, time::Duration};

use bytes::Bytes;
use tidemill_pack::{entries_of, testing::Log};
use tidemill_runtime::io::CrashPlan;
use tidemill_storage::*;
use tidemill_types::{Entry, EntryId, EntryRange, LedgerId, RunItem, block::BlockHeader};

use crate::{
    common::*,
    scrub::{files, pass},
    sort::{bench, restart, settle},
};

const ENTRIES: usize = 700;

/// Three ledgers of single records, which were written in turn.
fn written(packs: bool) -> (Bench, Engine, Vec<Vec<Entry>>) {
    written_with(packs, &[])
}

/// The same, of which the ledgers in `compressed` have compressed batches.
fn written_with(packs: bool, compressed: &[u64]) -> (Bench, Engine, Vec<Vec<Entry>>) {
    let mut bench = bench();
    bench.config.pack_entries = packs;
    let (engine, _) = bench.boot();
    let ledger = |id| {
        let mut log = Log::new(LedgerId(id));
        let record = if compressed.contains(&id) { Log::compressed_record } else { Log::record };
        (0..ENTRIES).map(|n| record(&mut log, format!("{id}{n:0199}").as_bytes())).collect::<Vec<_>>()
    };
    let ledgers: Vec<_> = (1..=3).map(ledger).collect();
    for n in 0..ENTRIES {
        for entries in &ledgers {
            engine.add(
                entries[n].bytes().clone(),
                AddKind::Normal,
                Completion::new(|o| assert_eq!(o, AddOutcome::Ok)),
            );
        }
        if n % 50 == 49 {
            engine.step();
        }
    }
    (bench, engine, ledgers)
}

fn packed() -> (Bench, Engine, Vec<Vec<Entry>>) {
    let (bench, engine, ledgers) = written(true);
    settle(&bench.clock, &engine);
    assert_eq!(engine.stats().packed_entries, 3 * ENTRIES as u64);
    (bench, engine, ledgers)
}

fn live_bytes(engine: &Engine) -> u64 {
    engine.info().lanes[0].live_bytes
}

/// Reads ranges as a repair does, which continues after a short one.
fn assert_ranges(engine: &Engine, entries: &[Entry], max_bytes: usize, mode: ReadMode) {
    let mut rest = entries;
    while let Some(first) = rest.first().map(Entry::header) {
        let read = engine.read_range(first.ledger, first.entry, rest.len(), max_bytes, mode);
        assert!(!read.is_empty() && read.len() <= rest.len());
        for ((id, got), entry) in read.iter().zip(rest) {
            let len = if mode == ReadMode::Head { entry.header().head_len() } else { entry.bytes().len() };
            assert_eq!((*id, got), (entry.header().entry, &ReadOutcome::Entry(entry.bytes().slice(..len))));
        }
        rest = &rest[read.len()..];
    }
}

pub(crate) fn assert_all(engine: &Engine, ledgers: &[Vec<Entry>]) {
    for entries in ledgers {
        assert_ranges(engine, entries, 1 << 20, ReadMode::Full);
    }
}

/// The file, the offset and the header of the block that has this entry.
pub(crate) fn block_of(bench: &Bench, ledger: u64, entry: i64) -> (PathBuf, u64, BlockHeader) {
    let search = |(path, bytes): (PathBuf, Vec<u8>)| {
        let header =
            |at: usize| BlockHeader::parse(&bytes[at..]).map(|header| (path.clone(), at as u64, header));
        (0..bytes.len())
            .filter_map(header)
            .find(|found| found.2.contents.contains(LedgerId(ledger), EntryId(entry)))
    };
    files(bench, 0).into_iter().find_map(search).unwrap()
}

#[test]
fn nothing_is_packed_if_it_is_turned_off() {
    let (bench, engine, ledgers) = written(false);
    let before = live_bytes(&engine);
    settle(&bench.clock, &engine);
    assert!(engine.stats().sorted_segments > 0);
    assert_eq!((engine.stats().packed_entries, live_bytes(&engine)), (0, before));
    assert_all(&engine, &ledgers);
}

#[test]
fn compressed_batches_are_packed_only_once_that_is_allowed() {
    for (is_allowed, packed_ledgers) in [(false, 2), (true, 3)] {
        let (bench, engine, ledgers) = written_with(true, &[2]);
        if is_allowed {
            engine.allow_series();
        }
        settle(&bench.clock, &engine);
        assert_eq!(engine.stats().packed_entries, packed_ledgers * ENTRIES as u64);
        // Reading needs no permission.
        let engine = restart(&bench, engine);
        assert_all(&engine, &ledgers);
        assert_ranges(&engine, &ledgers[1][250..350], 1 << 20, ReadMode::Head);
        assert_eq!(pass(&engine).1, 0);
    }
}

#[test]
fn a_damaged_series_is_never_read_and_is_repaired() {
    let (bench, engine, ledgers) = written_with(true, &[2]);
    engine.allow_series();
    settle(&bench.clock, &engine);
    let (path, at, header) = block_of(&bench, 2, 100);
    assert!(header.contents.is_series);
    bench.disk.flip_bit(&path, (at + header.total_len() as u64 - 1) * 8).unwrap();
    assert_eq!(read(&engine, 2, 100), ReadOutcome::Corrupt);
    for entry in ledgers[1].iter().filter(|entry| header.contents.contains(LedgerId(2), entry.header().entry))
    {
        assert_eq!(add(&engine, entry.bytes().clone(), AddKind::Recovery), Some(AddOutcome::Ok));
    }
    assert_eq!(engine.damaged(), []);
    assert_all(&engine, &ledgers);
}

#[test]
fn every_kind_of_read_gets_the_written_bytes() {
    let (bench, engine, ledgers) = packed();
    assert_eq!(live_bytes(&engine) / (3 * ENTRIES as u64), 224);
    let engine = restart(&bench, engine);
    assert_eq!(live_bytes(&engine) / (3 * ENTRIES as u64), 224);
    let (id, entries) = (LedgerId(2), &ledgers[1]);
    for max_bytes in [1, 30_000, 1 << 20] {
        assert_ranges(&engine, &entries[250..350], max_bytes, ReadMode::Full);
        assert_ranges(&engine, &entries[250..350], max_bytes, ReadMode::Head);
    }
    assert_all(&engine, &ledgers);
    let last = entries.last().unwrap();
    let expected = LastEntryOutcome::Last(last.header().entry, ReadOutcome::Entry(last.bytes().clone()));
    assert_eq!(engine.last_entry(id, ReadMode::Full), expected);
    assert_eq!(read(&engine, 2, 700), ReadOutcome::NoSuchEntry);
    let all = vec![EntryRange { first: EntryId(0), last: last.header().entry }];
    assert_eq!(engine.ranges(id), RangesOutcome::Ranges { ranges: all, complete: true });
    assert_eq!(engine.ledger(id).unwrap().lac, entries.iter().map(|entry| entry.header().lac).max().unwrap());

    assert_eq!(add(&engine, entries[5].bytes().clone(), AddKind::Recovery), Some(AddOutcome::Ok));
    assert_eq!(add(&engine, entry(2, 5), AddKind::Recovery), Some(AddOutcome::Conflict));
    assert_eq!(pass(&engine).1, 0);

    let before = bench.disk.bytes_read();
    assert_ranges(&engine, entries, 1 << 20, ReadMode::Head);
    assert!(bench.disk.bytes_read() - before < 200_000, "each block is read once for all its headers");
}

#[test]
fn a_block_is_sent_only_if_all_of_it_is_wanted() {
    let (bench, engine, ledgers) = packed();
    let next_start =
        |entry: &i64| Some(block_of(&bench, 1, *entry).2.contents.last().0 + 1).filter(|next| *next < 700);
    let starts = Vec::from_iter(std::iter::successors(Some(0), next_start));
    let (start, into_second) = (starts[1], usize::try_from(starts[1]).unwrap() + 5);
    for (first, count, blocks, end) in [
        (0, 700, starts.len(), 700),
        (0, into_second, 1, start),
        (9, 691, 0, start),
        (start, 5, 0, start + 5),
    ] {
        let RunOutcome { run, is_interrupted } =
            engine.read_packed_run(LedgerId(1), EntryId(first), count, 1 << 20, &|| false);
        assert_eq!((run.end(), is_interrupted), (Some(EntryId(end)), false), "from {first}");
        assert_eq!(
            run.iter().filter(|item| matches!(item, RunItem::Block(_))).count(),
            blocks,
            "from {first}"
        );
        let entries = entries_of(run, EntryId(0), EntryId(i64::MAX), usize::MAX).to_entries();
        assert_eq!(entries, ledgers[0][usize::try_from(first).unwrap()..usize::try_from(end).unwrap()]);
    }
}

#[test]
fn an_unverified_run_of_intact_blocks_equals_the_verified_one() {
    let (bench, engine, _) = packed();
    let (ledger, second) = (LedgerId(1), block_of(&bench, 1, 0).2.contents.last().0 + 1);
    for (first, count) in
        [(0, 700), (0, 800), (0, usize::try_from(second).unwrap() + 5), (9, 691), (second, 5)]
    {
        let first = EntryId(first);
        for allows_blocks in [false, true] {
            let verified = if allows_blocks {
                engine.read_packed_run(ledger, first, count, 1 << 20, &|| false).into_unverified()
            } else {
                engine.read_run(ledger, first, count, 1 << 20, &|| false).into_unverified()
            };
            let found = engine.read_unverified_run(ledger, first, count, 1 << 20, allows_blocks, &|| false);
            assert_eq!(found.is_interrupted, verified.is_interrupted);
            assert!(found.run.into_pieces() == verified.run.into_pieces(), "{count} from {first:?}");
        }
    }
}

#[test]
fn a_damaged_block_costs_exactly_its_entries_and_is_repaired() {
    // In the magic number, the first entry's ID, the checksum, the side table and the batch.
    for (n, byte) in [0, 23, 50, 200, 30_000].into_iter().enumerate() {
        let (bench, engine, ledgers) = packed();
        let (path, at, header) = block_of(&bench, 2, 400);
        let (first, last) = (header.contents.first, header.contents.last());
        bench.disk.flip_bit(&path, (at + byte) * 8).unwrap();
        let run = engine.read_packed_run(LedgerId(2), EntryId(0), ENTRIES, 1 << 20, &|| false);
        assert_eq!((run.run.end(), run.is_interrupted), (Some(first), true));
        if n % 2 == 0 {
            assert_eq!(read(&engine, 2, 400), ReadOutcome::Corrupt);
        } else {
            assert_eq!(pass(&engine).1, u64::from(header.contents.entries));
        }
        assert_eq!(engine.damaged(), [(LedgerId(2), vec![EntryRange { first, last }])], "byte {byte}");

        for entry in
            ledgers[1].iter().filter(|entry| header.contents.contains(LedgerId(2), entry.header().entry))
        {
            assert_eq!(add(&engine, entry.bytes().clone(), AddKind::Recovery), Some(AddOutcome::Ok));
        }
        assert_eq!(engine.damaged(), []);
        assert_all(&engine, &ledgers);
        if n == 0 {
            let engine = restart(&bench, engine);
            assert_eq!((pass(&engine).1, engine.damaged()), (0, Vec::new()));
            assert_all(&engine, &ledgers);
        }
    }
}

#[test]
fn a_lost_index_is_rebuilt_from_the_blocks() {
    for is_running in [true, false] {
        let (bench, engine, ledgers) = packed();
        let path = block_of(&bench, 1, 0).0;
        let intact = files(&bench, 0).into_iter().find(|(p, _)| *p == path).unwrap().1;
        // The directory is in the block before the footer, and the pages are before that.
        for blocks in [2, 4] {
            bench.disk.flip_bit(&path, (intact.len() as u64 - blocks * 4096 + 9) * 8).unwrap();
        }
        if is_running {
            assert_eq!(pass(&engine).1, 0);
            assert!(files(&bench, 0).contains(&(path, intact)));
            assert_all(&engine, &ledgers);
        } else {
            drop(engine);
            assert_all(&bench.boot().0, &ledgers);
        }
    }
}

#[test]
fn reclaiming_space_keeps_blocks_as_they_are() {
    let (bench, engine, ledgers) = packed();
    let before = block_of(&bench, 3, 0);
    for ledger in 1..=2 {
        assert_eq!(collect(&engine, ledger), Some(WriteOutcome::Ok));
    }
    assert!(engine.maintain(&|_| {}).unwrap());
    settle(&bench.clock, &engine);
    let after = block_of(&bench, 3, 0);
    assert!(after.0 != before.0 && after.2 == before.2);
    assert_eq!(live_bytes(&engine) / ENTRIES as u64, 224);
    assert_all(&restart(&bench, engine), &ledgers[2..]);
}

#[test]
fn a_block_whose_damage_was_passing_is_read_around_its_replaced_entry() {
    let (bench, engine, ledgers) = packed();
    let (path, at, _) = block_of(&bench, 3, 100);
    bench.disk.flip_bit(&path, (at + 30_000) * 8).unwrap();
    assert_eq!(add(&engine, ledgers[2][100].bytes().clone(), AddKind::Recovery), Some(AddOutcome::Ok));
    bench.disk.flip_bit(&path, (at + 30_000) * 8).unwrap();
    assert_all(&engine, &ledgers);
    for ledger in 1..=2 {
        assert_eq!(collect(&engine, ledger), Some(WriteOutcome::Ok));
    }
    assert!(engine.maintain(&|_| {}).unwrap());
    assert_all(&engine, &ledgers[2..]);
    assert_all(&restart(&bench, engine), &ledgers[2..]);
}

#[test]
fn a_power_cut_at_any_step_of_packing_loses_nothing() {
    for steps in 0.. {
        let (bench, engine, ledgers) = written_with(true, &[2]);
        engine.allow_series();
        bench.disk.lose_power_after(steps);
        let works = || {
            bench.clock.advance(Duration::from_secs(10));
            engine.sort(&|_| true).is_ok() && engine.maintain(&|_| {}).is_ok()
        };
        let is_finished = (0..3).all(|_| works()) && engine.stats().packed_entries == 3 * ENTRIES as u64;
        drop(engine);
        bench.disk.crash(if steps % 2 == 0 { CrashPlan::LoseAll } else { CrashPlan::Random });
        let (engine, report) = bench.boot();
        assert!(!report.found_loss(), "after {steps} steps: {:?}", report.losses);
        assert_all(&engine, &ledgers);
        if is_finished {
            assert!(steps > 10);
            return;
        }
        assert!(steps < 500, "packing does not end");
    }
}

#[test]
fn other_entries_stay_between_the_blocks() {
    let mut bench = bench();
    bench.config.pack_entries = true;
    let (engine, _) = bench.boot();
    let mut log = Log::new(LedgerId(1));
    let next = |n| {
        if n % 10 == 0 {
            log.entry(b"state", &[Bytes::from_static(b"snapshot")], 0)
        } else {
            log.record(b"value")
        }
    };
    let entries: Vec<Entry> = (0..100).map(next).collect();
    for entry in &entries {
        assert_eq!(add(&engine, entry.bytes().clone(), AddKind::Normal), Some(AddOutcome::Ok));
    }
    settle(&bench.clock, &engine);
    assert_eq!(engine.stats().packed_entries, 90);
    assert_all(&restart(&bench, engine), &[entries]);
}
