//! Queues: explored completely with every rule on; each rule that is off is caught.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_sim::{explore::explore, queue::QueueModel};

const LIMIT: usize = 2_000_000;

fn fifo() -> QueueModel {
    QueueModel { fifo: true, groups: vec![1, 1], ..QueueModel::default() }
}

fn holds(model: &QueueModel) {
    let found = explore(model, LIMIT);
    println!("{} states, depth {}", found.states, found.depth);
    assert!(found.violation.is_none() && found.complete && found.states > 100, "{found:#?}");
}

fn breaks(mut model: QueueModel, off: impl FnOnce(&mut QueueModel), invariants: &[&str]) {
    off(&mut model);
    let (what, steps) = explore(&model, LIMIT).violation.expect("a violation");
    assert!(invariants.iter().any(|invariant| what.starts_with(invariant)), "{what}: {steps:#?}");
}

#[test]
fn a_standard_queue_keeps_its_invariants() {
    holds(&QueueModel::default());
    holds(&QueueModel { groups: vec![0], receives: 3, ..QueueModel::default() });
}

#[test]
fn a_fifo_queue_keeps_its_invariants() {
    holds(&fifo());
    holds(&QueueModel { groups: vec![1, 2, 1], ticks: 0, failovers: 0, ..fifo() });
}

#[test]
fn each_rule_is_needed() {
    breaks(QueueModel::default(), |m| m.store_grants = false, &["Q1", "Q5"]);
    breaks(QueueModel::default(), |m| m.rules.rearm_leases = false, &["Q1"]);
    breaks(QueueModel::default(), |m| m.rules.check_tokens = false, &["Q1", "Q5"]);
    breaks(QueueModel::default(), |m| m.rules.resume_moves = false, &["Q6"]);
    breaks(fifo(), |m| m.rules.lock_groups = false, &["Q4"]);
}
