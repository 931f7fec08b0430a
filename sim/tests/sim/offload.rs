//! Offloading (O1 to O6): each scope is explored whole with every rule on, and each rule that is off is caught.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_sim::{
    explore::{Model, explore, wander},
    offload::Offload,
};

const LIMIT: usize = 100_000;

fn holds(model: &Offload) {
    let found = explore(model, LIMIT);
    println!("{} states, depth {}", found.states, found.depth);
    assert!(found.violation.is_none() && found.complete, "{found:#?}");
}

fn breaks(invariant: &str, mut model: Offload, off: impl FnOnce(&mut Offload)) {
    off(&mut model);
    let (what, steps) = explore(&model, LIMIT).violation.expect("a violation, because a rule is off");
    assert!(what.starts_with(invariant), "{what}: {steps:#?}");
}

fn faults() -> Offload {
    Offload { faults: 1, ..Offload::default() }
}

fn takeover() -> Offload {
    Offload { moves: 1, ..Offload::default() }
}

fn scan() -> Offload {
    Offload { scans: 1, ..Offload::default() }
}

fn trims() -> Offload {
    Offload { trims: 1, reads: true, ..Offload::default() }
}

#[test]
fn a_run_without_faults_ends_with_a_manifest() {
    let model = Offload::default();
    let (mut world, mut steps) = (model.initial(), Vec::new());
    for _ in 0..50 {
        steps.clear();
        model.actions(&world, &mut steps);
        world = model.apply(&world, steps[0]);
    }
    assert!(world.has_manifest());
}

#[test]
fn holds_with_delayed_requests_and_damaged_uploads() {
    holds(&faults());
}

#[test]
fn holds_with_a_takeover_or_an_orphan_scan() {
    holds(&takeover());
    holds(&scan());
}

#[test]
fn holds_with_retention_compaction_and_a_reader() {
    holds(&trims());
}

#[test]
fn holds_on_random_walks_with_everything_at_once() {
    let model = Offload { faults: 3, moves: 2, trims: 2, scans: 3, reads: true, ..Offload::default() };
    let mut rng = StdRng::seed_from_u64(1);
    assert_eq!(wander(&model, 300, 80, |n| rng.random_range(0..n)), None);
}

#[test]
fn o1_an_upload_is_not_verified() {
    breaks("T1", faults(), |m| m.verifies = false);
}

#[test]
fn o1_a_ledger_is_dropped_during_its_upload() {
    breaks("T1", faults(), |m| m.rules.drop_needs_object = false);
}

#[test]
fn o2_an_abandoned_upload_is_recorded() {
    breaks("object", faults(), |m| m.rules.offloaded_names_upload = false);
}

#[test]
fn o2_the_orphan_scan_ignores_the_upload_in_progress() {
    breaks("T1", scan(), |m| m.spares_uploads = false);
}

#[test]
fn o6_a_reader_believes_the_bookies() {
    breaks("T3", trims(), |m| m.reloads = false);
}
