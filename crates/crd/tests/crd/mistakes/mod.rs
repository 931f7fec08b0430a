//! The validation without a cluster. A Kubernetes test sends the same table to an API server.
#![allow(clippy::unwrap_used, reason = "a test")]

mod table;

use std::path::Path;

use serde_json::{Value, json};
use tidemill_crd::validation::{stored, validate};

fn errors(new: &Value, old: Option<&Value>) -> String {
    validate(new, old).iter().map(|v| format!("{}: {}\n", v.field, v.message)).collect()
}

fn cluster(more: &str) -> Value {
    let spec = format!("{{bookiePools: [{{name: hot, storage: {{size: 5Gi}}}}], {more}}}");
    let spec: Value = serde_saphyr::from_str(&spec).unwrap();
    json!({"apiVersion": "tidemill.dev/v1alpha1", "kind": "Cluster", "metadata": {"name": "c"}, "spec": spec})
}

#[test]
fn each_mistake_is_refused_with_its_reason() {
    let mut wrong = Vec::new();
    for case in table::cases() {
        let found = errors(&serde_saphyr::from_str(&case.manifest).unwrap(), None);
        let is_right = case.error.map_or(found.is_empty(), |error| found.contains(error));
        if !is_right || found.contains("cannot evaluate") {
            wrong.push(format!("{}: expected {:?}, found {found}", case.name, case.error));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn an_existing_mistake_does_not_block_other_changes() {
    for case in table::cases() {
        let old: Value = serde_saphyr::from_str(&case.manifest).unwrap();
        // An API server cannot have stored these.
        if ["is not a known field", "Duplicate value"].iter().any(|text| errors(&old, None).contains(text)) {
            continue;
        }
        let mut new = old.clone();
        match old["kind"].as_str().unwrap() {
            "User" => new["spec"]["commonMetadata"] = json!({"labels": {"a": "b"}}),
            _ => new["spec"]["paused"] = json!(true),
        }
        if let Some(pool) = new.pointer_mut("/spec/bookiePools/0") {
            pool["zones"] = pool.get("zones").cloned().unwrap_or_else(|| json!(["a"]));
        }
        assert_eq!(errors(&new, Some(&old)), "", "{}", case.name);
    }
}

#[test]
fn an_update_cannot_add_a_mistake() {
    for (old, new, error) in [
        ("", "backups: {schedule: '@daily'}", "spec.backups.claimName: "),
        ("config: {broker.a: b}", "config: {broker.c: d}", "spec.config: broker.c: unknown key"),
        ("meta: {replicas: 5}", "", "spec.meta: the quorum can grow but not shrink"),
        ("", "meta: {storage: {size: 9Gi}}", "spec.meta.storage: a volume can grow but not shrink"),
    ] {
        let found = errors(&cluster(new), Some(&cluster(old)));
        assert!(found.starts_with(error), "{new}: {found}");
    }
}

#[test]
fn a_bucket_can_be_removed_only_until_it_is_used() {
    let mut old = cluster("offload: {bucket: abc, credentials: {instanceMetadata: true}}");
    assert_eq!(errors(&cluster(""), Some(&old)), "");
    old["status"] = json!({"offloadUrl": "s3://abc"});
    assert!(errors(&cluster(""), Some(&old)).starts_with("spec.offload: offload cannot be removed"));
    assert_eq!(errors(&old, Some(&old)), "");
}

#[test]
fn the_parsers_find_what_the_rules_cannot() {
    let found = errors(&cluster("config: {meta.tick-ms: 1h 30m}"), None);
    assert!(found.starts_with("spec.config[meta.tick-ms]: must be a duration"), "{found}");
}

#[test]
fn an_object_needs_a_known_kind_and_a_name() {
    assert!(errors(&json!({"kind": "Pod"}), None).starts_with("kind: must be one of Cluster"));
    assert!(
        errors(&json!({"kind": "Topic", "metadata": {"name": "A"}}), None).starts_with("metadata.name: ")
    );
}

#[test]
fn nulls_are_dropped_and_defaults_applied() {
    let spec = stored(&cluster("brokers: null, image: null"))["spec"].take();
    assert_eq!(spec["brokers"], json!({"replicas": 3}));
    assert_eq!(spec["bookiePools"][0]["replicas"], 3);
    assert!(spec.get("image").is_none());
}

/// Returns how many objects it has validated.
fn validate_files(path: &Path) -> usize {
    if path.is_dir() {
        return std::fs::read_dir(path).unwrap().map(|entry| validate_files(&entry.unwrap().path())).sum();
    }
    if path.extension().is_none_or(|extension| extension != "yaml") {
        return 0;
    }
    let mut objects = serde_saphyr::from_multiple::<Value>(&std::fs::read_to_string(path).unwrap()).unwrap();
    objects.retain(|object| object["apiVersion"] == "tidemill.dev/v1alpha1");
    objects.iter().for_each(|object| assert_eq!(errors(object, None), "", "{}", path.display()));
    objects.len()
}

#[test]
fn the_examples_and_the_manifests_of_releases_are_valid() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for folder in
        ["quickstart", "production", "queue", "exchanges", "mirroring", "schemas", "users", "single-sign-on"]
    {
        assert!(validate_files(&top.join("examples").join(folder)) > 0, "{folder}");
    }
    assert!(validate_files(&top.join("e2e/releases")) > 0);
}
