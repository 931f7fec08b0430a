//! Offload to MinIO, and a restore after the namespace was deleted with its volumes.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Operator, Size, apply, client, cluster, condition, get, image, kubectl,
    produce_numbers, seen, together, topic, until,
};

use crate::merge::merged;

const LIMIT: Duration = Duration::from_secs(300);
const USER: &str = "tidemill";
const PASSWORD: &str = "dummy-password";
const RECORDS: u32 = 20_000;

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

/// Every record with its partition and offset.
fn records(ns: &str) -> Result<Vec<String>> {
    let args = ["consume", "orders", "--from=earliest", "--until-end", "-ojson"];
    let mut lines: Vec<String> = client(ns, CLUSTER, &args, "", LIMIT)?.lines().map(str::to_owned).collect();
    lines.sort();
    Ok(lines)
}

#[test]
#[ignore = "minutes, and needs minio on the PATH: cargo xtask e2e --full"]
fn a_deleted_namespace_is_restored_from_the_bucket() -> Result<()> {
    Operator::installed()?;
    let namespace = Namespace::create("offload")?;
    let _minio = Minio::start()?;
    let ns = namespace.name();
    let wrong = secret("wrong", &json!({ "accesskey": USER, "secretkey": "another-password" }));
    let right = secret("right", &json!({ "accesskey": USER, "secretkey": PASSWORD }));
    apply(ns, &together([wrong, right, with_bucket("first", "wrong")]).to_string())?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    let denied = bucket_is(ns, "AccessDenied")?;
    apply(ns, &with_bucket("first", "right").to_string())?;
    bucket_is(ns, "Available")?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;

    let offload = json!({ "enabled": true, "maxWait": "1m", "localRetention": { "time": "1s" } });
    let orders =
        merged(&topic("orders", 2), &json!({ "spec": { "deletionPolicy": "Retain", "offload": offload } }));
    apply(ns, &orders.to_string())?;
    namespace.wait_ready("tmt", "orders", LIMIT)?;
    produce_numbers(ns, CLUSTER, "orders", 1..=RECORDS, LIMIT)?;
    client(ns, CLUSTER, &["topic", "offload", "orders", "--wait"], "", LIMIT)?;
    let before = records(ns)?;
    ensure!(before.len() == RECORDS as usize, "{} records", before.len());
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
    ensure!(records(ns)? == before, "the restored records differ");
    namespace.wait_ready("tmt", "orders", LIMIT)?;
    produce_numbers(ns, CLUSTER, "orders", 0..=0, LIMIT)?;
    ensure!(records(ns)?.len() == before.len() + 1, "the restored topic lost a new record");
    seen(format!("a wrong key was reported ({denied}); {RECORDS} records came back at the same offsets"))
}
