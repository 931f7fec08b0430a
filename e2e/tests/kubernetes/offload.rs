//! Offload of five times the bookies' capacity to MinIO, and a restore after the namespace was deleted with its volumes.

use std::{fs, os::unix::fs::PermissionsExt, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::Mount;
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Operator, Size, apply, client, cluster, condition, get, image, kubectl, resources,
    seen, together, topic, until,
};

use crate::merge::merged;

const LIMIT: Duration = Duration::from_secs(300);
const USER: &str = "tidemill";
const PASSWORD: &str = "dummy-password";
const DISK_MIB: u64 = 64;
const RECORD_BYTES: usize = 16 << 10;
/// Five times [`DISK_MIB`]. Every bookie stores every record.
const RECORDS: u32 = 20_480;
/// Records that one run of `produce` writes.
const STEP: u32 = 2_048;

/// This machine's `minio` as a pod of the namespace `default`, with the bucket `records`.
struct Minio {
    _data: tempfile::TempDir,
}

impl Minio {
    fn start() -> Result<Self> {
        let path = std::env::var_os("PATH").context("no PATH")?;
        let program = std::env::split_paths(&path).map(|dir| dir.join("minio")).find(|file| file.is_file());
        let program = fs::canonicalize(program.context("minio is not on the PATH")?)?;
        let data = tempfile::tempdir()?;
        fs::create_dir(data.path().join("records"))?;
        let env = [
            ("MINIO_ROOT_USER", USER),
            ("MINIO_ROOT_PASSWORD", PASSWORD),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
            ("MINIO_CALLHOME_ENABLE", "off"),
        ];
        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": "minio", "labels": { "app": "minio" } },
            "spec": {
                "enableServiceLinks": false,
                "automountServiceAccountToken": false,
                "securityContext": { "runAsUser": 0 },
                "containers": [{
                    "name": "minio",
                    "image": image()?,
                    "imagePullPolicy": "IfNotPresent",
                    "resources": resources(),
                    "command": ["/minio", "server", "--address=:9000", "--certs-dir=/certs", "/data"],
                    "env": env.map(|(name, value)| json!({ "name": name, "value": value })),
                    "readinessProbe": { "httpGet": { "path": "/minio/health/cluster", "port": 9000 }, "periodSeconds": 1 },
                    "volumeMounts": [
                        { "name": "program", "mountPath": "/minio", "readOnly": true },
                        { "name": "data", "mountPath": "/data" },
                    ],
                }],
                "volumes": [
                    { "name": "program", "hostPath": { "path": program, "type": "File" } },
                    { "name": "data", "hostPath": { "path": data.path(), "type": "Directory" } },
                ],
            },
        });
        let service = json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": { "name": "minio" },
            "spec": { "selector": { "app": "minio" }, "ports": [{ "port": 9000 }] },
        });
        let minio = Self { _data: data };
        apply("default", &together([pod, service]).to_string())?;
        until("MinIO to be ready", LIMIT, || {
            let pod = get("default", "pod", "minio")?.context("no pod")?;
            ensure!(condition(&pod, "Ready").is_some_and(|(is, ..)| is == "True"), "{}", pod["status"]);
            Ok(Some(()))
        })?;
        Ok(minio)
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        // A pod that is left behind goes with the test cluster.
        drop(kubectl(&["delete", "pod/minio", "service/minio", "-n", "default", "--now"]));
    }
}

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

fn secret(name: &str, data: &Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": data })
}

fn with_bucket(prefix: &str, secret: &str) -> Value {
    let offload = json!({
        "bucket": "records",
        "prefix": prefix,
        "endpoint": "http://minio.default.svc:9000",
        "credentials": { "secretRef": { "name": secret } },
    });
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
#[ignore = "minutes, and needs minio on the PATH: cargo xtask e2e --full"]
fn a_deleted_namespace_is_restored_from_the_bucket() -> Result<()> {
    Operator::installed()?;
    let namespace = Namespace::create("offload")?;
    let _minio = Minio::start()?;
    let ns = namespace.name();
    let _disks = SmallDisks::create(ns)?;
    let first = |secret| on_small_disks(&with_bucket("first", secret), ns);
    let wrong = secret("wrong", &json!({ "accesskey": USER, "secretkey": "another-password" }));
    let right = secret("right", &json!({ "accesskey": USER, "secretkey": PASSWORD }));
    apply(ns, &together([wrong, right, first("wrong")]).to_string())?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    let denied = bucket_is(ns, "AccessDenied")?;
    apply(ns, &first("right").to_string())?;
    bucket_is(ns, "Available")?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;

    let offload = json!({ "enabled": true, "maxWait": "1m", "localRetention": { "time": "1s" } });
    let orders =
        merged(&topic("orders", 2), &json!({ "spec": { "deletionPolicy": "Retain", "offload": offload } }));
    apply(ns, &orders.to_string())?;
    namespace.wait_ready("tmt", "orders", LIMIT)?;
    for step in 0..RECORDS / STEP {
        produce(ns, step * STEP..(step + 1) * STEP)?;
    }
    client(ns, CLUSTER, &["topic", "offload", "orders", "--wait"], "", LIMIT)?;
    let before = records(ns, "replay")?;
    ensure!(before.iter().map(|(number, _)| *number).eq(0..RECORDS), "{} records", before.len());
    namespace.delete(LIMIT)?;

    let namespace = Namespace::create("restore")?;
    let ns = namespace.name();
    let keys = secret("keys", &json!({ "AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD }));
    let restored =
        merged(&with_bucket("second", "keys"), &json!({ "spec": { "restoreFrom": "s3://records/first" } }));
    let orders = merged(&orders, &json!({ "spec": { "adoption": "Take" } }));
    apply(ns, &together([keys, restored, orders]).to_string())?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    let message = bucket_is(ns, "Available")?;
    ensure!(message.contains("restored from s3://records/first"), "{message}");
    ensure!(records(ns, "restored")? == before, "the restored records differ");
    namespace.wait_ready("tmt", "orders", LIMIT)?;
    produce(ns, RECORDS..RECORDS + 1)?;
    ensure!(records(ns, "restored")?.len() == 1, "the restored topic lost a new record");
    seen(format!(
        "a wrong key was reported ({denied}); {RECORDS} records, five times the disks, came back at the same offsets"
    ))
}
