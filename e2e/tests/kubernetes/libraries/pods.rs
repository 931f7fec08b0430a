//! Deployments that run the conformance programs of `sdk`.
//!
//! No image can be pulled, so the pods mount this machine's programs. They also share a folder with the test, in which the output of a
//! pod outlives it, and in which the lines of all pods have one order.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::Result;
use serde_json::{Value, json};
use tidemill_e2e::{
    kube::{CLUSTER, checkout, image, resources},
    run,
};

/// The name of the ServiceAccount and the User.
pub(super) const ACCOUNT: &str = "app";
const BUILD_LIMIT: Duration = Duration::from_secs(900);

/// The programs, and the files of their input and output.
pub(super) struct Programs {
    folder: PathBuf,
    python_home: PathBuf,
}

impl Programs {
    pub(super) fn build() -> Result<Self> {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("libraries");
        for language in ["go", "python"] {
            let place = folder.join(language);
            fs::create_dir_all(&place)?;
            let script = checkout(&format!("sdk/{language}/conformance/build.sh"));
            run(Command::new(script).arg(place), b"", BUILD_LIMIT)?.ok()?;
        }
        let mut python = Command::new("python3");
        let home = run(python.args(["-c", "import sys; print(sys.base_prefix)"]), b"", BUILD_LIMIT)?.ok()?;
        let programs = Self { folder, python_home: home.stdout.trim().into() };
        [programs.input(), programs.results(), programs.handled()]
            .iter()
            .try_for_each(|f| fs::write(f, ""))?;
        Ok(programs)
    }

    /// What the test appends here is the publisher's input.
    pub(super) fn input(&self) -> PathBuf {
        self.folder.join("input.jsonl")
    }

    /// The publisher's events.
    pub(super) fn results(&self) -> PathBuf {
        self.folder.join("results.jsonl")
    }

    /// The events of all consumers.
    pub(super) fn handled(&self) -> PathBuf {
        self.folder.join("handled.jsonl")
    }

    /// The Deployment `publisher`, in Go.
    pub(super) fn publisher(&self, namespace: &str, arguments: &Value) -> Result<Value> {
        let script = r#"tail -n +1 -f "$0" | "$1" "$2" >>"$3""#;
        let (program, arguments) = (self.folder.join("go/run"), arguments.to_string());
        let command = json!(["/bin/sh", "-c", script, self.input(), program, arguments, self.results()]);
        // The shell does not pass SIGTERM on, so there is nothing to wait for.
        self.deployment(namespace, "publisher", &command, 1)
    }

    /// The Deployment `consumer`, in Python.
    pub(super) fn consumer(&self, namespace: &str, arguments: &Value) -> Result<Value> {
        let script = r#"exec "$0" "$1" >>"$2""#;
        let program = self.folder.join("python/run");
        let command = json!(["/bin/sh", "-c", script, program, arguments.to_string(), self.handled()]);
        self.deployment(namespace, "consumer", &command, 120)
    }

    /// Its only configuration is the operator's ConfigMap and a projected volume.
    fn deployment(&self, namespace: &str, name: &str, command: &Value, grace_seconds: u32) -> Result<Value> {
        let sources = json!([
            { "serviceAccountToken": { "audience": format!("{CLUSTER}.{namespace}.tidemill"), "path": "token" } },
            { "configMap": { "name": format!("{CLUSTER}-ca") } },
        ]);
        let mut volumes = vec![json!({ "name": "tidemill", "projected": { "sources": sources } })];
        let mut mounts = vec![json!({ "name": "tidemill", "mountPath": "/var/run/tidemill" })];
        let system =
            ["/usr", "/bin", "/lib", "/lib64"].map(Path::new).into_iter().filter(|path| path.exists());
        let folders: BTreeSet<&Path> =
            system.chain([self.python_home.as_path(), self.folder.as_path()]).collect();
        for (index, path) in folders.into_iter().enumerate() {
            let volume = format!("host-{index}");
            volumes.push(json!({ "name": volume, "hostPath": { "path": path } }));
            mounts.push(json!({ "name": volume, "mountPath": path, "readOnly": path != self.folder }));
        }
        let pod = json!({
            "serviceAccountName": ACCOUNT,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": grace_seconds,
            "securityContext": { "runAsUser": rustix::process::getuid().as_raw() },
            "containers": [{
                "name": name,
                "image": image()?,
                "imagePullPolicy": "IfNotPresent",
                "resources": resources(),
                "command": command,
                "envFrom": [{ "configMapRef": { "name": format!("{CLUSTER}-client") } }],
                "volumeMounts": mounts,
            }],
            "volumes": volumes,
        });
        Ok(json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": { "name": name },
            "spec": {
                "replicas": 1,
                "selector": { "matchLabels": { "app": name } },
                "template": { "metadata": { "labels": { "app": name } }, "spec": pod },
            },
        }))
    }
}
