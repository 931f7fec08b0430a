//! The journal of FIFO topics (F1 to F5).
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_sim::{
    explore::explore,
    fifo::{FifoModel, Mutation},
};

const LIMIT: usize = 2_000_000;

fn finds(model: &FifoModel, fault: &str) {
    let (what, steps) = explore(model, LIMIT).violation.expect("a violation");
    assert!(what.starts_with(fault), "{what}: {steps:#?}");
}

fn causes(mutation: Mutation, fault: &str) {
    finds(&FifoModel { mutation: Some(mutation), ..FifoModel::default() }, fault);
}

#[test]
fn a_fifo_topic_delivers_once_and_in_one_order_across_takeovers() {
    for (messages, takeovers) in [(2, 1), (1, 3)] {
        let found = explore(&FifoModel { messages, takeovers, ..FifoModel::default() }, LIMIT);
        println!("{} states, depth {}", found.states, found.depth);
        assert!(found.violation.is_none() && found.complete && found.states > 200, "{found:#?}");
    }
}

#[test]
fn f1_a_delivery_before_the_journal_is_durable_changes_the_order() {
    causes(Mutation::EarlyDelivery, "order");
}

#[test]
fn f2_without_positions_a_repeated_delivery_changes_the_order() {
    causes(Mutation::NoPositions, "order");
}

#[test]
fn f3_a_missed_copy_that_counts_as_delivered_is_lost() {
    causes(Mutation::MissedIsStored, "loss");
    causes(Mutation::EarlyReport, "loss");
}

#[test]
fn f4_a_copy_that_is_not_withdrawn_reaches_the_queue_and_its_fallback() {
    causes(Mutation::NoWithdrawal, "duplicate");
    causes(Mutation::WithdrawalOnlyAsks, "duplicate");
}

#[test]
fn f5_a_diversion_that_is_not_recorded_is_followed_by_a_duplicate() {
    causes(Mutation::UnrecordedDiversion, "duplicate");
}

/// This is the documented limit of F4.
#[test]
fn a_former_coordinator_can_duplicate_a_copy_whose_queue_has_moved() {
    finds(&FifoModel { moves_during_overlap: true, ..FifoModel::default() }, "duplicate");
}
