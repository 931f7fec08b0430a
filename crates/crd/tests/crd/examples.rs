//! The manifests in `examples/` parse into the types, without a field that the types do not know.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test")]

use std::path::Path;

use serde_json::Value;
use tidemill_crd::{Cluster, ConsumerGroup, Exchange, Mirror, Schema, Topic, User};

/// Every field that the file names is there after a round through the type.
fn contains(whole: &Value, part: &Value, path: &str) {
    match (whole, part) {
        (Value::Object(w), Value::Object(p)) => {
            for (key, value) in p {
                let path = format!("{path}.{key}");
                contains(w.get(key).unwrap_or_else(|| panic!("{path} is lost")), value, &path);
            }
        }
        (Value::Array(w), Value::Array(p)) => {
            assert_eq!(w.len(), p.len(), "{path}");
            w.iter().zip(p).for_each(|(w, p)| contains(w, p, path));
        }
        _ => assert_eq!(whole, part, "{path}"),
    }
}

fn check(path: &Path) -> usize {
    let text = std::fs::read_to_string(path).unwrap();
    let mut seen = 0;
    for document in serde_saphyr::from_multiple::<Value>(&text).unwrap() {
        let shown = path.display().to_string();
        let typed = match document["kind"].as_str().unwrap() {
            "Cluster" => {
                serde_json::to_value(serde_json::from_value::<Cluster>(document.clone()).unwrap()).unwrap()
            }
            "Topic" => {
                serde_json::to_value(serde_json::from_value::<Topic>(document.clone()).unwrap()).unwrap()
            }
            "ConsumerGroup" => {
                serde_json::to_value(serde_json::from_value::<ConsumerGroup>(document.clone()).unwrap())
                    .unwrap()
            }
            "Exchange" => {
                serde_json::to_value(serde_json::from_value::<Exchange>(document.clone()).unwrap()).unwrap()
            }
            "Mirror" => {
                serde_json::to_value(serde_json::from_value::<Mirror>(document.clone()).unwrap()).unwrap()
            }
            "Schema" => {
                serde_json::to_value(serde_json::from_value::<Schema>(document.clone()).unwrap()).unwrap()
            }
            "User" => {
                serde_json::to_value(serde_json::from_value::<User>(document.clone()).unwrap()).unwrap()
            }
            _ => continue,
        };
        contains(&typed, &document, &shown);
        seen += 1;
    }
    seen
}

#[test]
fn examples_are_what_the_types_say() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples");
    for (folder, kinds) in [
        ("quickstart", 3),
        ("production", 1),
        ("queue", 2),
        ("exchanges", 9),
        ("mirroring", 5),
        ("schemas", 4),
        ("users", 4),
        ("single-sign-on/kubernetes", 3),
        ("kustomize/base", 2),
    ] {
        let files = std::fs::read_dir(examples.join(folder)).unwrap();
        let seen: usize = files.map(|f| check(&f.unwrap().path())).sum();
        assert_eq!(seen, kinds, "{folder}");
    }
}

fn documents(path: &Path) -> Vec<Value> {
    serde_saphyr::from_multiple::<Value>(&std::fs::read_to_string(path).unwrap()).unwrap()
}

/// Every key of `values` stands in the chart's own values: Helm takes any other without a word, and does nothing with it.
fn known(values: &Value, chart: &Value, path: &str) {
    for (key, value) in values.as_object().into_iter().flatten() {
        let of_chart = chart.get(key).unwrap_or_else(|| panic!("the chart has no value {path}{key}"));
        if of_chart.as_object().is_some_and(|o| !o.is_empty()) {
            known(value, of_chart, &format!("{path}{key}."));
        }
    }
}

/// What the Applications of Argo CD and the objects of Flux point to is there: charts with the values that are set, folders, each other.
#[test]
fn what_the_gitops_examples_refer_to_is_there() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let chart = |path: &str, values: &Value| {
        let defaults = documents(&top.join(path).join("values.yaml"));
        known(values, defaults.first().unwrap_or(&Value::Null), "");
    };
    let all = documents(&top.join("examples/argocd/application.yaml"));
    assert_eq!(all.len(), 3);
    for application in &all {
        let source = &application["spec"]["source"];
        let path = source["path"].as_str().unwrap();
        assert!(top.join(path).is_dir(), "{path} is not there");
        if path.starts_with("charts/") {
            chart(path, &source["helm"]["valuesObject"]);
        }
    }

    let all = documents(&top.join("examples/flux/tidemill.yaml"));
    let named = |kind: &str, name: &Value| {
        let found = all.iter().any(|o| o["kind"] == kind && o["metadata"]["name"] == *name);
        assert!(found, "there is no {kind} {name}");
    };
    for object in &all {
        let spec = &object["spec"];
        match object["kind"].as_str().unwrap() {
            "HelmRelease" => {
                let of = &spec["chart"]["spec"];
                chart(of["chart"].as_str().unwrap(), &spec["values"]);
                named("GitRepository", &of["sourceRef"]["name"]);
                for needed in spec["dependsOn"].as_array().into_iter().flatten() {
                    named("HelmRelease", &needed["name"]);
                }
            }
            "Kustomization" => {
                let path = spec["path"].as_str().unwrap();
                assert!(top.join(path).join("kustomization.yaml").is_file(), "{path} is not there");
                named("GitRepository", &spec["sourceRef"]["name"]);
                // Nobody else makes it.
                named("Namespace", &spec["targetNamespace"]);
            }
            "GitRepository" | "Namespace" => {}
            other => panic!("a {other} that nothing checks"),
        }
    }
}
