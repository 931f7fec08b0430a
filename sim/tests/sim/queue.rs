//! Queues: explored completely with every rule on; each rule that is off is caught.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_sim::{
    explore::{Model, explore},
    queue::QueueModel,
    queue_changes::ChangesModel,
    queue_consumers::ConsumersModel,
    queue_moves::MovesModel,
};

const LIMIT: usize = 2_000_000;

fn fifo() -> QueueModel {
    QueueModel { fifo: true, groups: vec![1, 1], ..QueueModel::default() }
}

fn pauses() -> QueueModel {
    QueueModel { pauses: 2, groups: vec![0], ..QueueModel::default() }
}

fn removals() -> ChangesModel {
    ChangesModel {
        records: vec![true, false],
        ticks: 0,
        tightens: false,
        removals: 2,
        ..ChangesModel::default()
    }
}

fn holds(model: &impl Model) {
    let found = explore(model, LIMIT);
    println!("{} states, depth {}", found.states, found.depth);
    assert!(found.violation.is_none() && found.complete && found.states > 100, "{found:#?}");
}

fn breaks<M: Model>(mut model: M, off: impl FnOnce(&mut M), invariants: &[&str]) {
    off(&mut model);
    let (what, steps) = explore(&model, LIMIT).violation.expect("a violation");
    assert!(
        invariants.iter().any(|invariant| what.starts_with(&format!("{invariant}:"))),
        "{what}: {steps:#?}"
    );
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
    holds(&QueueModel { visibility: true, ticks: 0, ..fifo() });
}

#[test]
fn pauses_and_deletions_keep_the_invariants() {
    holds(&pauses());
    holds(&QueueModel { deletes: true, ticks: 0, ..QueueModel::default() });
    holds(&QueueModel { deletes: true, groups: vec![1, 1, 1], ticks: 0, failovers: 0, ..fifo() });
}

#[test]
fn changes_and_removals_keep_every_message_accounted_for() {
    holds(&ChangesModel::default());
    holds(&removals());
}

#[test]
fn a_refused_dead_letter_can_be_redirected_or_removed_and_arrives_at_most_once() {
    holds(&MovesModel::default());
    holds(&MovesModel { removes_from_moves: true, ..MovesModel::default() });
    breaks(MovesModel::default(), |m| m.rules.close_resumed_moves = false, &["Q6"]);
    breaks(MovesModel::default(), |m| m.check_epochs = false, &["Q6"]);
    breaks(MovesModel::default(), |m| m.rules.set_refused_aside = false, &["Q15"]);
}

#[test]
fn no_lease_outlives_its_channel() {
    holds(&ConsumersModel::default());
    holds(&ConsumersModel { prefetch: 2, late_copies: 0, ..ConsumersModel::default() });
    holds(&ConsumersModel {
        messages: 1,
        channels: 2,
        late_copies: 0,
        failovers: 0,
        ..ConsumersModel::default()
    });
}

#[test]
fn a_poll_that_is_answered_ahead_keeps_the_invariants() {
    let model = ConsumersModel { polls_ahead: true, late_copies: 0, ..ConsumersModel::default() };
    holds(&ConsumersModel { prefetch: 2, ..model.clone() });
    holds(&ConsumersModel { channels: 2, failovers: 0, ..model });
}

#[test]
fn each_rule_is_needed() {
    breaks(QueueModel::default(), |m| m.store_grants = false, &["Q1", "Q5"]);
    breaks(QueueModel::default(), |m| m.rules.rearm_leases = false, &["Q1"]);
    breaks(QueueModel::default(), |m| m.rules.check_tokens = false, &["Q1", "Q5"]);
    breaks(QueueModel::default(), |m| m.rules.resume_moves = false, &["Q6"]);
    breaks(pauses(), |m| m.keep_pause = false, &["Q14"]);
    breaks(fifo(), |m| m.rules.lock_groups = false, &["Q4"]);
    breaks(
        QueueModel { failovers: 0, ..QueueModel::default() },
        |m| m.rules.isolate_retries = false,
        &["Q10"],
    );
    breaks(removals(), |m| m.rules.count_unread = false, &["Q9"]);
    breaks(ChangesModel::default(), |m| m.keep_limits = false, &["Q11"]);
    breaks(removals(), |m| m.check_identity = false, &["Q12"]);
    breaks(ConsumersModel::default(), |m| m.rules.order_updates = false, &["Q5", "Q13"]);
    breaks(ConsumersModel::default(), |m| m.rules.return_unreceived = false, &["Q13"]);
}
