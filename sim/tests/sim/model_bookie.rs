//! The bookie of the models is a reduction of the storage engine. Here both do the same things, chosen at random, and have to give the same
//! answers: what the models find of their bookie then holds for the real one. Limbo is left out; the simulated clusters have it.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    dead_code,
    unreachable_pub,
    reason = "a test; the engine's test harness has more than is used here"
)]

#[path = "../../../crates/storage/tests/storage/common/mod.rs"]
mod common;

use std::panic::{AssertUnwindSafe, catch_unwind};

use common::{Bench, Later};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_runtime::io::CrashPlan;
use tidemill_sim::model::bookie::{Added, Bookie, BookieRules};
use tidemill_storage::{
    AddKind, AddOutcome, Admission, Engine, FenceOutcome, ReadOutcome, UnknownReason, WriteOutcome,
};
use tidemill_types::{Entry, EntryId};

const LEDGER: u64 = 5;
const ENTRIES: i64 = 4;
const SEEDS: u64 = 500;
const STEPS: usize = 40;

/// A fence that waits for its answer, with the highest entry at that time.
type Fence = (EntryId, Later<FenceOutcome>);

struct Both {
    bench: Bench,
    engine: Engine,
    model: Bookie<()>,
    rules: BookieRules,
    adds: Vec<Later<AddOutcome>>,
    fences: Vec<Fence>,
    /// A fence that came with a recovery add is not durable yet; in the model each is at once.
    fenced_now: bool,
}

impl Both {
    fn new(seed: u64, rules: BookieRules) -> Self {
        let bench = Bench::new(seed, 1);
        let (engine, _) = bench.boot();
        Self {
            bench,
            engine,
            model: Bookie::default(),
            rules,
            adds: Vec::new(),
            fences: Vec::new(),
            fenced_now: false,
        }
    }

    fn add(&mut self, id: i64, kind: AddKind) {
        let (bytes, recovery) = (common::entry(LEDGER, id), kind == AddKind::Recovery);
        let asks = !recovery && self.model.asks_first(self.rules);
        let (later, done) = Later::new();
        self.engine.add(bytes.clone(), kind, done);
        if asks {
            let Some(AddOutcome::FirstTouch { ticket, .. }) = later.take() else {
                panic!("the quorum was not asked")
            };
            // Which says OPEN.
            assert_eq!(self.engine.admit(ticket), Admission::Admitted);
            self.model.known = true;
            return self.add(id, kind);
        }
        self.fenced_now |= recovery;
        let at_once = match self.model.add(Entry::decode(bytes).unwrap(), recovery, false, self.rules) {
            Added::Fenced => Some(AddOutcome::Fenced),
            Added::Durable => Some(AddOutcome::Ok),
            Added::Waits => None,
        };
        assert_eq!(later.take(), at_once, "{kind:?} of entry {id}");
        if at_once.is_none() {
            self.adds.push(later);
        }
    }

    fn fence(&mut self) {
        let highest = self.highest();
        let may_answer = self.model.fence(self.rules);
        let (later, done) = Later::new();
        self.engine.fence(tidemill_types::LedgerId(LEDGER), done);
        match later.take() {
            Some(answer) => {
                assert!(may_answer, "answered before what was accepted is durable");
                self.told(highest, Some(answer));
            }
            None => self.fences.push((highest, later)),
        }
    }

    /// R25: a fence tells of everything that was accepted before it, and of nothing that is not there.
    fn told(&self, highest: EntryId, answer: Option<FenceOutcome>) {
        let Some(FenceOutcome::Fenced { lac, last_entry }) = answer else { panic!("{answer:?}") };
        assert!(highest <= last_entry && last_entry <= self.highest(), "{last_entry:?}");
        assert!(lac <= self.model.lac, "{lac:?}");
    }

    fn sync(&mut self) {
        self.engine.step();
        self.model.sync();
        for add in std::mem::take(&mut self.adds) {
            assert_eq!(add.take(), Some(AddOutcome::Ok));
        }
        for (highest, fence) in std::mem::take(&mut self.fences) {
            self.told(highest, fence.take());
        }
        self.fenced_now = false;
    }

    fn lose_power(&mut self) {
        if self.fenced_now || !self.fences.is_empty() {
            self.sync();
        }
        self.adds.clear();
        self.bench.disk.crash(CrashPlan::LoseAll);
        self.engine = self.bench.try_boot(Some(LEDGER + 1)).unwrap().0;
        self.model.crash(self.rules);
        // The model goes on knowing a ledger of which nothing is left: its bookie takes adds for which the real one asks first.
        self.model.known = self.model.fenced || self.highest() != EntryId::NONE;
    }

    fn collect(&mut self) {
        self.sync();
        let held = self.model.known;
        assert_eq!(common::collect(&self.engine, LEDGER), held.then_some(WriteOutcome::Ok));
        if held {
            self.model.collect(self.rules);
        }
    }

    /// Durable or accepted.
    fn highest(&self) -> EntryId {
        let there = |id: &EntryId| self.model.synced.get(*id).or(self.model.accepted.get(*id)).is_some();
        (0..ENTRIES).map(EntryId).filter(there).max().unwrap_or(EntryId::NONE)
    }

    fn reads(&self) {
        for id in 0..ENTRIES {
            let expected = if let Some(e) = self.model.synced.get(EntryId(id)) {
                ReadOutcome::Entry(e.bytes().clone())
            } else if self.model.accepted.get(EntryId(id)).is_some() {
                ReadOutcome::Unknown(UnknownReason::Pending)
            } else if self.model.known {
                ReadOutcome::NoSuchEntry
            } else {
                ReadOutcome::NoSuchLedger
            };
            assert_eq!(common::read(&self.engine, LEDGER, id), expected, "entry {id}");
        }
    }
}

/// What was done until their answers differed.
fn difference(rules: BookieRules) -> Option<String> {
    for seed in 0..SEEDS {
        let (mut both, mut chance) = (Both::new(seed, rules), StdRng::seed_from_u64(seed));
        let mut done = Vec::new();
        for _ in 0..STEPS {
            let (what, id) = (chance.random_range(0..12), chance.random_range(0..ENTRIES));
            done.push((what, id));
            let step = || {
                match what {
                    0..5 => both.add(id, AddKind::Normal),
                    5..7 => both.add(id, AddKind::Recovery),
                    7 => both.fence(),
                    8..10 => both.sync(),
                    10 => both.lose_power(),
                    _ => both.collect(),
                }
                both.reads();
            };
            if catch_unwind(AssertUnwindSafe(step)).is_err() {
                return Some(format!("seed {seed}: {done:?}"));
            }
        }
    }
    None
}

#[test]
fn the_bookie_of_the_models_answers_as_the_engine_does() {
    assert_eq!(difference(BookieRules::default()), None);
}

#[test]
fn a_rule_that_only_one_of_them_keeps_is_seen() {
    let all = BookieRules::default();
    let broken = [
        BookieRules { fence_unknown: false, ..all },
        BookieRules { mark_at_collection: false, ..all },
        BookieRules { mark_at_boot: false, ..all },
        BookieRules { recovery_fences: false, ..all },
    ];
    for rules in broken {
        assert!(difference(rules).is_some(), "{rules:?}");
    }
}
