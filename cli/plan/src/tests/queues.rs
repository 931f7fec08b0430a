//! How queues and their topics are predicted to fit together.

use serde_json::{Value, json};

use super::{check, object, topic};
use crate::finding::Effect::*;

fn queue(name: &str, mut spec: Value) -> Value {
    if spec["mode"].is_null() {
        spec["mode"] = json!("Queue");
    }
    object("ConsumerGroup", &format!("data/{name}"), spec)
}

fn own_topic(name: &str) -> Value {
    topic(&format!("data/{name}"), json!({"deleteOnAck": true, "retention": {"time": "Unlimited"}}))
}

#[test]
fn each_wrong_combination_is_reported_once() {
    let to = |dead: &str| queue("jobs", json!({"storage": {}, "delivery": {"deadLetterTopic": dead}}));
    let expiring = topic("data/jobs", json!({"deleteOnAck": true, "retention": {"time": "7d"}}));
    let by_key =
        json!({"storage": {}, "delivery": {"deadLetterExchange": "", "deadLetterRoutingKey": "dead"}});
    for (objects, expected) in [
        (vec![to("dead"), queue("dead", json!({"storage": {}}))], &[Created, Created][..]),
        (vec![to("daed")], &[UnknownReference, Created]),
        (vec![to("dead"), own_topic("dead")], &[Advice, Created, Created]),
        (vec![queue("jobs", json!({}))], &[UnknownReference, Created]),
        (vec![queue("jobs", json!({})), expiring], &[Advice, Created, Created]),
        (vec![queue("jobs", json!({})), topic("data/jobs", json!({}))], &[Created, Created]),
        (vec![queue("jobs", by_key)], &[UnknownReference, Created]),
    ] {
        check(&[], &objects, expected);
        check(&objects, &objects, &[]);
    }
}

#[test]
fn a_retention_of_its_own_ends_the_wait_for_a_queue() {
    let with = |spec: Value| [topic("data/jobs", spec), queue("jobs", json!({}))];
    check(&with(json!({})), &with(json!({"retention": {"time": "30d"}})), &[RecordsDeleted, Advice]);
    check(&with(json!({})), &with(json!({"retention": {"time": "Unlimited"}})), &[]);
}

#[test]
fn one_commit_replaces_a_topic_with_storage() {
    let (plain, stored) = (|| queue("jobs", json!({})), || queue("jobs", json!({"storage": {}})));
    check(&[own_topic("jobs"), plain()], &[stored()], &[Retained]);
    check(&[topic("data/jobs", json!({})), plain()], &[stored()], &[Rejected, TopicDeleted]);
    check(&[stored()], &[own_topic("jobs"), plain()], &[Rejected]);
}

#[test]
fn storage_grows_and_is_deleted_with_its_queue() {
    let sized =
        |mode: &str, count: u32| queue("jobs", json!({"mode": mode, "storage": {"partitions": count}}));
    check(&[sized("Queue", 2)], &[sized("Queue", 4)], &[KeysMove]);
    check(&[sized("Queue", 2)], &[sized("Queue", 1)], &[]);
    check(&[sized("FifoQueue", 2)], &[sized("FifoQueue", 4)], &[Rejected]);
    check(&[sized("Queue", 2)], &[], &[Retained]);
    let deleted = || queue("jobs", json!({"storage": {}, "deletionPolicy": "Delete"}));
    let audit = || queue("audit", json!({"topics": ["jobs"]}));
    check(&[deleted()], &[], &[GroupDeleted, TopicDeleted]);
    check(&[deleted(), audit()], &[audit()], &[GroupDeleted]);
}

#[test]
fn the_end_of_a_protected_dead_letter_route_is_kept() {
    let dead = || queue("dead", json!({"deletionPolicy": "Delete", "bindings": [{"exchange": "failed"}]}));
    for (exchange, key) in [("failed", None), ("", Some("dead"))] {
        for (is_protected, expected) in [(true, [Advice, Retained]), (false, [TopicDeleted, GroupDeleted])] {
            let delivery = json!({"deadLetterExchange": exchange, "deadLetterRoutingKey": key});
            let rest = [
                object("Exchange", "data/failed", json!({"type": "Fanout"})),
                queue(
                    "jobs",
                    json!({"storage": {}, "delivery": delivery, "deletionProtection": is_protected}),
                ),
            ];
            check(&[&rest[..], &[dead(), own_topic("dead")]].concat(), &rest, &expected);
        }
    }
}
