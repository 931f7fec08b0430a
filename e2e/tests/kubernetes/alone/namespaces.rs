//! What protects a Cluster while the operator is down: the admission policies for its namespace, and the dates of its certificates.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Deployment, Namespace, Operator, Size, Turn, apply, checkout, cluster, delete, get, kubectl,
    list, patch, seen, until,
};

const LIMIT: Duration = Duration::from_secs(180);
const TINY: Size = Size { metas: 1, bookies: 1, brokers: 1 };

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn a_namespace_with_backups_is_deleted_only_with_an_annotation() -> Result<()> {
    let _alone = Turn::alone()?;
    Operator::installed()?;
    let (kept, preview) = (Namespace::create("kept")?, Namespace::create("preview")?);
    for namespace in [&kept, &preview] {
        apply(namespace.name(), &cluster(TINY).to_string())?;
    }
    for namespace in [&kept, &preview] {
        namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    }
    let ns = kept.name();
    let before = servers(ns)?;

    let operator = Deployment::with(0)?;
    reports_certificates(ns)?;
    let backups = json!({ "spec": { "backups": { "schedule": "@yearly", "claimName": "backups" } } });
    patch(ns, "cluster", CLUSTER, &backups)?;
    is_protected_by(ns, "keep-clusters")?;
    operator.end()?;
    until("the claims to be labelled", LIMIT, || {
        Ok((list(ns, "persistentvolumeclaims", "tidemill.dev/backups=true")?.len() == 2).then_some(()))
    })?;
    kept.looked_at()?;
    ensure!(servers(ns)? == before, "a pod or a StatefulSet was replaced");

    survives_uninstalling()?;
    let operator = Deployment::with(0)?;
    delete(ns, "cluster", CLUSTER, LIMIT)?;
    is_protected_by(ns, "keep-claims")?;
    let refused = kubectl(&["delete", "namespace", ns, "--wait=false"])?;
    ensure!(refused.code == Some(1), "{refused:?}");
    ensure!(get("default", "namespace", ns)?.is_some_and(|live| live["status"]["phase"] == "Active"));

    kubectl(&["annotate", "namespace", ns, "tidemill.dev/allow-deletion=true"])?.ok()?;
    kubectl(&["delete", "namespace", ns, preview.name(), "--timeout=100s"])?.ok()?;
    operator.end()?;
    seen(format!(
        "a namespace without backups is deleted, and one with them only when annotated: {}",
        refused.stderr.trim()
    ))
}

/// The UIDs of the StatefulSets and their pods.
fn servers(ns: &str) -> Result<Vec<Value>> {
    let objects = [list(ns, "statefulsets", "")?, list(ns, "pods", "statefulset.kubernetes.io/pod-name")?];
    Ok(objects.iter().flatten().map(|object| object["metadata"]["uid"].clone()).collect())
}

/// Waits, because admission reads a cache of the API server.
fn is_protected_by(ns: &str, policy: &str) -> Result<()> {
    until(&format!("{policy} to refuse the deletion"), LIMIT, || {
        let done = kubectl(&["delete", "namespace", ns, "--dry-run=server"])?;
        let advice = format!("kubectl annotate namespace {ns} tidemill.dev/allow-deletion=true");
        ensure!(done.stderr.contains(policy) && done.stderr.contains(&advice), "{done:?}");
        Ok(Some(()))
    })
}

/// A release without the policies stands for one that is uninstalled or rolled back, which the other tests could not bear.
fn survives_uninstalling() -> Result<()> {
    let chart = checkout("charts/tidemill-operator").display().to_string();
    for value in ["protectNamespaces=false", "protectNamespaces=true"] {
        let mut args = vec!["upgrade", "tidemill-operator", &chart, "--namespace", Operator::namespace()];
        args.extend(["--reuse-values", "--force-conflicts", "--set", value]);
        Operator::helm(&args)?.ok()?;
        for kind in ["validatingadmissionpolicy", "validatingadmissionpolicybinding"] {
            kubectl(&["get", kind, "tidemill-operator-keep-claims"])?.ok()?;
        }
    }
    Ok(())
}

fn reports_certificates(ns: &str) -> Result<()> {
    for pod in ["meta-0", "bookie-main-0", "broker-0"] {
        let path = format!("/api/v1/namespaces/{ns}/pods/{CLUSTER}-{pod}:7451/proxy/metrics");
        let page = kubectl(&["get", "--raw", &path])?.ok()?.stdout;
        for file in ["tls.crt", "ca.crt"] {
            let series =
                format!("tidemill_certificate_expiry_timestamp_seconds{{file=\"/etc/tidemill/tls/{file}\"");
            ensure!(page.contains(&series), "{pod} lacks {series}");
        }
    }
    Ok(())
}
