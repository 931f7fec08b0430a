//! Every field has a declared effect, and a plan reports it.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidemill_crd::{cluster::config_keys, structure::schema_of};

use super::{cluster, effects, object, plan};
use crate::{
    declared::{self, Declared},
    finding::{
        Effect::{self, *},
        Findings, Level, ObjectId, Origin,
    },
    ranges, report,
};

const KINDS: [&str; 7] = ["Cluster", "ConsumerGroup", "Exchange", "Mirror", "Schema", "Topic", "User"];

/// Collects the fields that have a declaration, and those without one that have no fields of their own.
fn walk(kind: &str, path: &str, schema: &Value, fields: &mut BTreeSet<String>) {
    let (inner, separator) =
        if schema["type"] == "array" { (&schema["items"], "[].") } else { (schema, ".") };
    match inner["properties"].as_object().filter(|_| declared::of(kind, path).is_none()) {
        Some(properties) => {
            for (name, property) in properties {
                walk(kind, &format!("{path}{separator}{name}"), property, fields);
            }
        }
        None if kind == "Cluster" && path == "spec.config" => {
            fields.extend(config_keys().iter().map(|key| format!("{path}.{key}")));
        }
        None => {
            fields.insert(path.to_owned());
        }
    }
}

#[test]
fn every_field_of_every_kind_has_one_declared_effect() {
    for kind in KINDS {
        let mut fields = BTreeSet::new();
        walk(kind, "spec", &schema_of(kind).unwrap().unwrap()["properties"]["spec"], &mut fields);
        let missing: Vec<&String> = fields.iter().filter(|path| declared::of(kind, path).is_none()).collect();
        assert!(
            missing.is_empty(),
            "declare in plan/declared what a change of these fields of {kind} does: {missing:?}"
        );
        for (parents, names, _) in declared::rows(kind) {
            for parent in parents.split_whitespace() {
                for path in names.split_whitespace().map(|name| format!("{parent}.{name}")) {
                    assert!(fields.remove(&path), "{kind} has no field {path}, or it is declared twice");
                }
            }
        }
    }
}

#[test]
fn a_field_without_a_declaration_does_not_pass() {
    let id = ObjectId { kind: "Topic".to_owned(), namespace: "data".to_owned(), name: "a".to_owned() };
    let mut findings = Findings::new(1, 0);
    let new = json!({"retention": {"count": 5}});
    declared::report(&Origin { id, at: String::new() }, &json!({}), &new, &mut findings);
    assert_eq!(effects(&findings), [UnknownDeletion]);
    assert_eq!(findings.all[0].details, ["spec.retention.count: (none) -> 5"]);
}

/// The spec with `value` at `path`. A list stands for its first item, and null for a field that `spec` lacks.
fn with(spec: &Value, path: &str, value: &Value) -> Value {
    let mut spec = spec.clone();
    if value.is_null() {
        return spec;
    }
    let mut place = &mut spec;
    for name in path.split('.') {
        place = match name.strip_suffix("[]") {
            Some(list) => &mut place[list][0],
            None => &mut place[name],
        };
    }
    *place = value.clone();
    spec
}

/// Each row has a path, two values and the declared effect of going from the first to the second. The way back destroys nothing if
/// the row ends with true.
#[track_caller]
fn check_fields(kind: &str, spec: &Value, rows: &[(&str, Value, Value, Effect, bool)]) {
    for (path, old, new, effect, is_reversible) in rows {
        let stated = declared::of(kind, &format!("spec.{path}"));
        assert!(
            matches!(stated, Some(Declared::Rule(e) | Declared::When(_, e, _)) if e == *effect),
            "{path}: {stated:?}"
        );
        let [old, new] = [old, new].map(|value| {
            let spec = with(spec, path, value);
            [if kind == "Cluster" { cluster(spec) } else { object(kind, "data/a", spec) }]
        });
        let findings = plan(&old, &new);
        assert_eq!(effects(&findings).first(), Some(effect), "{path}: {}", report::text(&findings));
        if *is_reversible {
            let back = plan(&new, &old);
            assert!(
                back.worst() > Level::Destructive && !effects(&back).contains(effect),
                "{path}: {}",
                report::text(&back)
            );
        }
    }
}

#[test]
fn fields_of_a_cluster_that_delete() {
    let spec = json!({
        "backups": {"schedule": "0 * * * *", "claimName": "copies"},
        "offload": {"bucket": "one", "credentials": {"secretRef": {"name": "s3"}}},
    });
    let rows = [
        ("backups.keep", json!(96), json!(1), StorageRemoved, true),
        ("backups.keep", json!(96), Value::Null, StorageRemoved, true),
        ("topicDefaults.retentionTime", json!("30d"), json!("1s"), RecordsDeleted, true),
        ("topicDefaults.retentionTime", json!("30d"), Value::Null, RecordsDeleted, true),
        ("topicDefaults.retentionBytes", Value::Null, json!("1Gi"), RecordsDeleted, true),
        (
            "offload.endpoint",
            json!("https://a.example.com"),
            json!("https://b.example.com"),
            UnknownDeletion,
            false,
        ),
        ("storagePolicy.whenDeleted", json!("Retain"), json!("Delete"), Advice, true),
    ];
    check_fields("Cluster", &spec, &rows);
    let keep = |time: &str| [cluster(json!({"config": {"broker.offsets-retention-ms": time}}))];
    assert_eq!(effects(&plan(&keep("7d"), &keep("1h"))), [OffsetsReset, PodsRestart]);
    assert_eq!(effects(&plan(&keep("1h"), &keep("7d"))), [PodsRestart]);
}

#[test]
fn fields_of_a_cluster_that_shut_clients_out() {
    let spec = json!({
        "listeners": [{"name": "outside", "port": 7443, "external": {"type": "LoadBalancer"}}],
        "security": {
            "oidc": {"issuers": ["https://id.example.com"]},
            "delegations": [{"namespace": "shop", "grants": ["read:topic:a"]}],
        },
    });
    let sources = "listeners[].external.sourceRanges";
    let rows = [
        ("listeners[].external.type", json!("LoadBalancer"), json!("ClusterIP"), AccessLost, true),
        ("listeners[].external.perBroker", json!(true), json!(false), AccessLost, true),
        (sources, json!(["10.0.0.0/8"]), json!(["10.1.0.0/16"]), AccessLost, true),
        (sources, Value::Null, json!(["10.0.0.0/8"]), AccessLost, true),
        ("tls.hosts", json!(["a.example.com", "b.example.com"]), json!(["a.example.com"]), AccessLost, true),
        ("security.delegations[].usernames", json!(["billing.app"]), Value::Null, AccessLost, true),
        ("security.delegations[].limits.storedBytes", json!("1Ti"), json!("900Gi"), ClientsStop, true),
        ("security.clientCa.name", json!("old"), json!("new"), AccessLost, false),
    ];
    check_fields("Cluster", &spec, &rows);
    let own = json!([{"issuer": "https://id.example.com", "audience": "shop"}]);
    let findings = plan(&[cluster(spec.clone())], &[cluster(with(&spec, "security.oidc.audiences", &own))]);
    assert_eq!(effects(&findings).first(), Some(&AccessLost), "{}", report::text(&findings));
    let own = json!([{"issuer": "https://id.example.com", "claim": "/roles"}]);
    for field in ["security.oidc.groupClaims", "security.oidc.subjectClaims"] {
        let findings = plan(&[cluster(spec.clone())], &[cluster(with(&spec, field, &own))]);
        assert_eq!(effects(&findings).first(), Some(&AccessLost), "{}", report::text(&findings));
    }
}

#[test]
fn fields_of_the_other_kinds() {
    let rows = [
        ("offsetsRetention", json!("30d"), json!("1h"), OffsetsReset, true),
        ("assignment.static", json!({"a": ["t/0", "t/1"]}), json!({"a": ["t/0"]}), ClientsStop, true),
    ];
    check_fields("ConsumerGroup", &json!({"topics": ["t"]}), &rows);
    let rows = [
        ("alternate", json!("rest"), Value::Null, BindingsRemoved, true),
        ("internal", Value::Null, json!(true), ClientsStop, true),
        ("onRefusal", Value::Null, json!("Skip"), Advice, true),
    ];
    check_fields("Exchange", &json!({}), &rows);
    let rows = [
        ("topics.include", json!(["shop*"]), json!(["shop-eu*"]), MirrorStopped, true),
        ("topics.exclude", Value::Null, json!(["logs"]), MirrorStopped, true),
    ];
    check_fields("Mirror", &json!({"source": "old"}), &rows);
    let rows = [
        ("password.secretName", json!("old"), json!("new"), AccessLost, false),
        ("quotas.connections", Value::Null, json!(5), ClientsStop, true),
    ];
    check_fields("User", &json!({}), &rows);
}

#[test]
fn address_ranges_are_compared_by_their_addresses() {
    let lost = |old: &str, new: &str| {
        let [old, new]: [Vec<String>; 2] =
            [old, new].map(|list| list.split_whitespace().map(str::to_owned).collect());
        ranges::lost(&old, &new).join(" ")
    };
    assert_eq!(lost("10.0.0.0/8", "10.128.0.0/9 10.0.0.0/9"), "");
    assert_eq!(lost("10.0.0.0/8", "10.128.0.0/9 10.0.0.0/10"), "10.0.0.0/8");
    assert_eq!(lost("10.0.0.1/32 2001:db8::/32", "0.0.0.0/0"), "2001:db8::/32");
    assert_eq!(lost("2001:db8::/32", "::/0"), "");
    assert_eq!(lost("", "0.0.0.0/0"), "");
    assert_eq!(lost("10.0.0.0/99", "10.0.0.0/8"), "10.0.0.0/99");
}
