//! Segments with scattered ledgers are rewritten in ledger order, once, and only when that is cheap and useful.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test: a failure is a panic")]

use std::{
    cell::Cell,
    ops::{Range, RangeInclusive},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use crate::common::*;
use tidemill_runtime::{
    ManualClock,
    io::{CrashPlan, Disk, Fault, OpKind, OpenMode, RealDisk},
};
use tidemill_storage::*;
use tidemill_types::{ClusterId, EntryId, Incarnation, LedgerId};
use uuid::Uuid;

const SEGMENT: u64 = 1 << 20;
pub(crate) const LEN: usize = 1_000;
const HOUR: Duration = Duration::from_secs(3600);

pub(crate) fn bench() -> Bench {
    let mut bench = Bench::new(1, 1);
    (bench.config.segment_bytes, bench.config.group_bytes) = (SEGMENT, 64 << 10);
    bench
}

/// The ledgers write in turn.
pub(crate) fn write(engine: &Engine, ledgers: RangeInclusive<u64>, entries: Range<i64>, len: usize) {
    let mut acks = Vec::new();
    let mut queued = 0;
    for e in entries {
        for ledger in ledgers.clone() {
            let (ack, done) = Later::new();
            engine.add(entry_of(ledger, e, len, 0), AddKind::Normal, done);
            acks.push(ack);
            queued += len + 128;
            if queued > 128 << 10 {
                engine.step();
                queued = 0;
            }
        }
    }
    engine.step();
    assert!(acks.iter().all(|ack| ack.take() == Some(AddOutcome::Ok)));
}

/// Reads each ledger as a consumer would, and returns the bytes.
fn replay(engine: &Engine, ledgers: RangeInclusive<u64>, entries: i64, len: usize) -> u64 {
    let mut bytes = 0;
    for ledger in ledgers {
        let mut next = 0;
        while next < entries {
            let left = usize::try_from(entries - next).unwrap();
            for (id, got) in engine.read_range(LedgerId(ledger), EntryId(next), left, 1 << 20, ReadMode::Full)
            {
                let expected = entry_of(ledger, next, len, 0);
                bytes += expected.len() as u64;
                assert!(id.0 == next && got == ReadOutcome::Entry(expected), "{ledger}/{next}");
                next += 1;
            }
        }
    }
    bytes
}

/// Ten seconds pass, and then the background work runs as in a bookie.
fn tick(clock: &ManualClock, engine: &Engine) {
    clock.advance(Duration::from_secs(10));
    for _ in 0..100 {
        if !engine.maintain(&|_| {}).unwrap() && !engine.sort(&|_| true).unwrap() {
            return;
        }
    }
    panic!("the background work does not end: {:?}", engine.stats());
}

/// The first interval has the writes, and the second shows that they have stopped.
pub(crate) fn settle(clock: &ManualClock, engine: &Engine) {
    tick(clock, engine);
    tick(clock, engine);
}

pub(crate) fn restart(bench: &Bench, engine: Engine) -> Engine {
    drop(engine);
    bench.disk.crash(CrashPlan::LoseAll);
    let (engine, report) = bench.boot();
    assert!(!report.found_loss(), "{:?}", report.losses);
    engine
}

fn segment_files(bench: &Bench) -> Vec<PathBuf> {
    let dir = Path::new("/lane0");
    bench
        .disk
        .list(dir)
        .unwrap()
        .iter()
        .filter(|i| i.name.ends_with(".seg"))
        .map(|i| dir.join(&i.name))
        .collect()
}

/// Flips a bit of an entry in the only file that has it.
pub(crate) fn damage(bench: &Bench, ledger: u64, e: i64) -> PathBuf {
    let entry = entry_of(ledger, e, LEN, 0);
    let found = segment_files(bench).into_iter().find_map(|path| {
        let file = bench.disk.open(&path, OpenMode::Read).unwrap();
        let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes.windows(entry.len()).position(|w| w == entry).map(|at| (path, at as u64))
    });
    let (path, at) = found.unwrap();
    bench.disk.flip_bit(&path, (at + 500) * 8).unwrap();
    path
}

/// The default configuration on a real disk, with a manual clock.
fn real_engine(dir: &Path, clock: &Arc<ManualClock>) -> Engine {
    let mut config = EngineConfig::new(vec![dir.join("lane")]);
    config.driver = Driver::Inline { wake: Arc::new(|| {}) };
    config.clock = Arc::clone(clock) as _;
    config.space = SpaceLimits { read_only_at: 1.0, read_write_below: 1.0, recovery_until: 1.0 };
    let mut scanned = Engine::open_scan(Arc::new(RealDisk), config).unwrap();
    scanned.write_pending(ClusterId(Uuid::from_u128(CLUSTER)), Incarnation(1)).unwrap();
    scanned.finish(FinishBoot { limbo: false, mark: Some(LedgerId(0)) }).unwrap()
}

/// The bytes that this thread has read, and its read system calls.
fn thread_reads() -> [u64; 2] {
    let io = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    ["rchar: ", "syscr: "].map(|key| io.lines().find_map(|l| l.strip_prefix(key)).unwrap().parse().unwrap())
}

#[test]
#[expect(clippy::print_stdout, reason = "shown with --nocapture")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_replay_reads_little_more_than_it_returns() {
    for (ledgers, entries, len) in [(12, 500, 1_000), (40, 1_500, 100), (1_000, 48, 2_000)] {
        let (dir, clock) = (tempfile::tempdir().unwrap(), ManualClock::new(0));
        let engine = real_engine(dir.path(), &clock);
        write(&engine, 1..=ledgers, 0..entries, len);
        settle(&clock, &engine);
        let before = thread_reads();
        let returned = replay(&engine, 1..=ledgers, entries, len);
        let after = thread_reads();
        let (bytes, calls, s) = (after[0] - before[0], after[1] - before[1], engine.stats());
        let written = s.bytes_written + s.rewritten_bytes;
        println!(
            "{ledgers} ledgers: {returned} bytes returned, {bytes} read in {calls} calls, {written} written"
        );
        assert!(returned <= bytes && 2 * bytes <= 3 * returned);
        assert!(calls << 20 <= 16 * returned);
        assert!(s.sorted_segments == 1 && 2 * written < 5 * s.payload_bytes, "{s:?}");
    }
}

#[test]
fn large_batches_are_written_once() {
    let mut bench = bench();
    (bench.config.segment_bytes, bench.config.max_entry_bytes) = (4 * SEGMENT, 1 << 20);
    bench.config.queue_bytes = 1 << 20;
    let (engine, _) = bench.boot();
    for round in 0..8 {
        write(&engine, 1..=8, round..round + 1, 256 << 10);
        write(&engine, 11..=60, round..round + 1, 100);
    }
    settle(&bench.clock, &engine);
    let s = engine.stats();
    assert!(s.sealed_segments >= 4 && s.rewritten_bytes == 0, "{s:?}");
}

#[test]
fn a_segment_is_sorted_once_also_across_restarts() {
    let bench = bench();
    let (mut engine, _) = bench.boot();
    write(&engine, 1..=12, 0..200, LEN);
    fence(&engine, 3);
    // The last of the three segments is sealed by the boot, and then holds the checkpoint.
    engine = restart(&bench, engine);
    tick(&bench.clock, &engine);
    assert_eq!(engine.stats().sorted_segments, 3);
    for _ in 0..2 {
        engine = restart(&bench, engine);
        bench.clock.advance(HOUR);
        settle(&bench.clock, &engine);
        assert_eq!((engine.stats().rewritten_bytes, engine.stats().sealed_segments), (0, 0));
        replay(&engine, 1..=12, 200, LEN);
        assert!(engine.ledger(LedgerId(3)).unwrap().fenced);
    }
}

/// The index and the directory of such a segment are larger than its entries.
#[test]
fn thousands_of_ledgers_with_one_tiny_entry_are_not_rewritten_again_and_again() {
    let mut bench = bench();
    bench.config.rewrite_below = 0.9;
    let (mut engine, _) = bench.boot();
    write(&engine, 1..=3_000, 0..1, 1);
    write(&engine, 4_000..=4_000, 0..10, 12_000);
    collect(&engine, 4_000);
    settle(&bench.clock, &engine);
    assert_eq!(engine.stats().sealed_segments, 0);
    let mut rewritten = Vec::new();
    for _ in 0..4 {
        engine = restart(&bench, engine);
        settle(&bench.clock, &engine);
        rewritten.push(engine.stats().rewritten_bytes > 0);
    }
    assert_eq!(rewritten, [false, true, false, false]);
    replay(&engine, 1..=3_000, 1, 1);
}

#[test]
fn a_lane_that_is_being_written_fills_its_segments() {
    let bench = bench();
    let (engine, _) = bench.boot();
    for round in 0..40 {
        write(&engine, 1..=12, round * 10..round * 10 + 10, LEN);
        tick(&bench.clock, &engine);
    }
    let s = engine.stats();
    assert!(s.sealed_segments <= s.bytes_written / (SEGMENT * 3 / 4), "{s:?}");
    assert_eq!(s.sorted_segments, s.sealed_segments - 1);
}

#[test]
fn small_bursts_do_not_each_get_a_segment() {
    let bench = bench();
    let (engine, _) = bench.boot();
    for round in 0..5 {
        write(&engine, 1..=4, round * 5..round * 5 + 5, LEN);
        settle(&bench.clock, &engine);
    }
    assert_eq!(engine.stats().sorted_segments, 1);
    bench.clock.advance(HOUR);
    tick(&bench.clock, &engine);
    assert_eq!(engine.stats().sorted_segments, 2);
}

#[test]
fn with_a_short_retention_only_what_survives_an_hour_is_sorted() {
    let bench = bench();
    let (engine, _) = bench.boot();
    let mut learned = 0;
    for round in 0..30 {
        write(&engine, round * 10 + 11..=round * 10 + 20, 0..100, LEN);
        for ledger in (round * 10).saturating_sub(19)..=(round * 10).saturating_sub(10) {
            collect(&engine, ledger);
        }
        bench.clock.advance(HOUR / 12);
        tick(&bench.clock, &engine);
        if round == 10 {
            learned = engine.stats().sorted_segments;
        }
    }
    assert_eq!(engine.stats().sorted_segments, learned);
    bench.clock.advance(HOUR);
    tick(&bench.clock, &engine);
    assert!(engine.stats().sorted_segments > learned);
}

#[test]
fn sorting_leaves_the_last_free_space_to_writes() {
    let bench = bench();
    let (engine, _) = bench.boot();
    write(&engine, 1..=12, 0..200, LEN);
    let leave = |free: u64| {
        let space = bench.disk.space(Path::new("/lane0")).unwrap();
        bench.disk.set_total(space.total - space.free + free);
    };
    leave(3 * SEGMENT);
    settle(&bench.clock, &engine);
    assert_eq!((engine.stats().rewritten_bytes, engine.stats().sealed_segments), (0, 2));

    // Another program fills the disk during the copy.
    leave(10 * SEGMENT);
    let filling = |_| {
        if engine.stats().rewritten_bytes > 100 << 10 {
            leave(SEGMENT);
        }
        true
    };
    assert!(!engine.sort(&filling).unwrap());
    assert!((100 << 10..300 << 10).contains(&engine.stats().rewritten_bytes));
    assert_eq!(segment_files(&bench).len(), engine.info().lanes[0].segments, "the copy is deleted");
    replay(&engine, 1..=12, 200, LEN);
}

#[test]
fn a_sort_that_is_stopped_or_fails_changes_nothing_and_is_retried_much_later() {
    let faults = [OpKind::Create, OpKind::Write, OpKind::SetLen, OpKind::Read];
    for kind in faults.map(Some).into_iter().chain([None]) {
        let bench = bench();
        let (mut engine, _) = bench.boot();
        write(&engine, 1..=12, 0..40, LEN);
        engine = restart(&bench, engine);
        engine = restart(&bench, engine);
        if let Some(kind) = kind {
            bench.disk.inject(Fault { kind, after: 0, error: std::io::ErrorKind::Other });
        }
        assert!(
            !engine.sort(&|_| kind.is_some() || engine.stats().rewritten_bytes == 0).unwrap(),
            "{kind:?}"
        );
        assert_eq!(segment_files(&bench).len(), engine.info().lanes[0].segments, "{kind:?}");
        settle(&bench.clock, &engine);
        assert_eq!(engine.stats().sorted_segments, 0, "{kind:?}");
        bench.clock.advance(HOUR);
        tick(&bench.clock, &engine);
        assert_eq!(engine.stats().sorted_segments, 1, "{kind:?}");
        replay(&engine, 1..=12, 40, LEN);
    }
}

#[test]
fn reads_and_writes_count_against_the_rate_limit() {
    let bench = bench();
    let (mut engine, _) = bench.boot();
    write(&engine, 1..=12, 0..60, LEN);
    let payload = engine.stats().payload_bytes;
    engine = restart(&bench, engine);
    bench.clock.advance(Duration::from_secs(10));
    let paced = Cell::new(0);
    let pace = |bytes| {
        paced.set(paced.get() + bytes);
        true
    };
    assert!(engine.sort(&pace).unwrap());
    assert!((2 * payload..3 * payload).contains(&paced.get()), "{paced:?} for {payload}");
}

#[test]
fn nothing_is_sorted_if_rewriting_is_off() {
    let mut bench = bench();
    bench.config.rewrite_below = 0.0;
    let (engine, _) = bench.boot();
    write(&engine, 1..=12, 0..200, LEN);
    settle(&bench.clock, &engine);
    assert_eq!(engine.stats().rewritten_bytes, 0);
}

#[test]
fn sorting_alone_can_be_turned_off() {
    let mut bench = bench();
    bench.config.sort_segments = false;
    let (engine, _) = bench.boot();
    write(&engine, 1..=12, 0..200, LEN);
    settle(&bench.clock, &engine);
    assert_eq!((engine.stats().rewritten_bytes, engine.unsorted_segments()), (0, 0));
    for ledger in 2..=12 {
        collect(&engine, ledger);
    }
    tick(&bench.clock, &engine);
    assert!(engine.stats().rewritten_bytes > 0 && engine.stats().sorted_segments == 0);
}

#[test]
fn only_tiny_runs_are_urgent_and_the_backlog_counts_what_is_left() {
    let bench = bench();
    let (engine, _) = bench.boot();
    write(&engine, 1..=12, 0..70, LEN);
    write(&engine, 21..=32, 0..12, 12_000);
    write(&engine, 41..=41, 0..200, 12_000);
    let sealed = engine.stats().sealed_segments;
    assert_eq!(engine.unsorted_segments(), sealed, "none is measured yet");
    while engine.sort_urgent(&|_| true).unwrap() {}
    assert_eq!((engine.stats().sorted_segments, engine.unsorted_segments()), (1, 2));
    while engine.sort(&|_| true).unwrap() {}
    assert_eq!((engine.stats().sorted_segments, engine.unsorted_segments()), (3, 0));
    assert!(sealed > 3);
}

#[test]
fn a_damaged_segment_is_not_sorted_and_goes_with_its_last_ledger() {
    let bench = bench();
    let (engine, _) = bench.boot();
    write(&engine, 1..=12, 0..40, LEN);
    let path = damage(&bench, 1, 7);
    settle(&bench.clock, &engine);
    assert_eq!((engine.stats().sorted_segments, engine.stats().damaged_entries), (0, 1));
    assert_eq!(read(&engine, 1, 7), ReadOutcome::Corrupt);
    replay(&engine, 2..=12, 40, LEN);
    for ledger in 1..=12 {
        assert_eq!(collect(&engine, ledger), Some(WriteOutcome::Ok));
    }
    tick(&bench.clock, &engine);
    assert!(!segment_files(&bench).contains(&path));
}

/// The replacement goes into the active segment, whose number is below that of the sorted one.
#[test]
fn r24_the_replacement_of_an_entry_in_a_sorted_segment_stays_in_effect() {
    let bench = bench();
    let (mut engine, _) = bench.boot();
    write(&engine, 1..=12, 0..40, LEN);
    settle(&bench.clock, &engine);
    assert_eq!(engine.stats().sorted_segments, 1);
    damage(&bench, 1, 7);
    assert_eq!(read(&engine, 1, 7), ReadOutcome::Corrupt);
    assert_eq!(add(&engine, entry_of(1, 7, LEN, 0), AddKind::Recovery), Some(AddOutcome::Ok));
    engine = restart(&bench, engine);
    replay(&engine, 1..=12, 40, LEN);
    let mut at = ScrubPosition::default();
    while engine.scrub(&mut at, &|_| true) != Scrubbed::PassDone {}
    assert!(engine.damaged().is_empty());

    // Both copies are now in segments that are mostly dead.
    for ledger in 2..=12 {
        assert_eq!(collect(&engine, ledger), Some(WriteOutcome::Ok));
    }
    engine = restart(&bench, engine);
    tick(&bench.clock, &engine);
    assert!(engine.stats().rewritten_bytes > 0);
    replay(&engine, 1..=1, 40, LEN);
}
