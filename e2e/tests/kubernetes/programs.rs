//! Deployments that run this machine's programs.
//!
//! No image can be pulled, so the pods mount the programs. They also share a folder with the test, in which the output of a
//! pod outlives it, and in which the lines of all pods have one order.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tidemill_e2e::{
    kube::{CLUSTER, checkout, image, kubectl, resources},
    run,
};

const BUILD_LIMIT: Duration = Duration::from_secs(900);

/// The programs, and the files of their input and output.
pub(crate) struct Programs {
    pub(crate) folder: PathBuf,
    /// What the pods mount besides `folder`.
    pub(crate) read_only: BTreeSet<PathBuf>,
}

/// Where a pod's token comes from.
#[derive(Clone, Copy)]
pub(crate) enum Token<'a> {
    ServiceAccount(&'a str),
    Secret(&'a str),
}

/// A Deployment with one pod.
pub(crate) struct Application<'a> {
    pub(crate) name: &'a str,
    pub(crate) token: Token<'a>,
    /// The name and the command of each container.
    pub(crate) containers: &'a [(&'a str, Value)],
    pub(crate) grace_seconds: u32,
}

impl Programs {
    /// Prepares a folder with this name, in which the input and the output are empty.
    pub(crate) fn new(name: &str) -> Result<Self> {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        fs::create_dir_all(&folder)?;
        let mut python = Command::new("python3");
        let home = run(python.args(["-c", "import sys; print(sys.base_prefix)"]), b"", BUILD_LIMIT)?.ok()?;
        let wanted = ["/usr", "/bin", "/lib", "/lib64", home.stdout.trim()].map(PathBuf::from);
        let programs = Self { folder, read_only: wanted.into_iter().filter(|path| path.exists()).collect() };
        for file in [programs.input(), programs.results(), programs.handled()] {
            fs::write(file, "")?;
        }
        Ok(programs)
    }

    /// Runs a script of the checkout that builds a program in the subfolder `place`.
    pub(crate) fn build(&self, script: &str, place: &str) -> Result<()> {
        let place = self.folder.join(place);
        fs::create_dir_all(&place)?;
        run(Command::new(checkout(script)).arg(place), b"", BUILD_LIMIT)?.ok().map(drop)
    }

    /// What the test appends here is the publisher's input.
    pub(crate) fn input(&self) -> PathBuf {
        self.folder.join("input.jsonl")
    }

    /// The publisher's events.
    pub(crate) fn results(&self) -> PathBuf {
        self.folder.join("results.jsonl")
    }

    /// The events of all consumers.
    pub(crate) fn handled(&self) -> PathBuf {
        self.folder.join("handled.jsonl")
    }

    /// Its only configuration is the operator's ConfigMap and a projected volume.
    pub(crate) fn deployment(&self, namespace: &str, application: &Application<'_>) -> Result<Value> {
        let (account, token) = match application.token {
            Token::ServiceAccount(name) => {
                let audience = format!("{CLUSTER}.{namespace}.tidemill");
                (name, json!({ "serviceAccountToken": { "audience": audience, "path": "token" } }))
            }
            Token::Secret(name) => {
                let items = json!([{ "key": "token", "path": "token" }]);
                ("default", json!({ "secret": { "name": name, "items": items } }))
            }
        };
        let sources = json!([token, { "configMap": { "name": format!("{CLUSTER}-ca") } }]);
        let mut volumes = vec![json!({ "name": "tidemill", "projected": { "sources": sources } })];
        let mut mounts = vec![json!({ "name": "tidemill", "mountPath": "/var/run/tidemill" })];
        for (index, path) in self.read_only.iter().chain([&self.folder]).enumerate() {
            let volume = format!("host-{index}");
            volumes.push(json!({ "name": volume, "hostPath": { "path": path } }));
            mounts.push(json!({ "name": volume, "mountPath": path, "readOnly": *path != self.folder }));
        }
        let image = image()?;
        let container = |(name, command): &(&str, Value)| {
            json!({
                "name": name,
                "image": image,
                "imagePullPolicy": "IfNotPresent",
                "resources": resources(),
                "command": command,
                "envFrom": [{ "configMapRef": { "name": format!("{CLUSTER}-client") } }],
                "volumeMounts": mounts,
            })
        };
        let pod = json!({
            "serviceAccountName": account,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": application.grace_seconds,
            "securityContext": { "runAsUser": rustix::process::getuid().as_raw() },
            "containers": application.containers.iter().map(container).collect::<Vec<_>>(),
            "volumes": volumes,
        });
        let name = application.name;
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

/// Lifts the restricted profile, which forbids mounting this machine's folders.
pub(crate) fn allow_host_mounts(namespace: &str) -> Result<()> {
    let privileged = "pod-security.kubernetes.io/enforce=privileged";
    kubectl(&["label", "namespace", namespace, privileged, "--overwrite"])?.ok().map(drop)
}

/// This machine's `java`, and the folders of its JDK.
pub(crate) fn jdk() -> Result<(PathBuf, Vec<PathBuf>)> {
    let path = std::env::var_os("PATH").context("PATH is not set")?;
    let found = std::env::split_paths(&path).map(|folder| folder.join("java")).find(|java| java.exists());
    let java = fs::canonicalize(found.context("java is not installed")?)?;
    let mut folders = vec![java.ancestors().nth(2).context("java is not in a JDK")?.to_owned()];
    // Debian's JDK keeps its configuration here.
    for entry in fs::read_dir("/etc")? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("java") {
            folders.push(entry.path());
        }
    }
    Ok((java, folders))
}
