//! Rebuilding the chains (B3 to B11): each scope is explored whole with every rule on, and each rule that is off is caught.
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_sim::{
    explore::explore,
    rebuild::{
        Rebuild,
        aftermath::{Aftermath, Rule},
    },
};

const LIMIT: usize = 20_000;

fn holds(model: &Rebuild) {
    let found = explore(model, LIMIT);
    println!("{} states, depth {}", found.states, found.depth);
    assert!(found.violation.is_none() && found.complete, "{found:#?}");
}

fn breaks(invariant: &str, mut model: Rebuild, off: impl FnOnce(&mut Rebuild)) {
    off(&mut model);
    let (what, steps) = explore(&model, LIMIT).violation.expect("a violation, because a rule is off");
    assert!(what.starts_with(invariant), "{what}: {steps:#?}");
}

fn writes() -> Rebuild {
    Rebuild { ledgers: 2, records: 2, trims: 1, ..Rebuild::default() }
}

fn compaction() -> Rebuild {
    Rebuild { closed: 2, passes: 1, trims: 1, ..Rebuild::default() }
}

#[test]
fn writes_closes_and_trims_survive_the_loss_of_the_quorum() {
    holds(&writes());
}

#[test]
fn a_backup_from_any_moment_is_extended() {
    holds(&Rebuild { ledgers: 2, records: 1, trims: 1, backups: 1, ..Rebuild::default() });
}

#[test]
fn a_ledger_that_was_closed_empty_is_skipped() {
    holds(&Rebuild { ledgers: 3, records: 1, ..Rebuild::default() });
}

#[test]
fn compactions_survive_the_loss_of_the_quorum() {
    holds(&Rebuild { backups: 1, ..compaction() });
    holds(&Rebuild { closed: 2, passes: 2, ..Rebuild::default() });
}

#[test]
fn b3_without_the_end_in_a_header_acknowledged_records_are_cut_off() {
    breaks("acknowledged", writes(), |model| model.rules.ends_from_headers = false);
}

#[test]
fn b4_entries_after_the_lac_may_never_have_been_written() {
    breaks("not written", writes(), |model| model.rules.cuts_at_lac = false);
}

#[test]
fn b5_a_tail_that_is_not_copied_has_one_replica() {
    breaks("durable", writes(), |model| model.rules.writes_back = false);
}

#[test]
fn b6_without_a_gap_offsets_are_used_again() {
    breaks("offsets", writes(), |model| model.rules.skips_offsets = false);
}

#[test]
fn b7_an_unfinished_pass_drops_a_record_whose_successor_is_lost() {
    breaks("acknowledged", compaction(), |model| model.rules.finished_passes_only = false);
}

#[test]
fn b8_an_old_ledger_before_a_newer_pass_brings_a_key_back() {
    breaks("deleted", compaction(), |model| model.rules.no_older_prefix = false);
}

#[test]
fn b9_a_record_that_is_denied_too_early_comes_back() {
    breaks("not written", writes(), |model| model.denies_after_header = false);
}

#[test]
fn b10_a_partition_without_its_newest_header_starts_again() {
    breaks("offsets", writes(), |model| model.frees_after_header = false);
}

#[test]
fn b11_records_in_a_gap_would_be_collected() {
    breaks("kept", writes(), |model| model.rules.keeps_orphans = false);
}

fn aftermath(without: Option<Rule>) -> Aftermath {
    Aftermath { without, requests: 4, restores: 2 }
}

#[test]
fn a_backup_that_is_restored_twice_does_no_harm() {
    let found = explore(&aftermath(None), LIMIT);
    println!("{} states, depth {}", found.states, found.depth);
    assert!(found.violation.is_none() && found.complete, "{found:#?}");
}

#[test]
fn h1_to_h6_each_rule_after_a_restore_is_needed() {
    for (rule, invariant) in [
        (Rule::RetentionWaits, "settings"),
        (Rule::PurgeWaits, "purge"),
        (Rule::GarbageWaits, "bucket"),
        (Rule::UnknownStaysLocal, "upload"),
        (Rule::RestoresAreTagged, "identifier"),
        (Rule::GenerationIsRaised, "generation"),
        (Rule::FormerQuorumIsRefused, "one cluster"),
    ] {
        println!("without {rule:?}");
        let found = explore(&aftermath(Some(rule)), LIMIT);
        let (what, steps) = found.violation.expect("a violation, because a rule is off");
        assert!(what.starts_with(invariant), "{rule:?}: {what}: {steps:#?}");
    }
}
