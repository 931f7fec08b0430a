//! Transactions: with every rule on, no invariant breaks; with one off, the model finds what it protects from.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_sim::{
    explore::{Found, Model, explore},
    transaction::{TransactionModel, TransactionScope},
};
use tidemill_transaction::Flow;

const LIMIT: usize = 400_000;

fn scope(change: impl FnOnce(&mut TransactionScope)) -> TransactionScope {
    TransactionScope::default().with(change)
}

fn run(scope: TransactionScope) -> Found {
    let found = explore(&TransactionModel(scope), LIMIT);
    println!("{} states, depth {}, complete {}", found.states, found.depth, found.complete);
    found
}

fn holds(scope: TransactionScope) {
    let found = run(scope);
    assert!(found.violation.is_none(), "{:#?}", found.violation);
    assert!(found.complete, "cut at {} states", found.states);
}

/// The scope holds, and `change` breaks `invariant`.
fn breaks(invariant: &'static str, scope: TransactionScope, change: impl FnOnce(&mut TransactionScope)) {
    holds(scope.clone());
    let changed = scope.with(change).with(|s| s.invariants = invariant);
    let (what, steps) = run(changed).violation.expect("a violation");
    println!("{what}: {steps:#?}");
}

#[test]
fn late_and_repeated_messages_with_a_coordinator_failover() {
    holds(scope(|s| (s.duplicates, s.coordinator_failovers) = (1, 1)));
}

#[test]
fn a_partition_fails_over_and_loses_what_is_not_durable() {
    holds(scope(|s| (s.slow_writes, s.participant_failovers, s.duplicates) = (true, 1, 1)));
}

#[test]
fn two_partitions_commit_or_abort_together() {
    holds(scope(|s| (s.partitions, s.transactions, s.timeouts, s.coordinator_failovers) = (2, 1, 1, 1)));
}

#[test]
fn a_timeout_and_a_zombie() {
    holds(scope(|s| (s.timeouts, s.restarts) = (1, 1)));
}

#[test]
fn records_and_offsets_commit_or_abort_together() {
    holds(scope(|s| (s.group, s.transactions, s.timeouts, s.participant_failovers) = (true, 1, 1, 1)));
}

#[test]
fn t1_without_a_new_epoch_a_zombie_commits() {
    breaks("F", scope(|s| s.restarts = 1), |s| s.rules.init_fences = false);
}

#[test]
fn bug_19_without_an_epoch_per_transaction_late_requests_join_the_next_one() {
    for invariant in ["A", "T"] {
        breaks(invariant, scope(|s| s.duplicates = 1), |s| s.rules.epoch_per_transaction = false);
    }
}

#[test]
fn bug_22_markers_before_the_decision_is_durable_expose_records() {
    breaks("A", scope(|s| (s.transactions, s.coordinator_failovers) = (1, 1)), |s| {
        s.markers_wait_for_the_log = false;
    });
}

#[test]
fn t4_a_transaction_that_does_not_wait_for_markers_leaves_one_hanging() {
    breaks("H", scope(|_| {}), |s| s.rules.next_waits_for_markers = false);
}

#[test]
fn t5_a_write_without_a_guard_hangs() {
    breaks("H", scope(|_| {}), |s| s.rules.writes_need_a_guard = false);
}

#[test]
fn t6_a_guard_that_outlives_its_marker_hangs() {
    breaks("H", scope(|_| {}), |s| s.rules.markers_void_guards = false);
}

#[test]
fn t7_a_repeated_marker_ends_the_next_transaction() {
    for invariant in ["A", "T"] {
        breaks(invariant, scope(|s| s.duplicates = 1), |s| s.rules.repeated_markers_are_ignored = false);
    }
}

#[test]
fn t8_offsets_that_are_staged_after_their_marker_hang() {
    breaks("H", scope(|s| (s.partitions, s.group, s.duplicates) = (0, true, 1)), |s| {
        s.group_guard_comes_first = false;
    });
}

#[test]
fn an_owner_without_the_stored_state_exposes_records() {
    breaks("A", scope(|s| (s.transactions, s.participant_failovers) = (1, 1)), |s| {
        s.state_is_in_the_log = false;
    });
}

fn explicit() -> TransactionScope {
    scope(|s| (s.flow, s.late_requests) = (Flow::Explicit, false))
}

#[test]
fn the_explicit_flow_is_safe_while_no_request_outlives_its_transaction() {
    holds(
        explicit().with(|s| (s.duplicates, s.timeouts, s.restarts, s.coordinator_failovers) = (1, 1, 1, 1)),
    );
}

#[test]
fn the_explicit_flow_never_hangs_and_always_fences() {
    holds(
        explicit().with(|s| (s.late_requests, s.duplicates, s.restarts, s.invariants) = (true, 1, 1, "HF")),
    );
}

#[test]
fn the_explicit_flow_is_unsafe_with_late_requests() {
    // A write of an aborted transaction commits with the next one. No message has to be repeated for that.
    breaks("A", explicit(), |s| s.late_requests = true);
}

#[test]
fn t10_a_late_commit_on_a_replaced_connection_commits_the_next_transaction() {
    let late = explicit().with(|s| (s.late_ends, s.duplicates, s.coordinator_failovers) = (true, 1, 1));
    breaks("A", late, |s| s.rules.replaced_connections_end_nothing = false);
}

/// A search needs too many states to get this deep, so the steps are given.
#[test]
fn in_the_explicit_flow_a_repeated_abort_tears_the_next_transaction() {
    let write = ["Deliver(Produce(Write { tag: 1", "Deliver(Enrol(", "Deliver(Enrolled(", "Deliver(Append("];
    let steps = [
        &["Write(0, 0)", "End(0, false)", "DeliverTwice(End(0", "Deliver(Marker(", "Complete", "Write(0, 0)"]
            [..],
        &write,
        &["Deliver(End(0", "Deliver(Marker(", "Complete", "Write(0, 1)"],
        &write,
        &["End(0, true)", "Deliver(End(1"],
    ];
    let model =
        TransactionModel(explicit().with(|s| (s.late_requests, s.partitions, s.duplicates) = (true, 2, 1)));
    let mut world = model.initial();
    for wanted in steps.concat() {
        assert_eq!(model.violated(&world), None);
        let mut possible = Vec::new();
        model.actions(&world, &mut possible);
        let step = possible.into_iter().find(|step| model.describe(&world, *step).starts_with(wanted));
        world = model.apply(&world, step.expect(wanted));
    }
    assert!(model.violated(&world).is_some_and(|what| what.starts_with("T:")));
}
