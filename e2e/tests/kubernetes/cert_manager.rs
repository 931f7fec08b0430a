//! cert-manager's controllers, run on this machine, and the objects that they take.

use std::{
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tidemill_e2e::kube::{apply, get, kubectl, until};

use crate::merge::merged;

const LIMIT: Duration = Duration::from_secs(120);

/// Only one may run at a time, because it serves all namespaces.
pub(crate) struct CertManager {
    process: Child,
    /// Where the Secrets of ClusterIssuers are.
    namespace: String,
    log: tempfile::NamedTempFile,
}

impl CertManager {
    pub(crate) fn start(namespace: &str) -> Result<Self> {
        let program = std::env::var_os("TIDEMILL_E2E_CERT_MANAGER");
        let program = PathBuf::from(program.context("`cargo xtask e2e --full` builds cert-manager")?);
        let definitions = program.with_extension("yaml").display().to_string();
        kubectl(&["apply", "--server-side", "-f", &definitions])?.ok()?;
        kubectl(&["wait", "--for=condition=Established", "-f", &definitions])?.ok()?;
        let log = tempfile::NamedTempFile::new()?;
        let process =
            Command::new(program).arg(namespace).stdin(Stdio::null()).stderr(log.reopen()?).spawn()?;
        Ok(Self { process, namespace: namespace.to_owned(), log })
    }

    /// Creates an Issuer or ClusterIssuer with a new root CA. Its Secret has the same name.
    pub(crate) fn create_issuer(&self, kind: &str, name: &str) -> Result<()> {
        let signer = object("Issuer", "self-signed", &json!({ "selfSigned": {} }));
        apply(&self.namespace, &signer.to_string())?;
        let root = json!({ "isCA": true, "commonName": name, "issuerRef": { "name": "self-signed" } });
        Self::issue(&self.namespace, name, &root)?;
        apply(&self.namespace, &object(kind, name, &json!({ "ca": { "secretName": name } })).to_string())
    }

    /// Creates a Certificate, and waits for its Secret of the same name.
    pub(crate) fn issue(namespace: &str, name: &str, spec: &Value) -> Result<()> {
        let spec = merged(spec, &json!({ "secretName": name }));
        apply(namespace, &object("Certificate", name, &spec).to_string())?;
        until(&format!("the Secret {name}"), LIMIT, || get(namespace, "secret", name)).map(drop)
    }

    pub(crate) fn last_lines(&self) -> String {
        let log = std::fs::read_to_string(self.log.path()).unwrap_or_else(|e| e.to_string());
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(10)..].join("\n")
    }
}

impl Drop for CertManager {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

fn object(kind: &str, name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": "cert-manager.io/v1", "kind": kind, "metadata": { "name": name }, "spec": spec })
}
