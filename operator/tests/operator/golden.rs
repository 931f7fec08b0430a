//! The children of the example Cluster, byte by byte. After a wished change: `TIDEMILL_GOLDEN=write cargo test -p
//! tidemill-operator --test operator golden`, then look at the difference.

#![allow(clippy::unwrap_used, reason = "a test")]

use std::path::Path;

use serde_json::Value;
use tidemill_crd::Cluster;
use tidemill_operator::{
    names::Names,
    render::{self, Wishes},
    stage::Protection,
};

fn children() -> Vec<Value> {
    children_with(&[])
}

/// With these keys in `spec.config`.
fn children_with(config: &[(&str, &str)]) -> Vec<Value> {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let text = std::fs::read_to_string(top.join("examples/quickstart/cluster.yaml")).unwrap();
    let mut cluster: Cluster = serde_saphyr::from_str(&text).unwrap();
    cluster.metadata.uid = Some("00000000-0000-0000-0000-000000000001".to_owned());
    cluster.spec.config.extend(config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
    let wishes = Wishes {
        image: "tidemill:0.1.0".to_owned(),
        metas: cluster.spec.meta.replicas,
        pools: cluster.spec.bookie_pools.iter().map(|p| (p.clone(), p.replicas)).collect(),
        bookies_evictable: true,
        // As before there was TLS: any difference would restart the pods of existing Clusters.
        protection: Protection::default(),
        default_architectures: Vec::new(),
        has_same_zone: false,
        operator_namespace: "tidemill-system".to_owned(),
    };
    render::children(&cluster, &Names::new("default", "demo", "cluster.local"), &wishes).unwrap()
}

#[test]
fn children_of_the_example() {
    let text: String =
        children().iter().map(|c| format!("---\n{}", serde_saphyr::to_string(c).unwrap())).collect();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/quickstart.yaml");
    if std::env::var("TIDEMILL_GOLDEN").as_deref() == Ok("write") {
        std::fs::write(&path, &text).unwrap();
    }
    assert!(std::fs::read_to_string(&path).unwrap() == text, "{} differs", path.display());
}

#[test]
fn equal_input_gives_equal_bytes() {
    let bytes = |c: Vec<Value>| c.iter().map(Value::to_string).collect::<Vec<_>>();
    assert_eq!(bytes(children()), bytes(children()));
}

fn sets() -> Vec<Value> {
    children().into_iter().filter(|c| c["kind"] == "StatefulSet").collect()
}

#[test]
fn rule_19_pods_fit_the_restricted_profile() {
    for set in sets() {
        let name = set["metadata"]["name"].clone();
        let pod = &set["spec"]["template"]["spec"];
        assert_eq!(pod["securityContext"]["runAsNonRoot"], true, "{name}");
        assert_eq!(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
        assert_eq!(pod["automountServiceAccountToken"], false);
        let container = &pod["containers"][0];
        let security = &container["securityContext"];
        assert_eq!(security["allowPrivilegeEscalation"], false);
        assert_eq!(security["readOnlyRootFilesystem"], true);
        assert_eq!(security["capabilities"]["drop"][0], "ALL");
        assert_eq!(container["livenessProbe"]["httpGet"]["path"], "/livez");
        assert!(container["readinessProbe"]["httpGet"]["path"].as_str().unwrap().starts_with("/readyz"));
        assert!(container["lifecycle"]["preStop"].is_object());
        assert!(container["resources"]["requests"]["memory"].is_string());
    }
}

#[test]
fn rule_20_peers_find_each_other_before_anyone_is_ready() {
    for set in sets() {
        assert_eq!(set["spec"]["podManagementPolicy"], "Parallel");
        assert_eq!(set["spec"]["updateStrategy"]["type"], "OnDelete");
        let service = set["spec"]["serviceName"].clone();
        let headless = children()
            .into_iter()
            .find(|c| c["kind"] == "Service" && c["metadata"]["name"] == service)
            .unwrap();
        assert_eq!(headless["spec"]["publishNotReadyAddresses"], true);
        assert_eq!(headless["spec"]["clusterIP"], "None");
    }
}

#[test]
fn rule_10_no_volume_goes_with_a_number() {
    for set in sets().iter().filter(|s| s["spec"].get("volumeClaimTemplates").is_some()) {
        let policy = &set["spec"]["persistentVolumeClaimRetentionPolicy"];
        assert_eq!(
            (policy["whenScaled"].clone(), policy["whenDeleted"].clone()),
            ("Retain".into(), "Retain".into())
        );
    }
}

/// Deleting a namespace takes at least half of the longest time that a pod may take to stop.
#[test]
fn rule_1_a_pod_has_the_time_that_its_stop_takes_and_no_more() {
    let graces = |config: &[(&str, &str)]| -> Vec<Value> {
        let sets = children_with(config).into_iter().filter(|c| c["kind"] == "StatefulSet");
        sets.map(|set| set["spec"]["template"]["spec"]["terminationGracePeriodSeconds"].clone()).collect()
    };
    assert_eq!(graces(&[]), [10, 30, 30]);
    assert_eq!(
        graces(&[("broker.drain-deadline-ms", "90500")]),
        [10, 30, 101],
        "a longer drain is waited for"
    );
}

/// A broker that stops after the quorum waits for it, and a bookie for its brokers.
#[test]
fn rule_1_when_all_pods_go_at_once_each_outlives_those_that_need_it() {
    let pause = |role: &str| {
        let set = sets().into_iter().find(|s| s["metadata"]["labels"]["app.kubernetes.io/component"] == role);
        let container = &set.unwrap()["spec"]["template"]["spec"]["containers"][0];
        container["lifecycle"]["preStop"]["sleep"]["seconds"].as_u64().unwrap()
    };
    assert!(0 < pause("broker") && pause("broker") < pause("bookie") && pause("bookie") < pause("meta"));
}
