//! What the platform refuses or delays appears in the conditions.

use serde_json::{Value, json};
use tidemill_crd::Outcome;

use super::{super::Action, world::World};
use crate::observe::{ContainerExit, seconds};

fn refuse(w: &mut World, kind: &str, name: &str, why: &str) {
    w.observed.refusals.by_owner.insert((kind.to_owned(), name.to_owned()), why.to_owned());
}

#[test]
fn a_refused_pod_or_volume_is_the_reason_of_ready() {
    let mut w = World::empty(1, 1, 1);
    w.observed.pods.remove("c-meta-0");
    w.observed.metas.clear();
    w.observed.refusals.unreadable = Some("cannot list resource events".to_owned());
    assert!(w.condition("MetaReady").ends_with("cannot be read: cannot list resource events"));
    assert_eq!(w.plan().verdict.reason, "WaitingForMeta");

    refuse(&mut w, "PersistentVolumeClaim", "data-c-bookie-hot-0", "too large");
    assert_eq!(w.plan().verdict.reason, "ProvisioningFailed");
    refuse(&mut w, "StatefulSet", "c-meta", "exceeded quota: small");
    let verdict = w.plan().verdict;
    assert_eq!((verdict.outcome, verdict.reason.as_str()), (Outcome::Working, "PodRefused"));
    assert_eq!(verdict.message, "StatefulSet c-meta cannot create a pod or its claim: exceeded quota: small");
    assert!(w.condition("MetaReady").ends_with(&verdict.message));
}

fn time(clock: &str) -> Value {
    json!(format!("2026-01-01T{clock}:00Z"))
}

fn condition_at(w: &mut World, clock: &str) -> String {
    w.observed.now_s = seconds(&time(clock)).unwrap();
    w.condition("BackedUp")
}

/// The CronJob has existed since 09:00, and the Job of the first backup is returned.
fn scheduled() -> (World, Value) {
    let mut w = World::settled(1, 3, 1);
    w.change(&json!({"backups": {"schedule": "*/15 * * * *", "claimName": "mine"}}));
    let mut cron_job = w.child("CronJob", "c-backup");
    cron_job["metadata"]["creationTimestamp"] = time("09:00");
    w.store(cron_job);
    let job = w.applied("Job").remove(0);
    w.store(job.clone());
    (w, job)
}

fn succeed(w: &mut World, mut job: Value, clock: &str) {
    job["status"] = json!({"conditions": [{"type": "Complete", "status": "True"}]});
    w.observed.exits.push(ContainerExit {
        job: job["metadata"]["name"].as_str().unwrap().to_owned(),
        container: "backup".to_owned(),
        succeeded: true,
        time: serde_json::from_value(time(clock)).unwrap(),
        message: "file".to_owned(),
    });
    w.store(job);
}

#[test]
fn a_backup_is_overdue_whatever_the_last_job_did() {
    let (mut w, job) = scheduled();
    succeed(&mut w, job.clone(), "10:01");
    assert!(condition_at(&mut w, "10:30").starts_with("Succeeded"));
    let overdue = "BackupOverdue: a backup was due at 2026-01-01T10:15:00Z, and none has succeeded since";
    assert_eq!(condition_at(&mut w, "10:31"), overdue);
    assert_eq!(condition_at(&mut w, "23:00"), overdue);
    assert!(crate::plan::is_backup_overdue(&w.cluster));
    assert_eq!(w.plan().verdict.outcome, Outcome::Done);
    refuse(&mut w, "CronJob", "c-backup", "exceeded quota");
    assert_eq!(
        w.condition("BackedUp"),
        format!("{overdue}; the CronJob cannot create a Job: exceeded quota")
    );
    succeed(&mut w, job, "23:00");
    assert!(w.condition("BackedUp").starts_with("Succeeded"));
}

#[test]
fn a_refused_backup_is_reported_and_replaced_when_its_resources_change() {
    let (mut w, job) = scheduled();
    let name = job["metadata"]["name"].as_str().unwrap();
    refuse(&mut w, "Job", name, "must specify limits.memory");
    let refused = format!("Job {name} cannot create its pod: must specify limits.memory");
    assert_eq!(condition_at(&mut w, "09:01"), format!("BackupPending: {refused}"));
    let later = condition_at(&mut w, "09:31");
    assert!(later.starts_with("BackupOverdue") && later.ends_with(&refused), "{later}");

    w.change(&json!({"meta": {"replicas": 1, "resources": {"limits": {"memory": "1Gi"}}}}));
    assert!(matches!(&w.deeds()[..], [Action::Prune { name: pruned, .. }] if pruned == name));
    let container = &w.applied("Job")[0]["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["resources"]["limits"], json!({"memory": "1Gi"}));
}

#[test]
fn the_first_backup_to_each_claim_runs_at_once_and_only_once() {
    let (mut w, job) = scheduled();
    succeed(&mut w, job.clone(), "09:01");
    w.reconcile();
    assert_eq!(w.deeds(), []);
    let mut on_schedule = job;
    on_schedule["metadata"]["name"] = json!("c-backup-1");
    on_schedule["metadata"]["ownerReferences"] = json!([]);
    succeed(&mut w, on_schedule, "09:16");
    assert!(matches!(&w.deeds()[..], [Action::Prune { name, .. }] if name.starts_with("c-first-backup-")));
    w.observed.children.retain(|(kind, _), _| kind != "Job");
    assert!(w.applied("Job").is_empty());
    w.change(&json!({"backups": {"schedule": "@daily", "claimName": "another"}}));
    assert_eq!(w.applied("Job").len(), 1);
    w.quorum().members.clear();
    assert!(w.applied("Job").is_empty());
}

#[test]
fn rule_24_a_restore_without_volumes_does_not_end_in_an_empty_cluster() {
    let mut w = World::empty(1, 3, 1);
    let backups = json!({"schedule": "@daily", "claimName": "mine"});
    w.change(&json!({"backups": backups, "restoreMetadata": {"id": "1", "backup": "latest"}}));
    assert_eq!(w.stalled().0, "NothingToRestore");
    assert_eq!(w.deeds(), []);
    assert!(w.applied("Job").is_empty());
    assert!(w.condition("MetadataRestored").starts_with("NothingToRestore"));

    let mut with_volumes = w.clone();
    with_volumes.observed.claims.get_mut("data-c-bookie-hot-0").unwrap().uuid = Some("old".to_owned());
    assert_eq!(with_volumes.plan().verdict.reason, "Restoring");
    w.cluster.spec.restore_metadata = None;
    assert!(matches!(w.deeds()[..], [Action::Initialize { .. }]));
}

#[test]
fn a_new_broker_waits_for_its_load_balancer_or_route() {
    let balanced = json!({"type": "LoadBalancer", "advertisedHost": "{id}.test"});
    let routed = json!({"type": "ClusterIP", "advertisedHost": "{id}.test", "gateway": {"name": "g"}});
    let accepted = json!({"parents": [{"conditions": [{"type": "Accepted", "status": "True"}]}]});
    for (external, kind, status) in [
        (balanced, "Service", json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}})),
        (routed, "TLSRoute", accepted),
    ] {
        let mut w = World::settled(1, 3, 1);
        let listener = json!({"name": "kafka", "port": 9092, "protocol": "Kafka", "external": external});
        w.change(&json!({"listeners": [listener], "tls": {"internal": true}, "brokers": {"replicas": 3}}));
        let replicas = |w: &World| w.child("StatefulSet", "c-broker")["spec"]["replicas"].take();
        assert_eq!(replicas(&w), 3, "no broker is reachable from outside yet");
        for id in 0..3 {
            let mut address = w.child(kind, &format!("c-kafka-{id}"));
            address["status"] = status.clone();
            w.store(address);
            assert_eq!(replicas(&w), id + 1);
            assert_eq!(w.plan().verdict.reason == "WaitingForAddress", id < 2);
        }
    }
}

#[test]
fn only_the_operator_of_its_own_namespace_reaches_the_quorum_and_the_bookies() {
    let mut w = World::settled(1, 3, 1);
    w.observed.platform.operator_namespace = "system".to_owned();
    for policy in ["c-meta", "c-bookie"] {
        let peers = w.child("NetworkPolicy", policy)["spec"]["ingress"][1]["from"].take();
        assert!(peers[0]["namespaceSelector"].is_null());
        assert_eq!(
            peers[1]["namespaceSelector"],
            json!({"matchLabels": {"kubernetes.io/metadata.name": "system"}})
        );
    }
}
