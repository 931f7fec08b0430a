//! Growing topics: with every rule on, a key's records are handled in order, and with one off the model finds what it protects from.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_sim::{
    explore::explore,
    growth::{GrowthModel, GrowthRule},
};

const LIMIT: usize = 200_000;

/// The key moves from one old partition to the other.
const ONE_GROWTH: GrowthModel = GrowthModel {
    counts: &[2, 3],
    hash: 3,
    records: 2,
    transactional: 0,
    window: 1,
    losses: 0,
    members: 0,
    restarts: 0,
    without: None,
};
/// The key moves to a new partition.
const PIPELINED: GrowthModel = GrowthModel { hash: 2, records: 3, window: 2, ..ONE_GROWTH };
const REPEATED: GrowthModel = GrowthModel { losses: 1, ..ONE_GROWTH };
const REWOUND: GrowthModel = GrowthModel { restarts: 1, ..ONE_GROWTH };
/// The key moves from one member to the other.
const GROUP: GrowthModel = GrowthModel { counts: &[1, 2], members: 2, ..ONE_GROWTH };
const GROUP_WITH_MARKER: GrowthModel = GrowthModel { transactional: 1, ..GROUP };

fn holds(models: &[GrowthModel]) {
    for model in models {
        let found = explore(model, LIMIT);
        println!("{} states, depth {}", found.states, found.depth);
        assert!(found.violation.is_none() && found.complete, "{model:?}: {found:#?}");
    }
}

fn breaks(invariant: &str, model: &GrowthModel, rule: GrowthRule) {
    let model = GrowthModel { without: Some(rule), ..model.clone() };
    let (what, steps) = explore(&model, LIMIT).violation.expect("a rule is off");
    assert!(what.starts_with(invariant), "{what}: {steps:#?}");
}

#[test]
fn a_key_stays_in_order_with_old_metadata_writes_in_flight_and_a_rewind() {
    holds(&[ONE_GROWTH, PIPELINED, REPEATED, REWOUND]);
}

#[test]
fn a_key_stays_in_order_through_two_growths() {
    let twice = GrowthModel { counts: &[1, 2, 3], ..ONE_GROWTH };
    holds(&[GrowthModel { hash: 5, records: 1, losses: 1, ..twice.clone() }, twice]);
}

#[test]
fn a_key_stays_in_order_with_a_transaction_manual_commits_and_a_crash() {
    let across_the_mark = GrowthModel { counts: &[1, 2], records: 3, transactional: 2, ..ONE_GROWTH };
    holds(&[across_the_mark, GROUP_WITH_MARKER, GrowthModel { restarts: 1, ..GROUP }]);
}

#[test]
fn p1_an_owner_that_accepts_a_lower_count_or_refuses_a_duplicate_breaks_the_order() {
    breaks("O", &ONE_GROWTH, GrowthRule::RefuseOutdated);
    breaks("E", &REPEATED, GrowthRule::ConfirmDuplicates);
}

#[test]
fn p2_a_mark_before_an_accepted_write_breaks_the_order() {
    breaks("O", &ONE_GROWTH, GrowthRule::MarkAfterWrites);
}

#[test]
fn p3_an_owner_that_waits_only_for_its_own_mark_breaks_the_order() {
    breaks("O", &ONE_GROWTH, GrowthRule::AwaitAllMarks);
}

#[test]
fn p4_a_higher_count_beside_an_unresolved_write_breaks_the_order() {
    breaks("O", &GrowthModel { window: 2, ..ONE_GROWTH }, GrowthRule::ResolveOlderWrites);
}

#[test]
fn p5_a_reader_that_ignores_the_marks_at_first_or_after_a_rewind_breaks_the_order() {
    breaks("O", &ONE_GROWTH, GrowthRule::HoldAtMarks);
    breaks("O", &REWOUND, GrowthRule::EvaluateAgain);
}

#[test]
fn p5_without_reports_a_marker_before_a_mark_holds_a_group_for_ever() {
    breaks("L", &GROUP_WITH_MARKER, GrowthRule::ReportProgress);
}

#[test]
fn p6_a_reader_that_does_not_know_of_a_growth_breaks_the_order() {
    breaks("O", &ONE_GROWTH, GrowthRule::DiscardUnknownGrowth);
}
