//! What the simulation itself has to keep: the same seed is the same run, and a loss is found.
#![allow(clippy::unwrap_used, reason = "a test")]

use std::{fs, process::Command};

fn run(args: &[&str]) -> (bool, String) {
    let out = Command::new(env!("CARGO_BIN_EXE_sim-cluster")).args(args).output().unwrap();
    (out.status.success(), String::from_utf8(out.stdout).unwrap())
}

/// L2b. The seed has random faults, packing, offloading, and catch-up reads through both protocols.
#[test]
fn a_seed_gives_the_same_bytes_twice() {
    let dir = tempfile::tempdir().unwrap();
    let traces: Vec<Vec<u8>> = ["a", "b"]
        .iter()
        .map(|name| {
            let path = dir.path().join(name);
            let (ok, said) = run(&["--packing", "--seed", "4", "--trace", path.to_str().unwrap()]);
            assert!(ok, "{said}");
            fs::read(path).unwrap()
        })
        .collect();
    assert!(traces[0].len() > 20_000, "a trace of {} bytes", traces[0].len());
    let text = String::from_utf8_lossy(&traces[0]);
    assert!(text.contains("fault: ") && text.contains("is Acked"), "nothing happened");
    assert!(traces[0] == traces[1], "the traces differ");
}

#[test]
fn two_seeds_are_two_runs() {
    let (a, b) = (run(&["--seed", "1", "--calm"]), run(&["--seed", "2", "--calm"]));
    assert!(a.0 && b.0, "{} {}", a.1, b.1);
    let digest = |s: &str| s.split("trace ").nth(1).unwrap().split(' ').next().unwrap().to_owned();
    assert_ne!(digest(&a.1), digest(&b.1));
}

/// All bookies lose their disks: no promise covers that, and no run may be called clean.
#[test]
fn a_lost_cluster_is_not_called_clean() {
    let (ok, said) = run(&["--seed", "1", "--sabotage"]);
    assert!(!ok, "{said}");
    assert!(said.contains("FAILED") && said.contains("cargo xtask sim --seed 1"), "{said}");
}

/// Runs the mirror scenario without random faults and without one rule, and expects this complaint.
fn fails_without(rule: &str, complaint: &str) {
    let (ok, said) = run(&["--mirror", "--seed", "1", "--calm", "--without", rule]);
    assert!(!ok && said.contains("FAILED") && said.contains(complaint), "{said}");
}

#[test]
fn a_new_owner_that_trusts_its_cache_takes_a_promoted_topic_for_a_mirror() {
    fails_without("takeover-reads-state", "after the failover: no record to app-payments/0 was acknowledged");
}

#[test]
fn mirrored_batches_in_the_producer_state_swallow_a_new_producers_records() {
    fails_without("producers-skip-copies", "after the failover: lost: app-orders/");
}

#[test]
fn a_mirror_that_skips_deleted_records_silently_is_caught() {
    fails_without("losses-are-counted", "has skipped 2 offsets, and counted 0");
}

#[test]
fn a_promotion_that_leaves_a_blocked_topic_behind_is_caught() {
    fails_without("topics-move-together", "a promotion has split its topics");
}

/// The scenario fails above a median of 1.2 round trips for a `Publish`, or 2.2 for a delivery.
#[test]
fn a_publish_takes_one_round_trip_and_a_delivery_two() {
    let (ok, said) = run(&["--round-trips", "--seed", "1"]);
    assert!(ok, "{said}");
}

#[test]
fn an_idle_cluster_does_not_read_and_a_revocation_survives_a_broken_watch() {
    let (ok, said) = run(&["--idle", "--seed", "1"]);
    assert!(ok, "{said}");
}
