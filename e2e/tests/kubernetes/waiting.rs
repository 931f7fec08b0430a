//! What a Cluster waits for: volumes to restore, a load balancer, a maintenance window and a backup.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Operator, Size, apply, cluster, delete, get, kubectl, next_image, seen, until,
};

use crate::local_disks::LocalDisks;
use crate::merge::merged;
use crate::refusals::change;
use crate::rolling::images;

/// A backup is overdue five minutes after it was due.
const LIMIT: Duration = Duration::from_secs(600);
const BACKUPS: &str = "backups";

#[test]
#[ignore = "waits ten minutes for a backup: cargo xtask e2e --full"]
fn the_status_says_what_a_cluster_waits_for() -> Result<()> {
    Operator::installed()?;
    let namespace = Namespace::create("waiting")?;
    let _disks = LocalDisks::start(namespace.name())?;
    run(&namespace).map_err(|error| namespace.explain(&error))
}

fn run(namespace: &Namespace) -> Result<()> {
    let ns = namespace.name();
    start_empty(namespace)?;
    let quota = json!({
        "apiVersion": "v1",
        "kind": "ResourceQuota",
        "metadata": { "name": BACKUPS },
        "spec": { "hard": { "count/jobs.batch": 0 } },
    });
    apply(ns, &quota.to_string())?;
    change(ns, &json!({ "backups": { "schedule": "* * * * *" } }))?;

    add_a_broker(namespace)?;
    update_in_a_window(namespace)?;

    let message = namespace.wait_reason("BackedUp", "BackupOverdue", LIMIT)?;
    ensure!(message.contains("quota"), "{message}");
    let metric = format!("backup_overdue{{cluster_namespace=\"{ns}\"");
    until("the metric of the overdue backup", LIMIT, || Ok((Operator::sum(&metric)? == 1).then_some(())))?;
    delete(ns, "resourcequota", BACKUPS, LIMIT)?;
    namespace.wait_reason("BackedUp", "Succeeded", LIMIT)?;
    seen(format!("under a quota without Jobs: {message}; backups continued once it was deleted"))
}

/// Creates a Cluster that asks for a restore although it has no volumes, and whose claim for backups waits for its first pod.
fn start_empty(namespace: &Namespace) -> Result<()> {
    let ns = namespace.name();
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": BACKUPS },
        "spec": { "storageClassName": ns, "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "64Mi" } } },
    });
    apply(ns, &claim.to_string())?;
    let external = json!({ "type": "LoadBalancer", "advertisedHost": "kafka-{id}.example.com" });
    let spec = json!({
        "backups": { "schedule": "@yearly", "claimName": BACKUPS },
        "restoreMetadata": { "id": "first", "backup": "latest" },
        "listeners": [{ "name": "kafka", "port": 9092, "protocol": "Kafka", "external": external }],
    });
    apply(ns, &merged(&cluster(Size { bookies: 1, ..Size::SMALL }), &json!({ "spec": spec })).to_string())?;
    namespace.wait_reason("Stalled", "NothingToRestore", LIMIT)?;
    change(ns, &json!({ "restoreMetadata": null }))?;
    namespace.wait_reason("BackedUp", "Succeeded", LIMIT)?;
    seen("a restore without volumes stalled; without it, the first backup ran at once and bound its claim")
}

fn add_a_broker(namespace: &Namespace) -> Result<()> {
    let ns = namespace.name();
    give_address(ns, 0)?;
    change(ns, &json!({ "brokers": { "replicas": 2 } }))?;
    let message = namespace.wait_reason("Ready", "WaitingForAddress", LIMIT)?;
    ensure!(namespace.pods("broker")?.len() == 1, "a broker started without its address");
    give_address(ns, 1)?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    ensure!(namespace.pods("broker")?.len() == 2, "no broker was added");
    seen(message)
}

/// Does what a cloud's controller does for the Service of a broker.
fn give_address(ns: &str, broker: u8) -> Result<()> {
    let name = format!("{CLUSTER}-kafka-{broker}");
    let ingress = json!([{ "hostname": format!("kafka-{broker}.example.com") }]);
    let status = json!({ "status": { "loadBalancer": { "ingress": ingress } } }).to_string();
    let args = ["patch", "service", &name, "-n", ns, "--subresource=status", "--type=merge", "-p", &status];
    until(&format!("Service {name}"), LIMIT, || kubectl(&args)?.ok().map(Some)).map(drop)
}

fn update_in_a_window(namespace: &Namespace) -> Result<()> {
    let ns = namespace.name();
    let before = images(ns)?;
    change(ns, &json!({ "image": next_image()?, "updates": window_in(12 * 60)? }))?;
    let message = namespace.wait_reason("Updated", "WaitingForConsent", LIMIT)?;
    let name = format!("{CLUSTER}-broker-1");
    let uid = || -> Result<Value> { Ok(get(ns, "pod", &name)?.context("no pod")?["metadata"]["uid"].take()) };
    let old = uid()?;
    delete(ns, "pod", &name, LIMIT)?;
    until("the broker to be replaced", LIMIT, || Ok((uid()? != old).then_some(())))?;
    ensure!(images(ns)? == before, "the pods run {:?} outside the window", images(ns)?);

    // The window opens later, without any event.
    change(ns, &json!({ "updates": window_in(1)? }))?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    for role in ["meta", "bookie", "broker"] {
        for pod in namespace.pods(role)? {
            let object = get(ns, "pod", &pod)?.context("no pod")?;
            ensure!(object["spec"]["containers"][0]["image"] == next_image()?, "{pod} has its old image");
        }
    }
    seen(format!("{message}; a deleted broker kept its image until the window opened"))
}

pub(crate) fn window_in(minutes: u64) -> Result<Value> {
    let minute = SystemTime::UNIX_EPOCH.elapsed()?.as_secs() / 60 + minutes;
    let start = format!("{:02}:{:02}", minute / 60 % 24, minute % 60);
    Ok(json!({ "windows": [{ "start": start, "duration": "1h" }] }))
}
