//! Boots that are cut off, losses, older copies of disks, and uuids that are declared lost (R15, R16).
#![allow(clippy::expect_used, clippy::print_stdout, reason = "a test")]

use tidemill_bookie::word::BootRules;
use tidemill_sim::{
    boots::Boots,
    explore::{Found, explore},
};

const LIMIT: usize = 3_000_000;

fn run(name: &str, model: &Boots) -> Found {
    let f = explore(model, LIMIT);
    println!("{name}: {} states, depth {}", f.states, f.depth);
    for (n, step) in f.violation.iter().flat_map(|(_, steps)| steps).enumerate() {
        println!("  {:2}. {step}", n + 1);
    }
    f
}

fn holds(name: &str, model: &Boots) {
    let f = run(name, model);
    assert!(f.violation.is_none(), "{name}: {:#?}", f.violation);
    assert!(f.complete, "{name}: cut at {} states", f.states);
}

fn broken(name: &str, model: &Boots) {
    let f = run(name, model);
    let (what, _) = f.violation.expect("the rule is off, a violation has to be found");
    assert!(what.starts_with('L'), "{name}: {what}");
}

/// A quorum that forgets boots that were cut off: the bookie's own look has to do.
fn forgetful() -> Boots {
    Boots { level: 7, restores: 1, ..Boots::default() }
}

#[test]
fn who_lacks_something_is_in_limbo_and_who_does_not_is_not() {
    holds("boots", &Boots::default());
}

#[test]
fn before_the_feature_level_is_raised_one_older_copy_is_known() {
    holds("level 7", &forgetful());
    broken("level 7, the same copy twice", &Boots { restores: 2, ..forgetful() });
}

#[test]
fn limbo_that_only_the_quorum_knows_is_forgotten_with_a_lost_uuid() {
    let rules = BootRules { limbo_outlives_lost: false, ..BootRules::default() };
    broken("only the quorum knows", &Boots { rules, ..Boots::default() });
}

#[test]
fn a_boot_that_was_cut_off_had_seen_a_loss_that_shows_no_more() {
    let rules = BootRules { cut_off_may_be_loss: false, ..BootRules::default() };
    broken("cut off", &Boots { rules, ..forgetful() });
}

#[test]
fn a_uuid_is_declared_lost_while_its_boot_is_under_way() {
    let rules = BootRules { compares_first: false, ..BootRules::default() };
    broken("told twice", &Boots { rules, ..forgetful() });
}
