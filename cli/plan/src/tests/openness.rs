//! Commits that open a Cluster, or expose one that may be open.

use serde_json::{Value, json};
use tidemill_cli_admin::manifest::normalise::drop_nulls;

use super::{check, cluster, effects, find, object, plan, topic};
use crate::{finding::Effect::*, report};

fn open() -> Value {
    json!({"openListeners": true})
}

/// A Cluster with one listener. Null stands for an absent field.
fn listening(security: &Value, external: &Value) -> Value {
    let mut listener = json!({"name": "grpc", "port": 7450, "external": external});
    drop_nulls(&mut listener);
    cluster(json!({"security": security, "listeners": [listener]}))
}

#[track_caller]
fn check_exposure(base: &[Value], new: &[Value], is_exposed: bool) {
    let findings = plan(base, new);
    let text = report::text(&findings);
    assert_ne!(report::json(&findings)["result"], "refused", "{text}");
    assert_eq!(effects(&findings).contains(&ClusterExposed), is_exposed, "{text}");
    assert!(!is_exposed || report::json(&findings)["result"] == "destructive", "{text}");
}

#[test]
fn only_open_listeners_opens_a_cluster() {
    let [default, secure, open] =
        [Value::Null, json!({}), open()].map(|security| [cluster(json!({"security": security}))]);
    check(&secure, &open, &[ClusterOpened, PodsRestart]);
    check(&default, &open, &[ClusterOpened, PodsRestart]);
    check(&secure, &default, &[]);
    check(&open, &default, &[AccessLost, PodsRestart]);
    check(&open, &secure, &[AccessLost, PodsRestart]);
    check(&default, &secure, &[AccessLost]);
    check(&open, &open, &[]);
    check(&[], &open, &[Advice, Created, PodsAdded]);
    check(&[], &default, &[Created, PodsAdded]);
    assert_eq!(
        report::verdict(&plan(&secure, &open)),
        "The change can give full access to clients without credentials."
    );
}

#[test]
fn removing_security_loses_what_it_had() {
    let with_issuer = cluster(json!({"security": {"oidc": {"issuers": ["https://id.test"]}}}));
    check(&[with_issuer], &[cluster(json!({}))], &[AccessLost, PodsRestart]);
}

#[test]
fn a_load_balancer_passes_only_if_the_cluster_is_closed_afterwards() {
    let (default, secure, balancer) = (Value::Null, json!({}), json!({"type": "LoadBalancer"}));
    for (before, after, is_exposed) in [
        (Some(&open()), &open(), true),
        (Some(&default), &default, true),
        (None, &open(), true),
        (None, &default, false),
        (Some(&secure), &default, false),
        (Some(&open()), &default, false),
        (Some(&default), &secure, false),
    ] {
        let base: Vec<Value> = before.into_iter().map(|before| listening(before, &Value::Null)).collect();
        check_exposure(&base, &[listening(after, &balancer)], is_exposed);
    }
}

#[test]
fn only_a_finding_about_a_cluster_without_security_can_be_withdrawn() {
    for (security, is_guess) in [(Value::Null, true), (open(), false)] {
        let [base, new] =
            [Value::Null, json!({"type": "NodePort"})].map(|external| [listening(&security, &external)]);
        assert_eq!(find(&plan(&base, &new), ClusterExposed).is_guess, is_guess);
    }
}

#[test]
fn a_wider_listener_exposes_an_open_cluster_and_a_narrower_one_does_not() {
    let from = |ranges: &[&str]| json!({"type": "LoadBalancer", "sourceRanges": ranges});
    for (narrow, wide) in [
        (Value::Null, json!({"type": "ClusterIP"})),
        (json!({"type": "ClusterIP"}), json!({"type": "NodePort"})),
        (from(&["10.1.0.0/16"]), from(&["10.0.0.0/8"])),
        (from(&["10.0.0.0/8"]), from(&[])),
        (from(&["10.0.0.0/8"]), from(&["10.0.0.0/8", "::/0"])),
        (json!({"type": "NodePort"}), json!({"type": "NodePort", "perBroker": true})),
    ] {
        let [narrow, wide] = [narrow, wide].map(|external| [listening(&open(), &external)]);
        check_exposure(&narrow, &wide, true);
        check_exposure(&wide, &narrow, false);
        check_exposure(&wide, &wide, false);
    }
    let internal = json!({"type": "LoadBalancer", "annotations": {"example.com/scheme": "internal"}});
    check_exposure(&[listening(&open(), &internal)], &[listening(&open(), &from(&[]))], true);

    let kafka = |gateway: Value| {
        let mut external =
            json!({"type": "ClusterIP", "advertisedHost": "k-{id}.example.com", "gateway": gateway});
        drop_nulls(&mut external);
        let listener = json!({"name": "kafka", "port": 9092, "protocol": "Kafka", "external": external});
        [cluster(json!({"security": open(), "listeners": [listener]}))]
    };
    check_exposure(&kafka(Value::Null), &kafka(json!({"name": "public"})), true);
    check_exposure(&kafka(json!({"name": "public"})), &kafka(Value::Null), false);
}

#[test]
fn services_routes_and_network_policies_can_expose_a_cluster() {
    let other = |version: &str, kind: &str, namespace: &str, spec: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": "edge", "namespace": namespace}, "spec": spec});
    let service = |kind: &str| {
        other("v1", "Service", "data", json!({"type": kind, "selector": {"tidemill.dev/cluster": "main"}}))
    };
    let route = |name: &str| {
        let rules = json!([{"backendRefs": [{"name": name, "namespace": "data"}]}]);
        other("gateway.networking.k8s.io/v1", "GRPCRoute", "gateways", json!({"rules": rules}))
    };
    let ingress = |name: &str| {
        let rules = json!([{"http": {"paths": [{"backend": {"service": {"name": name}}}]}}]);
        other("networking.k8s.io/v1", "Ingress", "data", json!({"rules": rules}))
    };
    let policy = |namespace: &str| other("networking.k8s.io/v1", "NetworkPolicy", namespace, json!({}));
    for (base, new, is_exposed) in [
        (vec![], vec![service("ClusterIP")], false),
        (vec![service("ClusterIP")], vec![service("LoadBalancer")], true),
        (vec![service("ClusterIP")], vec![service("ClusterIP"), ingress("edge")], true),
        (vec![], vec![ingress("main")], true),
        (vec![], vec![route("main-grpc-2")], true),
        (vec![], vec![route("main-website")], false),
        (vec![route("main")], vec![route("main")], false),
        (vec![route("main")], vec![], false),
        (vec![policy("data")], vec![], true),
        (vec![policy("shop")], vec![], false),
    ] {
        for (security, may_be_open) in [(open(), true), (Value::Null, true), (json!({}), false)] {
            let main = vec![listening(&security, &json!({"type": "ClusterIP"}))];
            let [base, new] = [&base, &new].map(|others| [main.clone(), others.clone()].concat());
            check_exposure(&base, &new, is_exposed && may_be_open);
        }
    }
}

#[test]
fn a_cluster_without_security_has_users() {
    let user = object("User", "data/app", json!({"grants": ["read:topic:a"]}));
    check(&[cluster(json!({}))], &[cluster(json!({})), user], &[Created, AccessGained]);
}

#[test]
fn a_topic_needs_no_delegation_while_its_cluster_may_be_open_by_default() {
    let objects = [cluster(json!({"access": {"topicNamespaces": ["shop"]}})), topic("shop/a", json!({}))];
    check(&objects, &objects, &[]);
    assert!(find(&plan(&[], &objects), Rejected).message.contains("delegat"));
}
