//! What depends on the pods' settings waits with them for the maintenance window.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{CLUSTER, Namespace, Size, apply, cluster, get, next_image, seen, until};

use crate::{merge::merged, refusals::change, rolling::images, waiting::window_in};

const LIMIT: Duration = Duration::from_secs(300);
const BACKUPS: &str = "backups";

fn child(ns: &str, kind: &str, suffix: &str) -> Result<Value> {
    get(ns, kind, &format!("{CLUSTER}-{suffix}"))?.with_context(|| format!("no {kind} {suffix}"))
}

/// A listener whose Services tell a DNS controller the names that the brokers advertise.
fn listeners(domain: &str) -> Value {
    let host = format!("{{id}}.{domain}");
    let annotations = json!({ "external-dns.alpha.kubernetes.io/hostname": host });
    let external = json!({ "type": "ClusterIP", "advertisedHost": host, "annotations": annotations });
    json!([{ "name": "kafka", "port": 9092, "protocol": "Kafka", "external": external }])
}

#[test]
#[ignore = "restarts a broker: cargo xtask e2e --full"]
fn external_addresses_change_with_the_brokers() -> Result<()> {
    let spec = json!({ "spec": { "listeners": listeners("old.test") } });
    let namespace = Namespace::with("address", &merged(&cluster(Size::SMALL), &spec))?;
    let ns = namespace.name();
    let name = || -> Result<Value> {
        let mut service = child(ns, "service", "kafka-0")?;
        Ok(service["metadata"]["annotations"]["external-dns.alpha.kubernetes.io/hostname"].take())
    };
    change(ns, &json!({ "listeners": listeners("new.test"), "updates": window_in(12 * 60)? }))?;
    namespace.wait_reason("Updated", "WaitingForConsent", LIMIT)?;
    ensure!(child(ns, "pod", "broker-0")?["spec"].to_string().contains("old.test"), "the broker has changed");
    ensure!(name()? == "0.old.test", "the broker advertises 0.old.test, but its Service has {}", name()?);

    change(ns, &json!({ "updates": { "windows": null } }))?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    ensure!(
        child(ns, "pod", "broker-0")?["spec"].to_string().contains("new.test"),
        "the broker is unchanged"
    );
    ensure!(name()? == "0.new.test", "after the update, the Service has {}", name()?);
    seen("a broker's Service kept the advertised name until the update could begin")
}

#[test]
#[ignore = "adds a pool and backups: cargo xtask e2e --full"]
fn new_pools_and_backups_use_the_image_that_runs() -> Result<()> {
    let namespace = Namespace::with_cluster("unapproved", Size::SMALL)?;
    let ns = namespace.name();
    let before = images(ns)?;
    let running = child(ns, "pod", "meta-0")?["spec"]["containers"][0]["image"].take();
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": BACKUPS },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "64Mi" } } },
    });
    apply(ns, &claim.to_string())?;
    let pool = |name: &str, replicas: u8| json!({ "name": name, "replicas": replicas, "storage": { "size": "1Gi" } });
    let spec = json!({
        "image": next_image()?,
        "updates": window_in(12 * 60)?,
        "bookiePools": [pool("main", 3), pool("more", 1)],
        "backups": { "schedule": "@yearly", "claimName": BACKUPS },
    });
    change(ns, &spec)?;
    let bookie = until("the new bookie", LIMIT, || child(ns, "pod", "bookie-more-0").map(Some))?;
    let backups = until("the CronJob", LIMIT, || child(ns, "cronjob", "backup").map(Some))?;
    let used = [&bookie, &backups["spec"]["jobTemplate"]["spec"]["template"]]
        .map(|pod| &pod["spec"]["containers"][0]["image"]);
    ensure!(used == [&running, &running], "the new bookie and the backups use {used:?} instead of {running}");
    namespace.wait_reason("BackedUp", "Succeeded", LIMIT)?;
    namespace.wait_reason("BookiesReady", "PodsReady", LIMIT)?;
    ensure!(images(ns)? == before, "the pods run {:?} outside the window", images(ns)?);
    seen("a new pool and the backups used the running image while another one waited for its window")
}
