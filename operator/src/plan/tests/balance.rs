//! `spec.balance` becomes flags of the quorum and the bookies.

use serde_json::json;

use super::world::World;
use crate::names::ANNOTATION_INPUTS;

/// The set's flags about balancing, and the digest that decides whether its pods restart.
fn settings(w: &World, set: &str) -> (Vec<String>, String) {
    let mut set = w.child("StatefulSet", set);
    let mut flags: Vec<String> =
        serde_json::from_value(set["spec"]["template"]["spec"]["containers"][0]["args"].take()).unwrap();
    flags.retain(|flag| flag.starts_with("--balance"));
    (flags, set["metadata"]["annotations"][ANNOTATION_INPUTS].to_string())
}

#[test]
fn each_field_restarts_only_its_role_and_overrides_its_key() {
    let mut w = World::settled(3, 3, 1);
    let (meta, bookies) = (settings(&w, "c-meta"), settings(&w, "c-bookie-hot"));
    w.change(&json!({"balance": {"bytesPerSecond": "1Mi"}}));
    assert_eq!(settings(&w, "c-meta"), meta);
    let (flags, inputs) = settings(&w, "c-bookie-hot");
    assert_eq!(flags, ["--balance-bytes-per-second=1048576"]);
    assert_ne!(inputs, bookies.1);

    w.change(&json!({"balance": {"enabled": false}, "config": {"meta.balance": "true"}}));
    assert_eq!(settings(&w, "c-meta").0, ["--balance=false"]);
    assert_eq!(settings(&w, "c-bookie-hot"), bookies);
}

#[test]
fn rule_13_a_rate_of_zero_is_refused() {
    let mut w = World::settled(3, 3, 1);
    w.change(&json!({"balance": {"bytesPerSecond": "0"}}));
    let (reason, message) = w.stalled();
    assert!(reason == "InvalidSpec" && message.starts_with("spec.balance.bytesPerSecond: "), "{message}");
}
