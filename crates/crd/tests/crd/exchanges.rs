//! The plans of Exchanges and of `spec.bindings`.

#![expect(clippy::unwrap_used, reason = "helpers of tests, outside of test functions")]

use serde_json::{Value, json};
use tidemill_crd::{
    ConsumerGroup, Exchange,
    binding::BindingSpec,
    group::validate,
    plan::{Claim, Refusal, plan_bindings, plan_exchange, refused},
};
use tidemill_proto::v1;

fn claim(uid: &str, name: &str) -> Claim {
    Claim { uid: uid.to_owned(), owner: format!("Exchange default/{name}") }
}

fn exchange(mut spec: Value) -> Exchange {
    spec["clusterRef"] = json!({"name": "c"});
    Exchange::new("events", serde_json::from_value(spec).unwrap())
}

fn queue(mut spec: Value) -> ConsumerGroup {
    spec["clusterRef"] = json!({"name": "c"});
    spec["mode"] = json!("Queue");
    ConsumerGroup::new("jobs", serde_json::from_value(spec).unwrap())
}

/// A direct exchange that a client has declared.
fn stored(holder: Option<&Claim>) -> v1::Exchange {
    let settings = [("declared.durable".to_owned(), "true".to_owned())].into();
    v1::Exchange {
        config: Some(v1::ExchangeConfig { kind: "direct".into(), settings, ..Default::default() }),
        claim: holder.map(v1::RoutingClaim::from),
        version: 3,
        ..Default::default()
    }
}

#[test]
fn rule_8_one_object_manages_an_exchange() {
    let (own, earlier, other) = (claim("1", "events"), claim("0", "events"), claim("2", "other"));
    for (spec, holder, reason) in [
        (json!({}), Some(&own), "Ready"),
        (json!({"internal": true}), Some(&own), "Changing"),
        (json!({"onRefusal": "Skip"}), Some(&own), "Changing"),
        (json!({"onRefusal": "Fail"}), Some(&own), "Ready"),
        (json!({"type": "Topic"}), Some(&own), "InvalidSpec"),
        (json!({}), Some(&earlier), "Adopting"),
        (json!({"adoption": "Take"}), Some(&other), "Conflict"),
        (json!({}), None, "Exists"),
        (json!({"adoption": "IfMatches"}), None, "Adopting"),
        (json!({"adoption": "IfMatches", "alternate": "rest"}), None, "Exists"),
        (json!({"adoption": "Take", "alternate": "rest"}), None, "Adopting"),
    ] {
        let plan = plan_exchange(&exchange(spec.clone()), &own, Some(&stored(holder)));
        assert_eq!(plan.verdict.reason, reason, "{spec}");
        assert_eq!(plan.apply.is_some(), reason.ends_with("ing"), "{spec}");
        assert_eq!(plan.release.is_some(), holder == Some(&earlier), "{spec}");
    }
    assert_eq!(plan_exchange(&exchange(json!({})), &own, None).apply.unwrap().version, Some(0));
}

#[test]
fn an_update_keeps_what_a_client_has_declared() {
    let own = claim("1", "events");
    let plan = plan_exchange(&exchange(json!({"alternate": "rest"})), &own, Some(&stored(Some(&own))));
    assert_eq!(plan.differences, ["alternate: (none) -> rest"]);
    assert_eq!(plan.apply.unwrap().config.unwrap().settings["declared.durable"], "true");
}

#[test]
fn an_object_removes_only_the_bindings_that_it_has_claimed() {
    let desired = |keys: &[&str]| {
        let bindings: Vec<Value> = keys.iter().map(|key| json!({"exchange": "events", "key": key})).collect();
        queue(json!({"bindings": bindings})).desired_bindings().unwrap()
    };
    let listed = |key: &str, holder: &Claim| v1::ListedBinding {
        binding: desired(&[key]).bindings.first().map(v1::Binding::from),
        claim: Some(holder.into()),
        owner: None,
    };
    let own = claim("1", "jobs");
    let stored = [listed("a", &own), listed("b", &claim("2", "other"))];
    assert_eq!(plan_bindings(&desired(&["a", "a"]), &own, &stored), None);
    assert_eq!(
        plan_bindings(&desired(&["c"]), &own, &stored).unwrap().differences,
        [
            "bindings: add exchange events -> queue jobs, key \"c\"",
            "bindings: remove exchange events -> queue jobs, key \"a\"",
        ]
    );
    assert!(plan_bindings(&desired(&[]), &own, &stored).unwrap().request.bindings.is_empty());
    assert!(plan_bindings(&desired(&["a"]), &claim("3", "jobs"), &stored).is_some(), "a new UID claims them");
}

#[test]
fn a_binding_is_exported_as_it_was_written() {
    let written = json!({"exchange": "events", "headers": {"a": "1", "b": "2"}, "match": "Any"});
    let desired = queue(json!({"bindings": [written]})).desired_bindings().unwrap();
    assert_eq!(json!(BindingSpec::of(desired.bindings.first().unwrap())), written);
}

#[test]
fn invalid_routing_fields_are_named() {
    for (spec, field) in [
        (json!({"bindings": [{"exchange": "a"}, {"exchange": ".."}]}), "bindings[1].exchange"),
        (json!({"bindings": [{"exchange": "a", "key": "é".repeat(128)}]}), "bindings[0].key"),
        (json!({"bindings": [{"exchange": "a", "match": "Any"}]}), "bindings[0].match"),
        (json!({"delivery": {"deadLetterRoutingKey": "k"}}), "delivery.deadLetterRoutingKey"),
        (
            json!({"delivery": {"deadLetterTopic": "t", "deadLetterExchange": "x"}}),
            "delivery.deadLetterExchange",
        ),
        (json!({"delivery": {"maxLengthBytes": "lots"}}), "delivery.maxLengthBytes"),
    ] {
        assert_eq!(validate(&queue(spec), None)[0].field, format!("spec.{field}"));
    }
    let delivery = json!({"deadLetterExchange": "x", "deadLetterRoutingKey": "k", "maxLengthBytes": "1Mi"});
    assert_eq!(validate(&queue(json!({"delivery": delivery})), None), []);
}

#[test]
fn a_missing_exchange_is_waited_for() {
    let reason = |code: &str, subcode: &str| {
        refused(&Refusal { code: code.into(), subcode: subcode.into(), ..Refusal::default() }).reason
    };
    assert_eq!(reason("UNKNOWN_TOPIC", "UNKNOWN_EXCHANGE"), "WaitingForExchange");
    assert_eq!(reason("UNKNOWN_TOPIC", ""), "WaitingForTopic");
    assert_eq!(reason("TOPIC_CLAIMED", "EXCHANGE_CLAIMED"), "Conflict");
}
