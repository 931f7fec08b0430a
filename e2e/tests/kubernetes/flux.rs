//! Flux's controllers for sources, kustomize and Helm, and a bucket from which they reconcile.

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{apply, condition, get, kubectl, until};
use tidemill_e2e::request;

const LIMIT: Duration = Duration::from_secs(300);
/// The name of the bucket, of its Bucket, and of the Kustomization that [`Flux::point`] creates.
pub(crate) const BUCKET: &str = "gitops";
pub(crate) const BUCKETS: &str = "buckets.source.toolkit.fluxcd.io";
pub(crate) const CHARTS: &str = "helmcharts.source.toolkit.fluxcd.io";
pub(crate) const KUSTOMIZATIONS: &str = "kustomizations.kustomize.toolkit.fluxcd.io";
pub(crate) const RELEASES: &str = "helmreleases.helm.toolkit.fluxcd.io";
const CONTROLLERS: [&str; 3] = ["source-controller", "kustomize-controller", "helm-controller"];
/// The bucket's server takes changes of what is there from signed requests only, and believes any signature.
const SIGNED: &str = "?Signature=test";

/// The controllers and a bucket.
pub(crate) struct Flux {
    namespace: String,
    processes: Vec<Child>,
    bucket: u16,
    folder: tempfile::TempDir,
}

impl Flux {
    /// Starts them, as the administrator.
    pub(crate) fn start(namespace: &str) -> Result<Self> {
        let tools = PathBuf::from(std::env::var_os("TIDEMILL_E2E_GITOPS").context(
            "TIDEMILL_E2E_GITOPS names the folder with Flux's controllers: `cargo xtask e2e --gitops` builds them",
        )?);
        kubectl(&["apply", "--server-side", "-f", &tools.join("crds").display().to_string()])?.ok()?;
        let mut flux = Self {
            namespace: namespace.to_owned(),
            processes: Vec::new(),
            bucket: free()?,
            folder: tempfile::tempdir()?,
        };
        let bucket = flux.bucket.to_string();
        flux.run(
            Command::new(tools.join("venv/bin/moto_server")).args(["-H", "127.0.0.1", "-p", &bucket]),
            "bucket",
        )?;
        until("the bucket", LIMIT, || {
            let (code, body) =
                request(([127, 0, 0, 1], flux.bucket).into(), "PUT", &format!("/{BUCKET}"), "")?;
            ensure!(code == 200, "{code}: {body}");
            Ok(Some(()))
        })?;
        let storage = free()?;
        for name in CONTROLLERS {
            let address = |port: u16| format!("127.0.0.1:{port}");
            let mut command = Command::new(tools.join(name));
            command
                .arg(format!("--metrics-addr={}", address(free()?)))
                .arg(format!("--health-addr={}", address(free()?)))
                .args(["--events-addr=", "--enable-leader-election=false"])
                .env("RUNTIME_NAMESPACE", namespace);
            if name == "source-controller" {
                let folder = flux.folder.path().join("storage");
                std::fs::create_dir(&folder)?;
                command
                    .arg(format!("--storage-path={}", folder.display()))
                    .arg(format!("--storage-addr={}", address(storage)))
                    .arg(format!("--storage-adv-addr={}", address(storage)));
            }
            flux.run(&mut command, name)?;
        }
        Ok(flux)
    }

    fn run(&mut self, command: &mut Command, name: &str) -> Result<()> {
        let log = std::fs::File::create(self.folder.path().join(format!("{name}.log")))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.processes.push(command.spawn().with_context(|| name.to_owned())?);
        Ok(())
    }

    /// Puts a file into the bucket.
    pub(crate) fn put(&self, name: &str, text: &str) -> Result<()> {
        let (code, body) =
            request(([127, 0, 0, 1], self.bucket).into(), "PUT", &format!("/{BUCKET}/{name}{SIGNED}"), text)?;
        ensure!(code == 200, "{code}: {body}");
        Ok(())
    }

    /// Takes a file out of the bucket.
    pub(crate) fn remove(&self, name: &str) -> Result<()> {
        let (code, body) = request(
            ([127, 0, 0, 1], self.bucket).into(),
            "DELETE",
            &format!("/{BUCKET}/{name}{SIGNED}"),
            "",
        )?;
        ensure!(code == 204, "{code}: {body}");
        Ok(())
    }

    /// Tells the controllers to reconcile a folder of the bucket.
    pub(crate) fn point(&self, ns: &str, path: &str) -> Result<()> {
        self.create_sync(ns, path, Some(ns))
    }

    /// Like [`Self::point`], for manifests that name their own namespaces.
    pub(crate) fn point_across_namespaces(&self, ns: &str, path: &str) -> Result<()> {
        self.create_sync(ns, path, None)
    }

    fn create_sync(&self, ns: &str, path: &str, target_namespace: Option<&str>) -> Result<()> {
        let objects = json!({
            "apiVersion": "v1",
            "kind": "List",
            "items": [
                {
                    "apiVersion": "v1",
                    "kind": "Secret",
                    "metadata": { "name": BUCKET },
                    "stringData": { "accesskey": "access", "secretkey": "secret-key" },
                },
                {
                    "apiVersion": "source.toolkit.fluxcd.io/v1",
                    "kind": "Bucket",
                    "metadata": { "name": BUCKET },
                    "spec": {
                        "provider": "generic",
                        "bucketName": BUCKET,
                        "endpoint": format!("127.0.0.1:{}", self.bucket),
                        "insecure": true,
                        "interval": "1h",
                        "secretRef": { "name": BUCKET },
                    },
                },
                {
                    "apiVersion": "kustomize.toolkit.fluxcd.io/v1",
                    "kind": "Kustomization",
                    "metadata": { "name": BUCKET },
                    "spec": {
                        "interval": "1h",
                        "retryInterval": "10s",
                        "timeout": "4m",
                        "prune": true,
                        "wait": true,
                        "path": path,
                        "targetNamespace": target_namespace,
                        "sourceRef": { "kind": "Bucket", "name": BUCKET },
                    },
                },
            ],
        });
        apply(ns, &objects.to_string())
    }

    /// Asks for a reconciliation of both and waits for its verdict; answers its message.
    pub(crate) fn synced(&self, ns: &str, well: bool) -> Result<String> {
        let is =
            |object: &Value, status: &str| condition(object, "Ready").is_some_and(|ready| ready.0 == status);
        let bucket = self.reconciled(ns, BUCKETS, BUCKET, &|bucket| is(bucket, "True"))?;
        let fits = |object: &Value| {
            is(object, if well { "True" } else { "False" })
                && object["status"]["lastAttemptedRevision"] == bucket["status"]["artifact"]["revision"]
        };
        let object = self.reconciled(ns, KUSTOMIZATIONS, BUCKET, &fits)?;
        Ok(condition(&object, "Ready").unwrap_or_default().2)
    }

    /// Asks for a reconciliation of one object, and returns the object once it has a verdict and `fits`.
    pub(crate) fn reconciled(
        &self,
        ns: &str,
        kind: &str,
        name: &str,
        fits: &dyn Fn(&Value) -> bool,
    ) -> Result<Value> {
        let token = uuid::Uuid::new_v4().to_string();
        let annotation = format!("reconcile.fluxcd.io/requestedAt={token}");
        kubectl(&["annotate", "--overwrite", "-n", ns, kind, name, &annotation])?.ok()?;
        until(&format!("{kind} {name} to be reconciled"), LIMIT, || {
            let object = get(ns, kind, name)?.context("it is gone")?;
            let handled = object["status"]["lastHandledReconcileAt"] == token.as_str();
            let verdict = condition(&object, "Ready").context("no verdict yet")?;
            ensure!(
                handled && verdict.0 != "Unknown" && fits(&object),
                "{}\n{}",
                object["status"],
                self.logs()
            );
            Ok(Some(object))
        })
    }

    fn logs(&self) -> String {
        let mut text = String::new();
        for name in ["bucket"].into_iter().chain(CONTROLLERS) {
            let log =
                std::fs::read_to_string(self.folder.path().join(format!("{name}.log"))).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            text.push_str(&format!("--- {name}\n{}\n", lines[lines.len().saturating_sub(5)..].join("\n")));
        }
        text
    }
}

impl Drop for Flux {
    fn drop(&mut self) {
        // Their finalizers are the controllers': without these the namespace would stay for ever.
        for kind in [KUSTOMIZATIONS, RELEASES, CHARTS, BUCKETS] {
            drop(kubectl(&["delete", kind, "--all", "-n", &self.namespace, "--timeout=60s"]));
        }
        for process in &mut self.processes {
            drop(process.kill());
            drop(process.wait());
        }
    }
}

fn free() -> Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}
