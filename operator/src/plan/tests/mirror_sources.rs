use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use serde_json::{Value, json};
use tidemill_crd::apply_conditions;

use super::world::World;

/// A Cluster with the source `old`, which has these further fields.
fn with(mut fields: Value) -> World {
    let mut w = World::settled(1, 3, 1);
    fields["name"] = json!("old");
    if fields["bootstrapServers"].is_null() {
        fields["bootstrapServers"] = json!(["kafka.example.com:9093"]);
    }
    w.change(&json!({"mirrorSources": [fields]}));
    w
}

fn secure(secret: &str) -> World {
    with(json!({
        "tls": {"caSecretRef": {"name": "old-ca"}},
        "sasl": {"mechanism": "SCRAM-SHA-512", "secretRef": {"name": secret}},
    }))
}

#[test]
fn only_brokers_get_a_source_and_its_optional_secrets() {
    let (plain, w) = (World::settled(1, 3, 1), secure("old-user"));
    let flag = w.broker_flags("--mirror-sources=").remove(0);
    let sources: Value = serde_json::from_str(flag.split_once('=').unwrap().1).unwrap();
    let expected = json!([{
        "name": "old",
        "bootstrap-servers": ["kafka.example.com:9093"],
        "tls": {"ca-file": "/etc/tidemill/mirror-old-ca/ca.crt"},
        "sasl": {
            "mechanism": "SCRAM-SHA-512",
            "username-file": "/etc/tidemill/mirror-old-sasl/username",
            "password-file": "/etc/tidemill/mirror-old-sasl/password",
        },
    }]);
    assert_eq!(sources, expected);
    let items = json!([{"key": "username", "path": "username"}, {"key": "password", "path": "password"}]);
    assert_eq!(
        w.child("StatefulSet", "c-broker")["spec"]["template"]["spec"]["volumes"][1],
        json!({"name": "mirror-old-sasl", "secret": {"secretName": "old-user", "items": items, "optional": true}})
    );
    assert_eq!(w.broker_container()["volumeMounts"][1]["mountPath"], "/etc/tidemill/mirror-old-sasl");
    for name in ["c-meta", "c-bookie-hot"] {
        assert_eq!(w.child("StatefulSet", name), plain.child("StatefulSet", name));
    }
    assert!(plain.broker_flags("--mirror").is_empty());
}

#[test]
fn a_changed_source_restarts_the_brokers_and_changed_egress_does_not() {
    let inputs = |w: &World| {
        w.child("StatefulSet", "c-broker")["metadata"]["annotations"]["tidemill.dev/template-inputs"].clone()
    };
    assert_ne!(inputs(&with(json!({}))), inputs(&World::settled(1, 3, 1)));
    assert_ne!(inputs(&with(json!({}))), inputs(&with(json!({"tls": {}}))));
    assert_ne!(inputs(&secure("a")), inputs(&secure("b")));
    assert_eq!(inputs(&with(json!({}))), inputs(&with(json!({"egress": {}}))));
}

#[test]
fn restricted_egress_reaches_both_the_source_and_the_bucket() {
    let policy = |w: &World| w.child("NetworkPolicy", "c-broker")["spec"].clone();
    let tcp = |port: i32| json!({"port": port, "protocol": "TCP"});
    let bucket = |egress: Value| json!({"offload": {"bucket": "logs", "credentials": {"secretRef": {"name": "keys"}}, "egress": egress}});
    let mut w = with(json!({}));
    assert_eq!(policy(&w)["policyTypes"], json!(["Ingress"]));
    w.change(&bucket(json!({})));
    assert_eq!(policy(&w)["egress"][3], json!({"ports": [tcp(9093)]}));

    let mut w = with(json!({"egress": {"cidrs": ["10.0.0.0/8"], "ports": [9094]}}));
    let source = json!({"to": [{"ipBlock": {"cidr": "10.0.0.0/8"}}], "ports": [tcp(9093), tcp(9094)]});
    assert_eq!(policy(&w)["egress"][2], source);
    w.change(&bucket(Value::Null));
    assert_eq!(policy(&w)["egress"][2], json!({"ports": [tcp(443)]}));
    assert_eq!(policy(&w)["egress"][3], source);
}

#[test]
fn a_source_that_would_stop_the_brokers_is_rejected() {
    for (fields, field) in [
        (json!({"bootstrapServers": ["kafka:99999"]}), "bootstrapServers"),
        (json!({"bootstrapServers": ["::1:9092"]}), "bootstrapServers"),
        (json!({"sasl": {"mechanism": "PLAIN", "secretRef": {"name": "u"}}}), "sasl"),
        (json!({"tls": {"ca": {"name": "a"}, "caSecretRef": {"name": "b"}}}), "tls"),
    ] {
        let message = with(fields).stalled().1;
        assert!(message.starts_with(&format!("spec.mirrorSources[old].{field}:")), "{message}");
    }
}

#[test]
fn an_image_without_mirrors_gets_no_source_until_it_is_upgraded() {
    let running = |level: u32| {
        let mut w = with(json!({}));
        let set = w.child("StatefulSet", "c-meta");
        w.observed.children.insert(("StatefulSet".to_owned(), "c-meta".to_owned()), set);
        w.observed.metas.get_mut("c-meta-0").unwrap().as_mut().unwrap().feature_level = level;
        w
    };
    assert_eq!(running(15).broker_flags("--mirror-sources=").len(), 1);

    let mut w = running(14);
    let (reason, message) = w.stalled();
    assert_eq!((reason.as_str(), w.plan().actions.len()), ("Unsupported", 0));
    assert!(message.starts_with("spec.mirrorSources: image tidemill:"), "{message}");
    // The refusal outlasts a restart of the quorum.
    let conditions = w.plan().verdict.conditions();
    let status = w.cluster.status.as_mut().unwrap();
    apply_conditions(&mut status.conditions, &conditions, 1, &Time(Timestamp::UNIX_EPOCH));
    w.observed.metas.insert("c-meta-0".to_owned(), Err("not responding".to_owned()));
    assert_eq!(w.stalled().1, message);

    // Pods of the old image say nothing about the new one, before or after their set has it.
    let mut w = running(14);
    w.change(&json!({"version": "9.0.0"}));
    let set = w.child("StatefulSet", "c-meta");
    w.observed.children.insert(("StatefulSet".to_owned(), "c-meta".to_owned()), set);
    w.observed.sets.get_mut("c-meta").unwrap().update_revision = Some("r2".to_owned());
    assert_eq!(w.broker_flags("--mirror-sources=").len(), 1);
}
