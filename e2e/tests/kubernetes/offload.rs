//! Offload to MinIO, and a restore after the namespace was deleted with its volumes.
//!
//! The long form starts with a wrong key, and writes five times what the bookies hold.

use std::{fs, os::unix::fs::PermissionsExt, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Operator, Size, apply, client, cluster, condition, get, kubectl, seen, together,
    topic, until,
};
use tidemill_e2e::{Mount, full};

use crate::merge::merged;
use crate::minio::{Minio, PASSWORD, USER, secret};

const LIMIT: Duration = Duration::from_secs(300);
const DISK_MIB: u64 = 64;
const RECORD_BYTES: usize = 16 << 10;
/// Five times [`DISK_MIB`]. Every bookie stores every record.
const LONG_RECORDS: u32 = 20_480;
/// 4 MiB.
const SHORT_RECORDS: u32 = 256;
/// Records that one run of `produce` writes.
const STEP: u32 = 2_048;

/// Volumes for three bookies that really hold only [`DISK_MIB`]. The test cluster's own volumes have no limit.
struct SmallDisks {
    names: Vec<String>,
    _mounts: Vec<Mount>,
    _folder: tempfile::TempDir,
}

impl SmallDisks {
    fn create(class: &str) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let (mut names, mut mounts) = (Vec::new(), Vec::new());
        for index in 0..3 {
            let name = format!("{class}-{index}");
            let path = folder.path().join(&name);
            mounts.push(Mount::tmpfs(&path, DISK_MIB)?);
            fs::set_permissions(&path, fs::Permissions::from_mode(0o777))?;
            let volume = json!({
                "apiVersion": "v1",
                "kind": "PersistentVolume",
                "metadata": { "name": name },
                "spec": {
                    "storageClassName": class,
                    "capacity": { "storage": "1Gi" },
                    "accessModes": ["ReadWriteOnce"],
                    "hostPath": { "path": path },
                },
            });
            apply("default", &volume.to_string())?;
            names.push(name);
        }
        Ok(Self { names, _mounts: mounts, _folder: folder })
    }
}

impl Drop for SmallDisks {
    fn drop(&mut self) {
        for name in &self.names {
            // A volume that is left behind goes with the test cluster.
            drop(kubectl(&["delete", "persistentvolume", name, "--wait=false"]));
        }
    }
}

fn on_small_disks(cluster: &Value, class: &str) -> Value {
    let config = json!({
        "bookie.segment-bytes": "5MiB",
        "bookie.max-entry-bytes": "2MiB",
        "bookie.group-bytes": "256KiB",
        "bookie.add-queue-bytes": "4MiB",
        "bookie.disk-reserve-bytes": "8MiB",
        "bookie.gc-pass-ms": "500ms",
        "broker.roll-bytes": "4MiB",
    });
    let mut cluster = merged(cluster, &json!({ "spec": { "config": config } }));
    cluster["spec"]["bookiePools"][0]["storage"]["class"] = json!(class);
    cluster
}

fn with_bucket(offload: &Value) -> Value {
    merged(
        &cluster(Size::SMALL),
        &json!({ "spec": { "offload": offload, "storagePolicy": { "whenDeleted": "Delete" } } }),
    )
}

/// Waits for this reason of `OffloadReady` and returns its message.
fn bucket_is(ns: &str, wanted: &str) -> Result<String> {
    until(&format!("OffloadReady to be {wanted}"), LIMIT, || {
        let object = get(ns, "tmc", CLUSTER)?.context("the Cluster is gone")?;
        let (_, reason, message) = condition(&object, "OffloadReady").context("no OffloadReady")?;
        ensure!(reason == wanted, "{reason}: {message}");
        Ok(Some(message))
    })
}

fn value(number: u32) -> String {
    format!("{number:07}-").repeat(RECORD_BYTES / 8)
}

/// The number, partition and offset of every record, as a new group reads them.
fn records(ns: &str, group: &str) -> Result<Vec<(u32, String)>> {
    let args = ["consume", "orders", "--group", group, "--from=earliest", "--until-end", "-o", "%p@%o %v"];
    let mut found = Vec::new();
    for line in client(ns, CLUSTER, &args, "", LIMIT)?.lines() {
        let (place, text) = line.split_once(' ').context("no value")?;
        let number = text.split('-').next().unwrap_or_default().parse()?;
        ensure!(text == value(number), "the record at {place} is damaged");
        found.push((number, place.to_owned()));
    }
    found.sort();
    Ok(found)
}

fn produce(ns: &str, numbers: std::ops::Range<u32>) -> Result<()> {
    let lines: String = numbers.map(|number| value(number) + "\n").collect();
    client(ns, CLUSTER, &["produce", "orders"], &lines, LIMIT).map(drop)
}

#[test]
fn a_deleted_namespace_is_restored_from_the_bucket() -> Result<()> {
    let count = if full() { LONG_RECORDS } else { SHORT_RECORDS };
    Operator::installed()?;
    let namespace = Namespace::create("offload")?;
    let ns = namespace.name();
    let minio = Minio::start(ns)?;
    let disks = full().then(|| SmallDisks::create(ns)).transpose()?;
    let first = |secret| {
        let cluster = with_bucket(&minio.offload("first", secret));
        if disks.is_some() { on_small_disks(&cluster, ns) } else { cluster }
    };
    if full() {
        let wrong = secret("wrong", &json!({ "accesskey": USER, "secretkey": "another-password" }));
        apply(ns, &together([wrong, first("wrong")]).to_string())?;
        namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
        seen(format!("a wrong key was reported: {}", bucket_is(ns, "AccessDenied")?))?;
    }
    let right = secret("right", &json!({ "accesskey": USER, "secretkey": PASSWORD }));
    apply(ns, &together([right, first("right")]).to_string())?;
    bucket_is(ns, "Available")?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;

    let offload = json!({ "enabled": true, "maxWait": "1m", "localRetention": { "time": "1s" } });
    let orders =
        merged(&topic("orders", 2), &json!({ "spec": { "deletionPolicy": "Retain", "offload": offload } }));
    apply(ns, &orders.to_string())?;
    namespace.wait_ready("tmt", "orders", LIMIT)?;
    for step in 0..count.div_ceil(STEP) {
        produce(ns, step * STEP..count.min((step + 1) * STEP))?;
    }
    client(ns, CLUSTER, &["topic", "offload", "orders", "--wait"], "", LIMIT)?;
    let before = records(ns, "replay")?;
    ensure!(before.iter().map(|(number, _)| *number).eq(0..count), "{} records", before.len());
    namespace.delete(LIMIT)?;

    let namespace = Namespace::create("restore")?;
    let ns = namespace.name();
    let keys = secret("keys", &json!({ "AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD }));
    let restored = merged(
        &with_bucket(&minio.offload("second", "keys")),
        &json!({ "spec": { "restoreFrom": "s3://records/first" } }),
    );
    let orders = merged(&orders, &json!({ "spec": { "adoption": "Take" } }));
    apply(ns, &together([keys, restored, orders]).to_string())?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    let message = bucket_is(ns, "Available")?;
    ensure!(message.contains("restored from s3://records/first"), "{message}");
    ensure!(records(ns, "restored")? == before, "the restored records differ");
    namespace.wait_ready("tmt", "orders", LIMIT)?;
    produce(ns, count..count + 1)?;
    ensure!(records(ns, "restored")?.len() == 1, "the restored topic lost a new record");
    seen(format!("{count} records of 16 KiB came back from the bucket at the same offsets"))
}
