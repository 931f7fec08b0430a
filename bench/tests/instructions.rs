//! Instructions of the write path per record and per entry, counted by callgrind: a check against getting slower that does not depend on the
//! clock, the machine or what else runs on it.
//!
//! Each stage runs twice in a process of its own, with so much work and with twice as much; the difference is what the work costs.
//! `instructions.txt` holds what each cost when it was written; `UPDATE_INSTRUCTIONS=1` writes it anew, after a look at why.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::cast_possible_wrap,
    reason = "a test: a failure is a panic"
)]

use std::{collections::BTreeMap, env, fs, process::Command, sync::Arc};

use bytes::Bytes;
use tidemill_record::{BatchBuilder, Compression, Limits, batches, check};
use tidemill_runtime::{ManualClock, io::RealDisk};
use tidemill_storage::{AckSink, AddKind, AddOutcome, AddRequest, Driver, Engine, EngineConfig, FinishBoot};
use tidemill_types::{ClusterId, Entry, EntryId, Incarnation, LedgerId};
use uuid::Uuid;

/// Name, units of the smaller run, what it does so many times.
type Stage = (&'static str, u64, fn(u64));

const STAGES: [Stage; 4] = [
    ("record into a batch (client)", 5_000, build),
    ("record of a batch checked (broker)", 5_000, look),
    ("entry of 16 KiB encoded and decoded (broker, bookie)", 50, entry),
    ("entry of 1 KiB stored (bookie)", 200, store),
];
/// Which stage a child runs, and how many units.
const STAGE: &str = "TIDEMILL_STAGE";
/// More than this part above the file fails; less than this part below asks for a new file. Thousandths.
const TOLERANCE: u64 = 100;

fn batch(records: u64) -> Bytes {
    let mut builder = BatchBuilder::new(Limits { batch: 1 << 24, ..Limits::DEFAULT });
    for n in 0..records {
        builder.append(n as i64, None, Some(&[7; 100]), &[]).unwrap();
    }
    builder.finish(Compression::None, None).unwrap()
}

fn build(records: u64) {
    assert!(!batch(records).is_empty());
}

/// One batch, looked at again and again: building it costs the same in both runs.
fn look(records: u64) {
    let (one, limits) = (batch(1_000), Limits { batch: 1 << 24, ..Limits::DEFAULT });
    for _ in 0..records / 1_000 {
        for b in batches(one.clone()) {
            check(&b.unwrap().bytes, &limits).unwrap();
        }
    }
}

fn encoded(n: u64, body: &Bytes) -> Bytes {
    let id = EntryId(n as i64);
    let e = Entry::encode(LedgerId(7), id, EntryId(id.0 - 1), 0, b"e", std::slice::from_ref(body));
    e.unwrap().bytes().clone()
}

fn entry(entries: u64) {
    let body = Bytes::from(vec![0x5a; 16 << 10]);
    for n in 0..entries {
        Entry::decode(encoded(n, &body)).unwrap();
    }
}

struct Nobody;

impl AckSink for Nobody {
    fn acked(&self, acks: Vec<(u64, AddOutcome)>) {
        assert!(acks.iter().all(|(_, o)| *o == AddOutcome::Ok));
    }
}

/// Groups of ten entries, each synced to a real disk.
fn store(entries: u64) {
    let (dir, body) = (tempfile::tempdir().unwrap(), Bytes::from(vec![0x5a; 1 << 10]));
    let mut config = EngineConfig::new(vec![dir.path().join("lane")]);
    config.driver = Driver::Inline { wake: Arc::new(|| {}) };
    // The kernel's clock is read through memory that valgrind hides.
    config.clock = ManualClock::new(1_700_000_000_000);
    let mut scanned = Engine::open_scan(Arc::new(RealDisk), config).unwrap();
    scanned.write_pending(ClusterId(Uuid::from_u128(1)), Incarnation(1)).unwrap();
    let engine = scanned.finish(FinishBoot { limbo: false, mark: Some(LedgerId(0)) }).unwrap();
    let sink: Arc<dyn AckSink> = Arc::new(Nobody);
    for group in 0..entries / 10 {
        let request = |n| AddRequest { request: n, entry: encoded(n, &body), kind: AddKind::Normal };
        engine.add_batch((group * 10..group * 10 + 10).map(request).collect(), &sink);
        engine.step();
    }
}

/// The work that Valgrind measures.
#[test]
#[ignore = "the entry point of the child process that Valgrind runs"]
fn stage() {
    let Ok(wanted) = env::var(STAGE) else { return };
    let (name, units) = wanted.split_once('=').unwrap();
    let (_, _, run) = STAGES.iter().find(|(n, ..)| *n == name).unwrap();
    run(units.parse().unwrap());
}

fn instructions(name: &str, units: u64) -> u64 {
    let out = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", "stage", "--ignored", "--test-threads=1"])
        .env(STAGE, format!("{name}={units}"))
        .output()
        .unwrap_or_else(|e| panic!("valgrind is needed (Debian's package of that name): {e}"));
    let text = String::from_utf8_lossy(&out.stderr);
    assert!(out.status.success(), "{name}: {text}\n{}", String::from_utf8_lossy(&out.stdout));
    let line = text.lines().find_map(|l| l.split_once("Collected :")).map(|(_, n)| n.trim().parse());
    line.unwrap_or_else(|| panic!("{name}: no count: {text}")).unwrap()
}

#[test]
fn the_write_path_costs_no_more_than_it_did() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/instructions.txt");
    let cost = |(name, units, _): &(&str, u64, fn(u64))| {
        let (once, twice) = (instructions(name, *units), instructions(name, 2 * units));
        ((*name).to_owned(), twice.saturating_sub(once) / units)
    };
    let now: BTreeMap<String, u64> = STAGES.iter().map(cost).collect();
    if env::var_os("UPDATE_INSTRUCTIONS").is_some() {
        let lines: String = now.iter().map(|(name, n)| format!("{n} {name}\n")).collect();
        fs::write(file, lines).unwrap();
    }
    let text = fs::read_to_string(file).unwrap_or_default();
    let lines = text.lines().filter_map(|l| l.split_once(' '));
    let then: BTreeMap<&str, u64> = lines.map(|(n, name)| (name, n.parse().unwrap())).collect();
    assert!(now.keys().all(|name| then.contains_key(name.as_str())) && now.len() == then.len(), "{now:#?}");
    for (name, n) in &now {
        let old = then[name.as_str()];
        let permille = n * 1_000 / old.max(1);
        assert!(
            permille <= 1_000 + TOLERANCE,
            "{name}: {n} instructions, {old} before. All of them: {now:#?}"
        );
        assert!(
            permille >= 1_000 - 3 * TOLERANCE,
            "{name}: {n} instead of {old}: keep it, UPDATE_INSTRUCTIONS=1"
        );
    }
}
