//! The verdict table: each row reached for real, and what kstatus and Argo CD make of it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tidemill_e2e::kube::{
    CLUSTER, Deployment, Namespace, Operator, Size, apply, argo, condition, get, kstatus, kubectl, patch,
    ready, seen, until,
};

const LIMIT: Duration = Duration::from_secs(120);

/// One row: Ready, Reconciling, Stalled, kstatus, Argo CD, and whether the operator has looked at the newest generation.
pub(crate) struct Row(
    &'static str,
    Option<&'static str>,
    Option<&'static str>,
    &'static str,
    &'static str,
    bool,
);

pub(crate) const NEVER: Row = Row("Unknown", None, None, "InProgress", "Progressing", false);
pub(crate) const WORKING: Row = Row("False", Some("True"), None, "InProgress", "Progressing", true);
/// A failure that is tried again: the same conditions, and the message says what failed.
pub(crate) const RETRYING: Row = WORKING;
pub(crate) const DONE: Row = Row("True", None, None, "Current", "Healthy", true);
pub(crate) const REJECTED: Row = Row("False", None, Some("True"), "Failed", "Degraded", true);
pub(crate) const PAUSED: Row = Row("True", None, None, "Current", "Suspended", true);
pub(crate) const UNSEEN: Row = Row("True", None, None, "InProgress", "Progressing", false);

pub(crate) fn judge(ns: &str, kind: &str, name: &str, what: &str, row: &Row) -> Result<()> {
    let object = until(&format!("{kind} {name}, {what}"), LIMIT, || {
        let object = get(ns, kind, name)?.context("it is not there")?;
        let status = |name: &str| condition(&object, name).map(|(status, ..)| status);
        let is = (status("Ready"), status("Reconciling"), status("Stalled"));
        let want = (Some(row.0.to_owned()), row.1.map(str::to_owned), row.2.map(str::to_owned));
        ensure!(is == want, "conditions are {is:?}, not {want:?}: {}", object["status"]);
        let looked = object["status"]["observedGeneration"] == object["metadata"]["generation"];
        ensure!(looked == row.5, "observedGeneration: {}", object["status"]);
        Ok(Some(object))
    })?;
    let verdicts = (kstatus(&object)?, argo(&script(kind), &object)?);
    ensure!(
        verdicts == (row.3.to_owned(), row.4.to_owned()),
        "{kind}, {what}: kstatus and Argo CD say {verdicts:?}, not {:?}\n{}",
        (row.3, row.4),
        object["status"]
    );
    let reason = condition(&object, "Ready").unwrap_or_default().1;
    seen(format!("{kind}, {what}: Ready={} {reason}; kstatus {}, Argo CD {}", row.0, row.3, row.4))
}

fn script(kind: &str) -> String {
    format!("examples/argocd/health/{kind}.lua")
}

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn every_row_of_the_verdict_table_is_judged_alike() -> Result<()> {
    Operator::installed()?;
    let namespace = Namespace::create("verdicts")?;
    let ns = namespace.name();
    let cluster = tidemill_e2e::kube::cluster(Size::SMALL);

    let stopped = Deployment::with(0)?;
    apply(ns, &cluster.to_string())?;
    judge(ns, "cluster", CLUSTER, "never looked at", &NEVER)?;
    stopped.end()?;
    judge(ns, "cluster", CLUSTER, "starting", &WORKING)?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT * 2)?;
    judge(ns, "cluster", CLUSTER, "done", &DONE)?;
    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "paused": true } }))?;
    until("the pause to be seen", LIMIT, || {
        let object = get(ns, "cluster", CLUSTER)?.unwrap_or_default();
        Ok(condition(&object, "Paused").filter(|_| ready(&object)))
    })?;
    judge(ns, "cluster", CLUSTER, "paused", &PAUSED)?;
    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "paused": false } }))?;
    judge(ns, "cluster", CLUSTER, "done again", &DONE)?;

    let stopped = Deployment::with(0)?;
    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "brokers": { "replicas": 2 } } }))?;
    judge(ns, "cluster", CLUSTER, "changed while the operator is down", &UNSEEN)?;
    stopped.end()?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;

    // Nobody may start a pod: the only member of the quorum stays away, and what needs it is tried again and again.
    let quota = json!({
        "apiVersion": "v1",
        "kind": "ResourceQuota",
        "metadata": { "name": "no-pods" },
        "spec": { "hard": { "pods": "0" } },
    });
    apply(ns, &quota.to_string())?;
    until("the quota to take effect", LIMIT, || {
        Ok(get(ns, "resourcequota", "no-pods")?.filter(|quota| quota["status"]["used"].is_object()))
    })?;
    let meta = namespace.pods("meta")?.pop().context("no quorum")?;
    kubectl(&["delete", "pod", &meta, "-n", ns, "--grace-period=0", "--force"])?.ok()?;
    judge(ns, "cluster", CLUSTER, "its quorum is away", &RETRYING)?;
    until("the status to name the quota", LIMIT, || {
        let object = get(ns, "cluster", CLUSTER)?.unwrap_or_default();
        Ok(condition(&object, "MetaReady")
            .filter(|(.., message)| message.contains("exceeded quota: no-pods")))
    })?;
    kubectl(&["delete", "resourcequota", "no-pods", "-n", ns])?.ok()?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;

    // The definition cannot compute the value of a duration with several parts.
    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "config": { "meta.tick-ms": "1h 30m" } } }))?;
    judge(ns, "cluster", CLUSTER, "a spec that no rule of the definition refuses", &REJECTED)?;
    let says =
        get(ns, "cluster", CLUSTER)?.and_then(|object| condition(&object, "Stalled")).unwrap_or_default().2;
    ensure!(says.contains("spec.config[meta.tick-ms]"), "it does not name the field: {says}");
    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "config": { "meta.tick-ms": null } } }))?;
    judge(ns, "cluster", CLUSTER, "put right", &DONE)
}
