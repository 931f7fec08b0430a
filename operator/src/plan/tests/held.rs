//! An update that waits is not started by Kubernetes.

use proptest::prelude::*;
use serde_json::{Value, json};
use tidemill_crd::Quantity;

use super::{super::Action, world::World};
use crate::names::{ANNOTATION_FORM, Role};

const SETS: [&str; 3] = ["c-meta", "c-bookie-hot", "c-broker"];
const IN_WINDOW: u32 = 130;

/// Applies the sets, as the API server and their controller would.
fn apply(w: &mut World) {
    for set in w.applied("StatefulSet") {
        let view = w.observed.sets.get_mut(set["metadata"]["name"].as_str().unwrap()).unwrap();
        view.update_revision =
            Some(set["metadata"]["annotations"][ANNOTATION_FORM].as_str().unwrap().to_owned());
        w.store(set);
    }
}

/// Gives the pods of a set its current template.
fn restart(w: &mut World, set: &str) {
    let revision = w.observed.sets[set].update_revision.clone();
    for pod in w.observed.pods.values_mut().filter(|pod| pod.name.starts_with(set)) {
        pod.revision.clone_from(&revision);
    }
}

/// A Cluster that runs version 1, and whose spec asks for version 2.
fn pending(updates: &Value, replicas: i32) -> World {
    let mut w = World::settled(replicas, replicas, replicas);
    w.change(&json!({"version": "1", "updates": updates}));
    apply(&mut w);
    for set in SETS {
        restart(&mut w, set);
    }
    apply(&mut w);
    w.change(&json!({"version": "2"}));
    w
}

fn approval() -> Value {
    json!({"strategy": "Approve"})
}

fn window() -> Value {
    json!({"windows": [{"start": "02:00", "duration": "1h"}]})
}

fn versions(w: &World) -> [String; 3] {
    SETS.map(|set| {
        let image = w.child("StatefulSet", set)["spec"]["template"]["spec"]["containers"][0]["image"].take();
        image.as_str().unwrap().replace("tidemill:", "")
    })
}

fn approve(w: &mut World) {
    w.cluster.spec.updates.approved_plan = Some(w.plan().status.unwrap().plan.unwrap().hash);
}

#[test]
fn rule_11_templates_wait_for_approval_while_brokers_are_added() {
    let mut w = pending(&approval(), 3);
    w.cluster.spec.brokers.replicas = 5;
    assert_eq!(versions(&w), ["1", "1", "1"]);
    assert_eq!(w.child("StatefulSet", "c-broker")["spec"]["replicas"], 5);
    assert!(w.condition("Updated").starts_with("WaitingForConsent: 9 pods run an older revision"));
    approve(&mut w);
    assert_eq!(versions(&w), ["2", "2", "2"]);
    assert!(w.replaced().is_empty(), "the pods would come back unchanged");
    apply(&mut w);
    assert_eq!(w.replaced(), ["c-meta-2"]);
}

#[test]
fn rule_11_an_approval_does_not_cover_a_later_change() {
    for change in [
        json!({"listeners": [{"name": "kafka", "port": 9092, "protocol": "Kafka"}]}),
        json!({"offload": {"bucket": "logs", "credentials": {"secretRef": {"name": "keys"}}}}),
        json!({"mirrorSources": [{"name": "old", "bootstrapServers": ["kafka:9092"]}]}),
        json!({"imagePullPolicy": "Always"}),
        json!({"imagePullSecrets": [{"name": "registry"}]}),
    ] {
        let mut w = pending(&approval(), 3);
        approve(&mut w);
        w.change(&change);
        assert_eq!(versions(&w), ["1", "1", "1"], "{change}");
        approve(&mut w);
        assert_eq!(versions(&w), ["2", "2", "2"], "{change}");
    }
}

#[test]
fn rule_11_a_window_that_closes_leaves_the_later_roles_unchanged() {
    let mut w = pending(&window(), 3);
    assert_eq!(versions(&w), ["1", "1", "1"]);
    w.minute = IN_WINDOW;
    assert_eq!(versions(&w), ["2", "1", "1"]);
    assert!(w.replaced().is_empty());
    apply(&mut w);
    assert_eq!(w.replaced(), ["c-meta-2"]);
    restart(&mut w, "c-meta");
    assert_eq!(versions(&w), ["2", "2", "1"]);
    w.minute = 0;
    assert_eq!(versions(&w), ["2", "1", "1"]);
    w.minute = IN_WINDOW;
    for set in ["c-bookie-hot", "c-broker"] {
        apply(&mut w);
        restart(&mut w, set);
    }
    assert!(w.condition("Updated").starts_with("PodsUpdated"));
}

#[test]
fn rule_11_a_failed_update_is_reverted_or_fixed_without_waiting() {
    let mut w = pending(&approval(), 3);
    approve(&mut w);
    apply(&mut w);
    let revision = w.observed.sets["c-meta"].update_revision.clone();
    let pod = w.pod("c-meta-2");
    pod.revision = revision;
    pod.ready = false;
    pod.was_ready = false;
    pod.trouble = Some("ImagePullBackOff".to_owned());
    w.change(&json!({"version": "3"}));
    assert_eq!(versions(&w), ["3", "2", "2"]);
    w.change(&json!({"version": "1"}));
    assert_eq!(versions(&w), ["1", "1", "1"]);
    apply(&mut w);
    assert_eq!(w.replaced(), ["c-meta-2"]);
}

#[test]
fn a_new_cluster_that_cannot_start_is_fixed_outside_its_windows() {
    let mut w = World::empty(1, 1, 1);
    for pod in w.observed.pods.values_mut() {
        pod.ready = false;
        pod.was_ready = false;
    }
    w.change(&json!({"version": "typo", "updates": window()}));
    apply(&mut w);
    w.change(&json!({"version": "1"}));
    assert_eq!(versions(&w), ["1", "1", "1"]);
}

#[test]
fn volumes_grow_while_their_set_keeps_its_template() {
    let mut w = pending(&window(), 3);
    w.cluster.spec.bookie_pools[0].storage.size = Quantity::new("20Gi");
    assert!(w.deeds().iter().any(|action| matches!(action, Action::GrowClaim { .. })));
    for claim in w.observed.claims.values_mut().filter(|claim| claim.pool.is_some()) {
        claim.requested = Some("20Gi".to_owned());
    }
    assert_eq!(w.deeds(), []);
    let set = w.child("StatefulSet", "c-bookie-hot");
    assert_eq!(set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"], "10Gi");
    w.change(&json!({"version": "1"}));
    assert!(matches!(&w.deeds()[..], [Action::OrphanSet { .. }]));
}

#[test]
fn a_broker_that_returns_takes_partitions_while_an_update_waits() {
    let mut w = pending(&window(), 3);
    w.broker(2, "draining", true);
    assert!(matches!(&w.deeds()[..], [Action::DrainBroker { undo: true, .. }]));
}

#[test]
fn rule_11_new_pools_and_backups_get_the_image_that_runs() {
    let image = |pod: &Value| pod["spec"]["containers"][0]["image"].clone();
    let mut w = pending(&approval(), 3);
    w.cluster.spec.bookie_pools.push(super::world::pool("cold", 1));
    w.change(&json!({"backups": {"schedule": "@daily", "claimName": "backups"}}));
    let images = |w: &World| {
        let (set, backups) = (w.child("StatefulSet", "c-bookie-cold"), w.child("CronJob", "c-backup"));
        [image(&set["spec"]["template"]), image(&backups["spec"]["jobTemplate"]["spec"]["template"])]
    };
    assert_eq!(images(&w), ["tidemill:1", "tidemill:1"]);
    let created = w.child("StatefulSet", "c-bookie-cold");
    w.set(Role::Bookie, Some("cold"), 1);
    w.store(created);
    let starting = w.pod("c-bookie-cold-0");
    starting.ready = false;
    starting.was_ready = false;
    assert_eq!(images(&w), ["tidemill:1", "tidemill:1"]);
    approve(&mut w);
    assert_eq!(images(&w), ["tidemill:2", "tidemill:2"]);
}

#[test]
fn rule_11_routes_and_certificates_have_the_names_that_brokers_advertise() {
    let listeners = |host: &str| {
        let external = json!({"type": "ClusterIP", "advertisedHost": host, "gateway": {"name": "g"}});
        json!([{"name": "kafka", "port": 9092, "protocol": "Kafka", "external": external}])
    };
    let hosts = |w: &mut World| {
        w.store(w.child("ConfigMap", "c-client"));
        w.child("TLSRoute", "c-kafka-0")["spec"]["hostnames"].take()
    };
    let certified = |w: &World| {
        let cluster = crate::plan::certified(&crate::plan::Input {
            cluster: &w.cluster,
            names: &w.names,
            default_image: "",
            repository: "",
            observed: &w.observed,
            fresh_id: "",
            minute: 0,
        });
        let all = crate::render::certificate_hosts(&cluster.spec, &w.names, Role::Broker);
        ["0.old.test", "0.new.test"].map(|name| all.iter().any(|host| host == name))
    };
    let mut w = World::settled(3, 3, 3);
    w.change(&json!({"tls": {"internal": true}, "listeners": listeners("{id}.old.test")}));
    apply(&mut w);
    for set in SETS {
        restart(&mut w, set);
    }
    assert_eq!(hosts(&mut w), json!(["0.old.test"]));

    w.change(&json!({"listeners": listeners("{id}.new.test"), "updates": approval()}));
    w.cluster.spec.brokers.replicas = 4;
    assert_eq!(hosts(&mut w), json!(["0.old.test"]));
    assert_eq!(w.child("TLSRoute", "c-kafka-3")["spec"]["hostnames"], json!(["3.old.test"]));
    assert_eq!(certified(&w), [true, true]);

    approve(&mut w);
    apply(&mut w);
    assert_eq!(hosts(&mut w), json!(["0.new.test", "0.old.test"]));
    restart(&mut w, "c-broker");
    assert_eq!(hosts(&mut w), json!(["0.new.test"]));
    assert_eq!(certified(&w), [false, true]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn rule_11_no_eviction_starts_an_update_that_waits(
        needs_approval in any::<bool>(),
        replicas in prop_oneof![Just(1), Just(3)],
        fates in proptest::collection::vec(0..4u8, 9),
        brokers in 0..6i32,
    ) {
        let updates = if needs_approval { approval() } else { window() };
        let mut w = pending(&updates, replicas);
        w.cluster.spec.brokers.replicas = brokers;
        let names: Vec<String> = w.observed.pods.keys().cloned().collect();
        for (name, fate) in names.iter().zip(fates) {
            match fate {
                0 => {}
                1 => drop(w.observed.pods.remove(name)),
                _ => {
                    let pod = w.pod(name);
                    pod.ready = false;
                    pod.was_ready = false;
                    pod.trouble = (fate == 3).then(|| "Unschedulable".to_owned());
                }
            }
        }
        prop_assert_eq!(versions(&w), ["1", "1", "1"]);
        prop_assert!(w.replaced().is_empty());
    }
}
