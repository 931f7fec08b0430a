//! Within a bookie's half of the erasure time, no file has an entry of a deleted ledger, whatever happened before.

#![allow(clippy::unwrap_used, reason = "a test")]

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    time::Duration,
};

use tidemill_pack::testing::Log;
use tidemill_runtime::io::{CrashPlan, Disk, File, OpenMode};
use tidemill_storage::*;
use tidemill_types::{Entry, LedgerId, erasure::ErasureTime};

use crate::common::*;

const ERASURE_SECONDS: u64 = 320;
const MARK: &[u8] = b"mark-";
const PLANS: [CrashPlan; 4] = [CrashPlan::LoseAll, CrashPlan::KeepAll, CrashPlan::Random, CrashPlan::Torn];

struct World {
    bench: Bench,
    engine: Engine,
    random: u64,
    /// The ledgers that were not deleted. Their values name them.
    live: BTreeMap<u64, (Log, Vec<Entry>)>,
    next_ledger: u64,
}

fn boot(bench: &Bench) -> Engine {
    let (engine, report) = bench.boot();
    assert!(!report.found_loss(), "{:?}", report.losses);
    engine
}

impl World {
    fn new(seed: u64, has_erasure: bool) -> Self {
        let mut bench = Bench::new(seed, 1);
        bench.config.erasure = ErasureTime::from_ms(u64::from(has_erasure) * ERASURE_SECONDS * 1_000);
        (bench.config.segment_bytes, bench.config.reserve_bytes) = (128 << 10, 128 << 10);
        bench.config.pack_entries = true;
        bench.config.reuse_segments = true;
        bench.disk.set_total(16 << 20);
        Self { engine: boot(&bench), bench, random: seed, live: BTreeMap::new(), next_ledger: 0 }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % bound
    }

    /// Writes so many entries to each of the newest three ledgers, of which one is new.
    fn write(&mut self, entries: u64, padding: usize) {
        self.next_ledger += 1;
        self.live.insert(self.next_ledger, (Log::new(LedgerId(self.next_ledger)), Vec::new()));
        for _ in 0..entries {
            for (id, (log, written)) in self.live.iter_mut().rev().take(3) {
                let entry = log.record(format!("mark-{id:04}{:padding$}", "").as_bytes());
                assert_eq!(add(&self.engine, entry.bytes().clone(), AddKind::Normal), Some(AddOutcome::Ok));
                written.push(entry);
            }
        }
    }

    fn delete(&mut self, id: u64) {
        if self.live.remove(&id).is_some() {
            assert_eq!(collect(&self.engine, id), Some(WriteOutcome::Ok));
        }
    }

    /// Runs the maintenance every ten seconds, as a bookie does.
    fn pass(&self, seconds: u64) {
        for _ in 0..seconds / 10 {
            self.bench.clock.advance(Duration::from_secs(10));
            self.engine.step();
            let rounds = (0..500).take_while(|_| self.engine.maintain(&|_| {}) == Ok(true)).count();
            assert!(rounds < 500, "the cleaner does not rest");
        }
    }

    fn crash(&mut self, plan: CrashPlan) {
        self.bench.disk.crash(plan);
        self.engine = boot(&self.bench);
    }

    /// The ledgers that have a value in any file.
    fn stored(&self) -> BTreeSet<u64> {
        let (dir, mut found) = (Path::new("/lane0"), BTreeSet::new());
        for item in self.bench.disk.list(dir).unwrap().iter().filter(|item| !item.is_dir) {
            let mut bytes = vec![0; usize::try_from(item.len).unwrap()];
            let file: std::sync::Arc<dyn File> =
                self.bench.disk.open(&dir.join(&item.name), OpenMode::ReadWrite).unwrap();
            file.read_exact_at(&mut bytes, 0).unwrap();
            let digits = bytes
                .windows(MARK.len() + 4)
                .filter(|w| w[0] == MARK[0])
                .filter_map(|w| w.strip_prefix(MARK));
            found.extend(digits.filter_map(|digits| str::from_utf8(digits).ok()?.parse::<u64>().ok()));
        }
        found
    }

    fn check(&self, what: &str) {
        assert_eq!(self.stored(), self.live.keys().copied().collect(), "{what}");
        assert_eq!(self.engine.dead_bytes_age(), Duration::ZERO, "{what}");
        for (id, (_, entries)) in &self.live {
            let mut rest = &entries[..];
            while let Some(first) = rest.first() {
                let read =
                    self.engine.read_run(LedgerId(*id), first.header().entry, rest.len(), 1 << 20, &|| false);
                assert!(
                    !read.run.is_empty() && rest.starts_with(&read.run.to_entries()),
                    "{what}: ledger {id}"
                );
                rest = &rest[read.run.len()..];
            }
        }
        let written = self.bench.disk.bytes_written();
        self.pass(ERASURE_SECONDS);
        assert_eq!(self.bench.disk.bytes_written(), written, "{what}: it erases in circles");
    }
}

#[test]
fn after_any_history_no_file_has_a_deleted_value() {
    let seeds = if std::env::var_os("TIDEMILL_FULL").is_some() { 300 } else { 12 };
    for seed in 0..seeds {
        let mut world = World::new(seed, true);
        for step in 1..=40 {
            let (choice, n) = (world.below(10), world.below(60));
            match choice {
                0..=2 => world.write(1 + n / 4, [0, 3_000][usize::from(n % 3 == 0)]),
                3 | 4 => world.delete(world.next_ledger.saturating_sub(n % 6)),
                5 => drop(world.engine.sort(&|_| true)),
                6 => {
                    world.bench.disk.lose_power_after(n);
                    world.pass(90);
                    world.crash(PLANS[usize::try_from(n % 4).unwrap()]);
                }
                7 => {
                    // Another program fills the disk while deleted bytes become due.
                    let (disk, path) = (&world.bench.disk, Path::new("/lane0/other"));
                    disk.create(path, disk.space(path).unwrap().free).unwrap();
                    world.pass(90);
                    disk.remove(path).unwrap();
                    disk.sync_dir(Path::new("/lane0")).unwrap();
                    world.pass(10);
                }
                _ => world.pass(n),
            }
            if step % 20 == 0 {
                world.pass(ERASURE_SECONDS * 3 / 8);
                world.check(&format!("seed {seed}, step {step}"));
            }
        }
    }
}

/// A small ledger in full segments, in the newest sealed one, and in the active one.
fn with_a_small_deletion(has_erasure: bool) -> World {
    let mut world = World::new(1, has_erasure);
    world.write(1, 0);
    for _ in 0..2 {
        world.write(12, 7_000);
    }
    world.delete(1);
    world
}

#[test]
fn a_power_loss_at_any_operation_neither_loses_an_entry_nor_moves_the_deadline() {
    for operations in 0.. {
        let mut world = with_a_small_deletion(true);
        world.pass(ERASURE_SECONDS / 4 - 10);
        assert!(world.stored().contains(&1) && world.engine.dead_bytes_age() > Duration::ZERO);
        let before = world.bench.disk.operations();
        world.bench.disk.lose_power_after(operations);
        world.pass(10);
        let has_finished = world.bench.disk.operations() - before < operations;
        world.crash(PLANS[usize::try_from(operations % 4).unwrap()]);
        world.pass(30);
        world.check(&format!("after {operations} operations"));
        if has_finished {
            assert!(operations > 20, "{operations} operations");
            return;
        }
    }
}

#[test]
fn a_new_erasure_time_covers_earlier_deletions() {
    let mut world = with_a_small_deletion(false);
    world.pass(ERASURE_SECONDS);
    assert!(world.stored().contains(&1) && world.engine.dead_bytes_age() == Duration::ZERO);
    world.bench.config.erasure = ErasureTime::from_ms(ERASURE_SECONDS * 1_000);
    world.crash(CrashPlan::KeepAll);
    world.pass(30);
    world.check("after a start with the setting");
}

#[test]
fn a_restart_rewrites_neither_clean_segments_nor_others_before_their_time() {
    let mut world = World::new(1, true);
    world.write(40, 7_000);
    world.write(1, 0);
    world.pass(10);
    let segments = world.bench.disk.list(Path::new("/lane0")).unwrap();
    let oldest =
        segments.iter().filter(|item| item.name.ends_with(".seg")).map(|item| &item.name).min().unwrap();
    // The segment is still active, so its index will not show the deletion.
    world.delete(2);
    world.pass(ERASURE_SECONDS / 8);
    world.crash(CrashPlan::LoseAll);
    world.pass(ERASURE_SECONDS / 8 - 10);
    assert_eq!(world.engine.stats().rewritten_bytes, 0);
    world.pass(20);
    world.check("after the deadline");
    assert!(world.bench.disk.open(&Path::new("/lane0").join(oldest), OpenMode::Read).is_ok());
}

#[test]
fn the_default_begins_with_its_first_start_and_restarts_do_not_delay_it() {
    let mut world = with_a_small_deletion(false);
    world.bench.config.erasure = ErasureTime::from_ms(ErasureTime::DEFAULT_MS);
    let wait = world.bench.config.erasure.unwrap().wait();
    for _ in 0..2 {
        world.crash(CrashPlan::KeepAll);
        world.pass(10);
        assert!(world.stored().contains(&1));
        world.bench.clock.advance(wait / 2);
    }
    // The files of the old segments stay as spares for ten minutes.
    world.pass(700);
    assert_eq!(world.stored(), world.live.keys().copied().collect());
}
