//! Kafka's classic group protocol holds its invariants, and the model finds a violation without fencing.
#![allow(clippy::unwrap_used, reason = "a test")]

use tidemill_sim::{
    classic::ClassicModel,
    explore::{Found, explore},
};
use tidemill_types::GroupName;

fn run(one_instance: bool, ignore_generations: bool) -> Found {
    let group = GroupName::new("g").unwrap();
    explore(&ClassicModel { group, joins: 3, faults: 2, one_instance, ignore_generations }, 400_000)
}

#[test]
fn dynamic_and_static_members_hold_every_invariant() {
    for one_instance in [false, true] {
        let found = run(one_instance, false);
        assert!(found.complete && found.violation.is_none(), "{found:#?}");
    }
}

#[test]
fn without_fencing_two_clients_commit_the_same_partition() {
    assert!(run(false, true).violation.unwrap().0.starts_with("O:"));
}
