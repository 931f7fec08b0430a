//! Transforms: with every rule on, each input has exactly one output, and with one off the model finds what it protects from.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_sim::{explore::explore, group::TransformModel};

const LIMIT: usize = 400_000;

fn scope(change: impl FnOnce(&mut TransformModel)) -> TransformModel {
    let mut model = TransformModel {
        calls: 2,
        resumptions: 0,
        replacements: 0,
        transactions: 2,
        offsets_are_stable: true,
        group_rules: tidemill_group::Rules::default(),
        rules: tidemill_transaction::Rules::default(),
    };
    change(&mut model);
    model
}

fn breaks(invariant: &str, model: &TransformModel) {
    let (what, steps) = explore(model, LIMIT).violation.expect("a rule is off");
    assert!(what.starts_with(invariant), "{what}: {steps:#?}");
}

#[test]
fn each_input_has_one_output_through_unknown_outcomes_resumptions_and_replacements() {
    for model in [scope(|m| m.transactions = 3), scope(|m| (m.resumptions, m.replacements) = (1, 1))] {
        let found = explore(&model, LIMIT);
        println!("{} states, depth {}", found.states, found.depth);
        assert!(found.violation.is_none() && found.complete, "{found:#?}");
    }
}

#[test]
fn t12_outputs_that_do_not_continue_the_commit_are_repeated_or_lost() {
    breaks("E", &scope(|m| m.rules.outputs_continue_the_commit = false));
    breaks("L", &scope(|m| (m.rules.outputs_continue_the_commit, m.resumptions) = (false, 1)));
}

#[test]
fn t12_an_offset_that_a_transaction_may_still_replace_repeats_outputs() {
    breaks("E", &scope(|m| (m.offsets_are_stable, m.replacements) = (false, 1)));
}

#[test]
fn a_transform_whose_earlier_stream_is_not_fenced_repeats_outputs() {
    breaks("E", &scope(|m| (m.group_rules.earlier_streams_are_fenced, m.resumptions) = (false, 1)));
}
