//! A coordinator with several entries in flight (K1 to K3).
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_sim::{
    explore::explore,
    pipeline::{Mutation, PipelineModel},
};

const LIMIT: usize = 1_000_000;

fn breaks(mutation: Mutation, rule: &str) {
    let model = PipelineModel { mutation: Some(mutation), ..PipelineModel::default() };
    let (what, steps) = explore(&model, LIMIT).violation.expect("a violation");
    assert!(what.starts_with(rule), "{what}: {steps:#?}");
}

#[test]
fn entries_in_flight_survive_refusals_and_takeovers() {
    let found = explore(&PipelineModel { operations: 5, ..PipelineModel::default() }, LIMIT);
    println!("{} states, depth {}", found.states, found.depth);
    assert!(found.violation.is_none() && found.complete && found.states > 1_000, "{found:#?}");
}

#[test]
fn k1_a_read_that_does_not_wait_reveals_a_lost_write() {
    breaks(Mutation::ReadOvertakes, "K1");
    breaks(Mutation::ReadSurvivesFailure, "K1");
}

#[test]
fn k2_an_append_after_a_refused_one_leaves_a_gap() {
    breaks(Mutation::LateRefusal, "K2");
}

#[test]
fn k3_a_reload_with_entries_in_flight_misses_them() {
    breaks(Mutation::EarlyReload, "K3");
}
