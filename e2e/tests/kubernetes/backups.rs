//! Scheduled backups, and a lost quorum that is restored by a change to the manifest.

use std::{process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::full;
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Operator, Size, apply, cluster, consume_numbers, exec, get, kubectl, list, patch,
    produce_numbers, seen, together, until,
};

use crate::merge::merged;
use crate::minio::{Minio, PASSWORD, USER, secret};

const LIMIT: Duration = Duration::from_secs(300);

fn change(ns: &str, spec: &Value) -> Result<()> {
    patch(ns, "cluster", CLUSTER, &json!({ "spec": spec }))
}

/// Waits until the status shows another backup than now, and returns that part of the status.
pub(crate) fn next_backup(namespace: &Namespace) -> Result<Value> {
    let status = || -> Result<Value> {
        Ok(get(namespace.name(), "tmc", CLUSTER)?.context("the Cluster is gone")?["status"]["backups"].take())
    };
    let before = status()?;
    until("a backup", LIMIT, || Ok(Some(status()?).filter(|now| now["lastBackup"] != before["lastBackup"])))
        .map_err(|error| namespace.explain(&error))
}

pub(crate) fn lose_quorum(namespace: &Namespace) -> Result<()> {
    let members = "--selector=app.kubernetes.io/component=meta";
    kubectl(&["delete", "pvc,pod", members, "-n", namespace.name(), "--wait=false"])?.ok()?;
    namespace.wait_reason("Ready", "QuorumLost", LIMIT).map(drop)
}

pub(crate) fn restore(namespace: &Namespace, backup: &str) -> Result<()> {
    change(
        namespace.name(),
        &json!({ "restoreMetadata": { "id": backup.get(..16).unwrap_or(backup), "backup": backup } }),
    )?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    namespace.wait_reason("MetadataRestored", "Restored", LIMIT).map(drop)
}

/// Checks the numbers up to `last`, and that the topic takes another one.
pub(crate) fn has_records(ns: &str, last: u32) -> Result<()> {
    produce_numbers(ns, CLUSTER, "orders", last + 1..=last + 1, LIMIT)?;
    let found = consume_numbers(ns, CLUSTER, "orders", LIMIT)?;
    ensure!(found == (1..=last + 1).collect(), "{} of {} records", found.len(), last + 1);
    Ok(())
}

#[test]
fn rule_24_a_lost_quorum_is_restored_from_a_scheduled_backup() -> Result<()> {
    let namespace = Namespace::with_cluster("backups", Size::SMALL)?;
    let ns = namespace.name();
    namespace.add_topic("orders", 2)?;
    produce_numbers(ns, CLUSTER, "orders", 1..=1000, LIMIT)?;
    change(ns, &json!({ "backups": { "schedule": "* * * * *", "claimName": "backups" } }))?;
    until("a first backup that does not wait for the schedule", LIMIT, || {
        Ok(list(ns, "jobs", "")?
            .into_iter()
            .find(|job| job["metadata"]["name"].to_string().contains("first-backup")))
    })?;
    if full() {
        until("the missing claim to be named", LIMIT, || {
            Ok(namespace
                .wait_reason("BackedUp", "BackupPending", LIMIT)?
                .contains("\"backups\" not found")
                .then_some(()))
        })?;
    }
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": "backups" },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    apply(ns, &claim.to_string())?;
    let status = until("a scheduled backup", LIMIT, || {
        let schedule = get(ns, "cronjob", &format!("{CLUSTER}-backup"))?.context("no CronJob")?;
        let status = get(ns, "tmc", CLUSTER)?.context("the Cluster is gone")?["status"]["backups"].take();
        let has_run = schedule["status"]["lastSuccessfulTime"].is_string();
        Ok((has_run && status["lastBackup"].is_string()).then_some(status))
    })
    .map_err(|error| namespace.explain(&error))?;
    // The backup lacks this one.
    namespace.add_topic("later", 1)?;
    produce_numbers(ns, CLUSTER, "later", 1..=10, LIMIT)?;
    lose_quorum(&namespace)?;
    if full() {
        change(ns, &json!({ "restoreMetadata": { "id": "typo", "backup": "missing" } }))?;
        let message = namespace.wait_reason("Ready", "RestoreFailed", LIMIT)?;
        ensure!(message.contains("/missing"), "{message}");
    }
    restore(&namespace, status["lastBackup"].as_str().context("no file")?)?;
    has_records(ns, 1000)?;
    namespace.wait_topics(2, LIMIT)?;
    let later = consume_numbers(ns, CLUSTER, "later", LIMIT)?;
    ensure!(later == (1..=10).collect(), "{later:?}");

    change(ns, &json!({ "backups": null, "restoreMetadata": null }))?;
    until("the Jobs to be deleted", LIMIT, || {
        Ok((list(ns, "cronjobs", "")?.is_empty() && list(ns, "jobs", "")?.is_empty()).then_some(()))
    })?;
    seen(format!("the quorum was restored from {}", status["lastBackup"]))
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn the_bucket_is_verified_on_schedule_and_restores_the_quorum() -> Result<()> {
    Operator::installed()?;
    let namespace = Namespace::create("verify")?;
    let ns = namespace.name();
    let minio = Minio::start(ns)?;
    let keys = |password: &str| secret("keys", &json!({ "accesskey": USER, "secretkey": password }));
    let spec = json!({ "offload": minio.offload("verify", "keys"), "backups": { "schedule": "* * * * *" } });
    apply(
        ns,
        &together([keys(PASSWORD), merged(&cluster(Size::SMALL), &json!({ "spec": spec }))]).to_string(),
    )?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    namespace.add_topic("orders", 2)?;
    produce_numbers(ns, CLUSTER, "orders", 1..=1000, LIMIT)?;
    tidemill_e2e::kube::client(ns, CLUSTER, &["topic", "offload", "orders", "--wait"], "", LIMIT)?;
    namespace.wait_reason("BackedUp", "Succeeded", LIMIT)?;
    apply(ns, &keys("another-password").to_string())?;
    seen(namespace.wait_reason("BackedUp", "VerifyFailed", LIMIT)?)?;
    let object = namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    ensure!(object["status"]["backups"]["lastVerifiedTime"].is_string(), "{object}");

    apply(ns, &keys(PASSWORD).to_string())?;
    lose_quorum(&namespace)?;
    restore(&namespace, "bucket")?;
    has_records(ns, 1000)
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn a_backup_is_exported_and_restored_through_kubectl_exec() -> Result<()> {
    let namespace = Namespace::with_cluster("exec", Size::SMALL)?;
    let (ns, pod) = (namespace.name(), format!("{CLUSTER}-meta-0"));
    namespace.add_topic("orders", 2)?;
    produce_numbers(ns, CLUSTER, "orders", 1..=1000, LIMIT)?;
    let export = format!("exec -n {ns} {CLUSTER}-broker-0 -- tidemill admin metadata export -");
    let exported = Command::new("kubectl").args(export.split(' ')).output()?;
    ensure!(exported.status.success(), "{}", String::from_utf8_lossy(&exported.stderr));

    lose_quorum(&namespace)?;
    change(ns, &json!({ "paused": true }))?;
    namespace.wait_reason("Paused", "Paused", LIMIT)?;
    let servers = "app.kubernetes.io/component in (broker,bookie)";
    kubectl(&["scale", "statefulset", "-n", ns, "-l", servers, "--replicas=0"])?.ok()?;
    until("the servers to stop", LIMIT, || {
        Ok((namespace.pods("broker")?.is_empty() && namespace.pods("bookie")?.is_empty()).then_some(()))
    })?;
    let quorum = format!("--meta={pod}.{CLUSTER}-meta.{ns}.svc.cluster.local:7450");
    exec(ns, &pod, &["tidemill", "admin", "metadata", "restore", "-", "--yes", &quorum], &exported.stdout)?
        .ok()?;
    change(ns, &json!({ "paused": false }))?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    has_records(ns, 1000)
}
