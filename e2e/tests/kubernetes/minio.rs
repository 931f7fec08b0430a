//! An object store for Clusters that offload.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{apply, condition, get, image, kubectl, resources, together, until};

const LIMIT: Duration = Duration::from_secs(300);
pub(crate) const USER: &str = "tidemill";
pub(crate) const PASSWORD: &str = "dummy-password";

/// This machine's `minio` as a pod of the namespace `default`, with the bucket `records`.
pub(crate) struct Minio {
    name: String,
    _data: tempfile::TempDir,
}

impl Minio {
    /// Starts one for the test whose namespace is `ns`. It outlives that namespace.
    pub(crate) fn start(ns: &str) -> Result<Self> {
        let name = format!("minio-{ns}");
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
            "metadata": { "name": name, "labels": { "app": name } },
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
            "metadata": { "name": name },
            "spec": { "selector": { "app": name }, "ports": [{ "port": 9000 }] },
        });
        let minio = Self { name, _data: data };
        apply("default", &together([pod, service]).to_string())?;
        until("MinIO to be ready", LIMIT, || {
            let pod = get("default", "pod", &minio.name)?.context("no pod")?;
            ensure!(condition(&pod, "Ready").is_some_and(|(is, ..)| is == "True"), "{}", pod["status"]);
            Ok(Some(()))
        })?;
        Ok(minio)
    }

    /// The `spec.offload` of a Cluster that writes below `prefix`, with the keys in the Secret `secret`.
    pub(crate) fn offload(&self, prefix: &str, secret: &str) -> Value {
        json!({
            "bucket": "records",
            "prefix": prefix,
            "endpoint": format!("http://{}.default.svc:9000", self.name),
            "credentials": { "secretRef": { "name": secret } },
        })
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        // A pod that is left behind goes with the test cluster.
        drop(kubectl(&["delete", "pod,service", &self.name, "-n", "default", "--now"]));
    }
}

pub(crate) fn secret(name: &str, data: &Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": data })
}
