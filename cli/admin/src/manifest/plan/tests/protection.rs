//! What deletion protection is predicted to refuse and to keep.

use serde_json::{Value, json};

use super::{check, cluster, object, topic};
use crate::manifest::plan::finding::Effect::*;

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
    check(&[orders("90d", on)], &[], &[Retained]);
}

#[test]
fn the_clusters_default_protects_a_topic() {
    let protecting = || cluster(json!({"topicDefaults": {"deletionProtection": true}}));
    let base = [protecting(), orders("90d", None)];
    check(&base, &[protecting(), orders("7d", None)], &[Rejected]);
    check(&base, &[protecting()], &[Retained]);
    check(&base, &[cluster(json!({}))], &[TopicDeleted]);
}

#[test]
fn a_protected_queue_protects_its_messages_and_its_topic() {
    let base = [orders("90d", None), queue("1d", true)];
    check(&base, &[orders("90d", None), queue("1h", true)], &[Rejected]);
    check(&base, &[orders("90d", None), queue("1h", false)], &[RecordsDeleted]);
    check(&base, &[orders("7d", None), queue("1d", true)], &[Rejected]);
    check(&base, &[], &[Retained, Retained]);
}
