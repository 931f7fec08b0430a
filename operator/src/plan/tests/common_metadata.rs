use serde_json::{Value, json};

use super::{super::Action, world::World};
use crate::render::{self, ANNOTATION_COMMON_METADATA};

/// The `metadata` of an object and of all templates in it.
fn all_metadata(value: &Value) -> Vec<&Value> {
    match value {
        Value::Object(map) => {
            map.get("metadata").into_iter().chain(map.values().flat_map(all_metadata)).collect()
        }
        Value::Array(list) => list.iter().flat_map(all_metadata).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn rule_5_every_object_and_template_has_the_common_metadata() {
    let mut w = World::settled(3, 3, 3);
    let external = json!({"type": "ClusterIP", "advertisedHost": "{id}.test", "gateway": {"name": "g"}});
    let common = json!({"labels": {"team": "data"}, "annotations": {"example.org/owner": "a b"}});
    w.change(&json!({
        "commonMetadata": common,
        "backups": {"schedule": "@daily", "claimName": "mine"},
        "tls": {"issuerRef": {"name": "i"}},
        "listeners": [{"name": "kafka", "port": 9092, "protocol": "Kafka", "external": external}],
    }));
    let certificate = render::public_certificate(&w.cluster, &w.names).unwrap();
    assert_eq!(certificate["spec"]["secretTemplate"], common);
    let mut objects = vec![certificate, render::ca_config(&w.cluster, &w.names, &json!({}))];
    let kinds = crate::observe::KINDS.map(|kind| kind.kind);
    for kind in kinds.into_iter().chain(["CronJob", "Job", "TLSRoute"]) {
        assert!(!w.applied(kind).is_empty(), "{kind}");
        objects.extend(w.applied(kind));
    }
    for metadata in objects.iter().flat_map(all_metadata) {
        assert_eq!(metadata["labels"]["team"], "data", "{metadata}");
        assert_eq!(metadata["annotations"]["example.org/owner"], "a b", "{metadata}");
    }
    w.change(&json!({"brokers": {"template": {"labels": {"team": "edge"}}}}));
    assert_eq!(w.child("StatefulSet", "c-broker")["spec"]["template"]["metadata"]["labels"]["team"], "edge");
}

#[test]
fn rule_9_existing_claims_and_claim_templates_follow_the_common_metadata() {
    let mut w = World::settled(1, 1, 1);
    for (labels, patched) in [
        (json!({"a": "1"}), json!({"a": "1"})),
        (json!({"b": "2"}), json!({"a": null, "b": "2"})),
        (json!({}), json!({"b": null})),
    ] {
        for set in w.applied("StatefulSet") {
            w.store(set);
        }
        assert_eq!(w.deeds(), []);
        w.change(&json!({"commonMetadata": {"labels": labels}}));
        assert_eq!(w.deeds().len(), 4, "two claims, and the two sets that have claims");
        for action in w.deeds() {
            match action {
                Action::LabelClaim { claim, patch } => {
                    assert_eq!(json!(patch.labels), patched);
                    let record = patch.annotations[ANNOTATION_COMMON_METADATA].clone();
                    w.observed.claims.get_mut(&claim).unwrap().common_metadata = record;
                }
                Action::OrphanSet { name, .. } => {
                    w.observed.children.remove(&("StatefulSet".to_owned(), name));
                }
                other => panic!("{other:?}"),
            }
        }
    }
}

#[test]
fn invalid_and_reserved_keys_are_refused_and_delay_no_certificate() {
    for (common, field) in [
        (json!({"labels": {"a b": "1"}}), "labels[a b]"),
        (json!({"labels": {"Example.org/a": "1"}}), "labels[Example.org/a]"),
        (json!({"labels": {"a": "1 2"}}), "labels[a]"),
        (json!({"labels": {"app.kubernetes.io/component": "x"}}), "labels[app.kubernetes.io/component]"),
        (json!({"annotations": {"tidemill.dev/uuid": "x"}}), "annotations[tidemill.dev/uuid]"),
    ] {
        let mut w = World::settled(1, 1, 1);
        let before = render::ca_config(&w.cluster, &w.names, &json!({}));
        w.change(&json!({"commonMetadata": common}));
        let (_, message) = w.stalled();
        assert!(message.starts_with(&format!("spec.commonMetadata.{field}: ")), "{message}");
        assert_eq!(render::ca_config(&w.cluster, &w.names, &json!({})), before);
        assert!(!w.deeds().iter().any(|a| matches!(a, Action::LabelClaim { .. } | Action::OrphanSet { .. })));
    }
}
