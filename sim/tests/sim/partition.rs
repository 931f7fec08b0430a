//! Partitions between two brokers, and closes by force: the state machine of production with one rule off, and with all on.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_metadata::StateRules;
use tidemill_sim::{
    explore::{Found, Model, explore},
    forced::Forced,
    partition::{PartitionModel, PartitionScope},
};

const LIMIT: usize = 1_500_000;

fn run<M: Model>(name: &str, model: &M) -> Found {
    let f = explore(model, LIMIT);
    println!("{name}: {} states, depth {}, complete {}", f.states, f.depth, f.complete);
    if let Some((what, steps)) = &f.violation {
        println!("  {what}");
        for (n, s) in steps.iter().enumerate() {
            println!("  {:2}. {s}", n + 1);
        }
    }
    f
}

/// Breaks with the rule off, and not within as many states with it on.
fn broken<M: Model>(name: &str, invariants: &str, off: &M, on: &M) {
    let f = run(name, off);
    let (what, steps) = f.violation.expect("the rule is off, a violation has to be found");
    assert!(invariants.contains(&what[..1]), "{name}: {what}");
    assert!(!steps.is_empty());
    let same = explore(on, f.states);
    assert!(same.violation.is_none(), "{name}: broken with the rule on: {:?}", same.violation);
}

fn holds(name: &str, scope: PartitionScope) {
    let f = run(name, &PartitionModel(scope));
    assert!(f.violation.is_none() && f.complete, "{name}: {:?}", f.violation);
}

fn scope() -> PartitionScope {
    PartitionScope::new()
}

/// An `Append` whose outcome is unknown arrives when another ledger has been written behind the one that it meant.
#[test]
fn m22_a_delayed_append_links_a_ledger_at_a_stale_base() {
    let on = scope().with(|s| {
        (s.brokers, s.batches, s.unknowns, s.closes, s.expiries) = (1, 2, 1, 1, 1);
        s.another_ledger = true;
        // What comes of it for records is to be found, not that the chain looks odd before.
        s.check_open = false;
    });
    let off = on.clone().with(|s| s.rules.append_names_prev = false);
    broken("M22", "OLES", &PartitionModel(off), &PartitionModel(on));
}

/// A broker links a ledger that it created in an earlier epoch, and that the auditor has just removed.
#[test]
fn m23_a_removed_ledger_of_an_earlier_epoch_is_linked() {
    let on = scope().with(|s| (s.brokers, s.expiries, s.audits, s.keeps_spare) = (1, 1, true, true));
    let off = on.clone().with(|s| s.rules.link_is_of_this_epoch = false);
    broken("M23", "LS", &PartitionModel(off), &PartitionModel(on));
}

/// The `state` entry of a ledger claims a batch that stands behind it and is never written: the next owner takes the client's
/// retry for a duplicate of nothing.
#[test]
fn a_state_entry_that_claims_what_stands_behind_it() {
    let on = scope().with(|s| (s.brokers, s.expiries) = (1, 1));
    let off = on.clone().with(|s| s.early_snapshot = true);
    broken("early snapshot", "P", &PartitionModel(off), &PartitionModel(on));
}

/// An `index` entry is the last one of a ledger whose owner dies before the close, and tells how many records stand in front of it.
#[test]
fn an_index_entry_that_counts_what_waits() {
    let on = scope().with(|s| {
        (s.brokers, s.batches, s.rolls, s.expiries) = (1, 2, 1, 1);
        s.indexes = true;
    });
    let off = on.clone().with(|s| s.early_index = true);
    broken("early index", "G", &PartitionModel(off), &PartitionModel(on));
}

/// The old owner goes on in the ledger that the new one has closed.
#[test]
fn a_take_over_that_does_not_fence() {
    let on = scope().with(|s| (s.batches, s.expiries) = (2, 1));
    let off = on.clone().with(|s| s.unfenced = true);
    broken("no fence", "LOGS", &PartitionModel(off), &PartitionModel(on));
}

/// The next ledger is in no chain yet: whoever takes over does not know it.
#[test]
fn batches_in_the_next_ledger_before_the_roll_committed() {
    let on = scope().with(|s| (s.brokers, s.batches, s.rolls) = (1, 2, 1));
    let off = on.clone().with(|s| s.early_writes = true);
    broken("early writes", "LS", &PartitionModel(off), &PartitionModel(on));
}

/// What a dead owner sent arrives in its successor's name.
#[test]
fn commands_that_name_no_epoch() {
    // A ledger does not tell its epoch either, then.
    let on = scope().with(|s| (s.batches, s.expiries, s.rules.link_is_of_this_epoch) = (2, 1, false));
    let off = on.clone().with(|s| s.nameless = true);
    broken("no epoch", "LOEPS", &PartitionModel(off), &PartitionModel(on));
}

/// The batch was durable behind the end of a close that never came: whoever recovers the ledger finds it.
#[test]
fn a_drop_that_tells_what_had_no_answer_as_not_written() {
    let on = scope().with(|s| (s.batches, s.closes, s.expiries) = (2, 1, 1));
    let off = on.clone().with(|s| s.drop_denies = true);
    broken("drop denies", "W", &PartitionModel(off), &PartitionModel(on));
}

/// The close counts, and the batch behind its end has to be written again, to the next ledger.
#[test]
fn what_a_reader_got_stays() {
    let on = scope().with(|s| (s.brokers, s.batches, s.closes) = (1, 2, 1));
    let off = on.clone().with(|s| s.early_reads = true);
    broken("served", "S", &PartitionModel(off), &PartitionModel(on));
}

/// Bookies hold more than the ledger has: a batch behind the end at which it was closed.
#[test]
fn a_stored_end_that_is_ignored() {
    let on = scope().with(|s| (s.batches, s.closes, s.expiries) = (2, 1, 1));
    let off = on.clone().with(|s| s.ignores_end = true);
    broken("stored end ignored", "LOGPS", &PartitionModel(off), &PartitionModel(on));
}

/// The old owner's last ledger was closed in order: nobody had to fence it.
#[test]
fn a_barrier_in_a_ledger_whose_close_was_sent() {
    let on = scope().with(|s| (s.closes, s.unknowns, s.expiries, s.questions) = (1, 1, 1, 1));
    let off = on.clone().with(|s| s.late_barriers = true);
    broken("close was sent", "B", &PartitionModel(off), &PartitionModel(on));
}

#[test]
fn an_epoch_that_was_read_before_the_question() {
    let on = scope().with(|s| (s.batches, s.expiries, s.questions) = (0, 1, 1));
    let off = on.clone().with(|s| s.early_proofs = true);
    broken("read early", "B", &PartitionModel(off), &PartitionModel(on));
}

/// An `Append` whose outcome is unknown arrives when another ledger follows the one that it names.
#[test]
fn a_ledger_that_follows_one_in_the_middle_of_the_chain() {
    let on = scope().with(|s| {
        (s.brokers, s.batches, s.unknowns, s.closes, s.expiries) = (1, 2, 1, 1, 1);
        (s.another_ledger, s.check_open) = (true, false);
    });
    let off = on.clone().with(|s| s.rules.follows_the_last = false);
    broken("not the last", "OLEPS", &PartitionModel(off), &PartitionModel(on));
}

/// The close of the ledger before was taken for done, and is not.
#[test]
fn a_ledger_that_follows_an_open_one() {
    let on = scope().with(|s| (s.brokers, s.closes, s.unknowns, s.hasty) = (1, 1, 1, true));
    let off = on.clone().with(|s| s.rules.follows_a_closed = false);
    broken("not closed", "N", &PartitionModel(off), &PartitionModel(on));
}

/// M32: bookies that are neither fenced nor lost serve the old owner on.
#[test]
fn m32_a_ledger_is_closed_by_force_while_unfenced_bookies_serve_the_old_owner() {
    let off = StateRules { force_close_is_fenced: false, ..StateRules::default() };
    broken("M32", "T", &Forced { rules: off, ..Forced::default() }, &Forced::default());
    let f = run("forced closes", &Forced::default());
    assert!(f.complete && f.violation.is_none(), "{:?}", f.violation);
}

/// It looked while the ledger was open, and serves only after the forced close did without it.
#[test]
fn a_bookie_that_comes_back_from_lost_takes_the_adds_of_an_old_owner() {
    let on = Forced::default();
    broken("back from lost", "T", &Forced { first_add_reads: false, ..on.clone() }, &on);
}

#[test]
fn retries_of_a_client_over_a_failover_with_lost_answers() {
    holds("failover", scope().with(|s| (s.batches, s.expiries, s.unheard, s.rolls) = (2, 1, 1, 1)));
}

#[test]
fn a_roll_with_a_pending_batch_and_an_unknown_outcome() {
    let one = scope().with(|s| (s.brokers, s.batches, s.rolls, s.unknowns, s.expiries) = (1, 2, 1, 1, 1));
    holds("roll", one);
}

#[test]
fn commands_that_arrive_twice() {
    let twice = scope().with(|s| (s.batches, s.duplicates, s.expiries, s.closes) = (1, 1, 1, 1));
    holds("duplicates", twice);
}

#[test]
fn rolls_and_closes_with_index_entries() {
    let closed = scope().with(|s| {
        (s.batches, s.rolls, s.closes, s.expiries) = (2, 1, 1, 1);
        s.indexes = true;
    });
    holds("index entries", closed);
}

/// The change was sent before the roll; it arrives late, twice, or with an outcome that nobody hears.
#[test]
fn a_roll_and_an_ensemble_change() {
    let one = scope().with(|s| {
        (s.brokers, s.batches, s.rolls, s.changes) = (1, 2, 1, 1);
        (s.unknowns, s.duplicates) = (1, 1);
    });
    holds("roll and change", one);
}

#[test]
fn every_command_late_twice_or_of_unknown_outcome() {
    let all = scope().with(|s| {
        (s.expiries, s.unknowns, s.duplicates) = (1, 1, 1);
        s.all_commands = true;
    });
    holds("all commands", all);
}

/// As production does it when a client waits for the new owner.
#[test]
fn a_take_over_that_links_the_next_ledger() {
    let links = scope().with(|s| {
        (s.batches, s.expiries, s.unknowns) = (2, 1, 1);
        (s.all_commands, s.links) = (true, true);
    });
    holds("take-over with a link", links);
}

#[test]
fn an_owner_recovers_a_ledger_that_the_auditor_fenced() {
    let fenced = scope().with(|s| {
        (s.batches, s.rolls, s.fences, s.expiries, s.unheard) = (2, 1, 1, 1, 1);
    });
    holds("fenced by the auditor", fenced);
}

/// Each rewrite is reached, or one that loses a batch would go unnoticed.
#[test]
fn merges_and_erasures_keep_every_batch_from_the_log_start_on() {
    let two = scope().with(|s| (s.brokers, s.batches, s.expiries, s.audits) = (1, 2, 1, true));
    let merging = two.clone().with(|s| (s.rolls, s.merges) = (2, 1));
    let erasing = two.with(|s| (s.rolls, s.truncations, s.erasures) = (1, 1, 1));
    for (name, on) in [("merge", merging), ("erasure", erasing)] {
        let off = on.clone().with(|s| s.lossy_rewrites = true);
        broken(name, "LS", &PartitionModel(off), &PartitionModel(on.clone()));
        holds(name, on);
    }
}
