//! What deletion protection is predicted to refuse and to keep.

use serde_json::{Value, json};

use super::{check, cluster, effects, object, plan, topic};
use crate::finding::Effect::*;

fn orders(time: &str, protection: Option<bool>) -> Value {
    topic("data/orders", json!({"retention": {"time": time}, "deletionProtection": protection}))
}

fn queue(ttl: &str, is_protected: bool) -> Value {
    let spec = json!({"mode": "Queue", "topics": ["orders"], "delivery": {"ttl": ttl}, "deletionPolicy": "Delete", "deletionProtection": is_protected});
    object("ConsumerGroup", "data/jobs", spec)
}

#[test]
fn a_protected_topic_refuses_a_shorter_retention_unless_the_change_lifts_that() {
    let (on, off) = (Some(true), Some(false));
    check(&[orders("90d", on)], &[orders("7d", on)], &[Rejected]);
    check(&[orders("90d", on)], &[orders("100d", on)], &[]);
    check(&[orders("90d", on)], &[orders("7d", off)], &[RecordsDeleted]);
    check(&[orders("90d", off)], &[orders("7d", on)], &[RecordsDeleted]);
    check(&[orders("90d", on)], &[orders("7d", None)], &[Rejected]);
    check(&[orders("90d", on)], &[], &[Retained]);
}

#[test]
fn a_lower_default_retention_reaches_only_unprotected_topics() {
    let after = |is_protected: bool| {
        let orders = || topic("data/orders", json!({"deletionProtection": is_protected}));
        let lowered = cluster(json!({"config": {"broker.retention-ms": "1h"}}));
        effects(&plan(&[cluster(json!({})), orders()], &[lowered, orders()]))
    };
    assert!(!after(true).contains(&Rejected) && after(true).len() < after(false).len());
}

#[test]
fn the_clusters_default_protects_a_topic() {
    let protecting = || cluster(json!({"topicDefaults": {"deletionProtection": true}}));
    let base = [protecting(), orders("90d", None)];
    check(&base, &[protecting(), orders("7d", None)], &[Rejected]);
    check(&base, &[protecting()], &[Retained]);
    check(&base, &[cluster(json!({}))], &[Retained]);
    check(&base, &[cluster(json!({})), orders("7d", None)], &[Rejected]);
}

#[test]
fn a_protected_queue_protects_its_messages_and_its_topic() {
    let base = [orders("90d", None), queue("1d", true)];
    check(&base, &[orders("90d", None), queue("1h", true)], &[Rejected]);
    check(&base, &[orders("90d", None), queue("1h", false)], &[RecordsDeleted]);
    let unstated = reader("jobs", json!({"topics": ["orders"], "delivery": {"ttl": "1h"}}));
    check(&base, &[orders("90d", None), unstated], &[Rejected]);
    check(&base, &[orders("7d", None), queue("1d", true)], &[Rejected]);
    check(&base, &[], &[Retained, Retained]);
}

fn reader(name: &str, mut spec: Value) -> Value {
    (spec["mode"], spec["deletionPolicy"]) = (json!("Queue"), json!("Delete"));
    object("ConsumerGroup", &format!("data/{name}"), spec)
}

#[test]
fn a_protected_topic_that_deletes_on_acknowledgement_keeps_what_no_queue_has_read() {
    let orders = || topic("data/orders", json!({"deleteOnAck": true, "deletionProtection": true}));
    let slow = || reader("slow", json!({"topics": ["orders"]}));
    let brief = || reader("brief", json!({"topics": ["orders"], "delivery": {"ttl": "1s"}}));
    assert!(effects(&plan(&[orders()], &[orders(), brief()])).contains(&Rejected));
    assert!(!effects(&plan(&[orders(), slow()], &[orders(), slow(), brief()])).contains(&Rejected));
    check(&[orders(), slow(), brief()], &[orders(), brief()], &[Advice]);
}

#[test]
fn dead_letters_are_followed_through_the_bindings() {
    let all = |kind: &str, bound: &str, key: Option<&str>, is_protected: bool| {
        let delivery = json!({"deadLetterExchange": "dead", "deadLetterRoutingKey": key});
        [
            object("Exchange", "data/dead", json!({"type": kind})),
            reader("letters", json!({"bindings": [{"exchange": "dead", "key": bound}]})),
            reader("jobs", json!({"delivery": delivery, "deletionProtection": is_protected})),
        ]
    };
    let direct = |key, is_protected| all("Direct", "failed", key, is_protected);
    check(&direct(Some("failed"), false), &direct(Some("failures"), false), &[RecordsDeleted]);
    check(&direct(Some("failed"), true), &direct(Some("failures"), true), &[Rejected]);
    check(&direct(Some("failed"), true), &direct(None, true), &[Rejected]);
    check(&direct(Some("a"), true), &direct(Some("b"), true), &[UnknownReference]);
    check(&direct(None, true), &direct(Some("failed"), true), &[]);
    check(&all("Topic", "a.*", Some("a.b"), true), &all("Topic", "a.*", Some("a.c"), true), &[]);
    let narrowed = plan(&all("Topic", "a.#", None, true), &all("Topic", "a.*", None, true));
    assert!(effects(&narrowed).contains(&Rejected));
}
