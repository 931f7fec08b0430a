//! Members that outlive their streams: with every rule on nothing breaks, and with one off the model finds what it protects from.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_group::Rules;
use tidemill_sim::{explore::explore, group::ResumptionModel};

const LIMIT: usize = 400_000;

fn scope(change: impl FnOnce(&mut ResumptionModel)) -> ResumptionModel {
    let mut model = ResumptionModel {
        streams: 2,
        calls: 1,
        beats: 0,
        timeouts: 0,
        fail_overs: 0,
        resets: 0,
        busy_members_are_held: true,
        rules: Rules::default(),
    };
    change(&mut model);
    model
}

fn holds(model: &ResumptionModel) {
    let found = explore(model, LIMIT);
    println!("{} states, depth {}", found.states, found.depth);
    assert!(found.violation.is_none() && found.complete, "{found:#?}");
}

fn breaks(invariant: &str, model: &ResumptionModel) {
    let (what, steps) = explore(model, LIMIT).violation.expect("a rule is off");
    assert!(what.starts_with(invariant), "{what}: {steps:#?}");
}

#[test]
fn a_running_handler_has_no_rival_however_its_streams_end() {
    holds(&scope(|m| m.streams = 3));
    holds(&scope(|m| m.beats = 2));
}

#[test]
fn progress_counts_through_a_failover() {
    holds(&scope(|m| (m.calls, m.fail_overs) = (2, 1)));
}

#[test]
fn progress_does_not_outlive_its_grant() {
    holds(&scope(|m| (m.calls, m.resets) = (2, 1)));
    holds(&scope(|m| m.timeouts = 1));
}

#[test]
fn a_busy_member_that_leaves_at_once_is_found() {
    breaks("R", &scope(|m| m.busy_members_are_held = false));
}

#[test]
fn an_earlier_stream_that_is_not_fenced_is_found() {
    breaks("R", &scope(|m| m.rules.earlier_streams_are_fenced = false));
}

#[test]
fn a_late_resumption_that_replaces_a_later_one_is_found() {
    breaks("R", &scope(|m| (m.streams, m.rules.streams_keep_their_order) = (3, false)));
}
