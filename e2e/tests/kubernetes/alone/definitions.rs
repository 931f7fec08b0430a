//! Rule 14: the operator starts before its definitions exist, waits, and says so; an older definition makes it warn.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tidemill_e2e::kube::{
    Namespace, Operator, Size, Turn, apply, checkout, kubectl, kubectl_with, list, seen, until,
};

const LIMIT: Duration = Duration::from_secs(180);
const KINDS: [&str; 3] = ["clusters", "topics", "consumergroups"];

#[test]
#[ignore = "takes every object of the three kinds away: cargo xtask e2e --full"]
fn rule_14_an_operator_without_its_definitions_waits_for_them() -> Result<()> {
    ensure!(
        std::env::var_os("TIDEMILL_E2E_XTASK").is_some(),
        "this deletes the definitions, and with them all objects: it runs on the cluster that `cargo xtask e2e` starts"
    );
    let _alone = Turn::alone()?;
    Operator::installed()?;
    for kind in KINDS {
        let name = format!("{kind}.tidemill.dev");
        kubectl(&["annotate", "crd", &name, "tidemill.dev/allow-deletion=true"])?.ok()?;
        kubectl_with(&["delete", "crd", &name, "--timeout=120s"], b"", LIMIT)?.ok()?;
    }
    let says = without_definitions();
    // Whatever came of it, other tests need them.
    let chart = checkout("charts/tidemill-crds").display().to_string();
    let place = ["--namespace", Operator::namespace(), "--wait", "--timeout=2m"];
    Operator::helm(&[&["upgrade", "tidemill-crds", chart.as_str()][..], &place[..]].concat())?.ok()?;
    let says = says?;
    Namespace::with_cluster("defined", Size::SMALL)?;
    seen(format!("an operator without definitions: {says}; installed while it ran: a Cluster is Ready"))
}

#[test]
fn a_definition_is_not_deleted_without_an_annotation() -> Result<()> {
    let _alone = Turn::alone()?;
    Operator::installed()?;
    // Waits, because admission reads a cache of the API server.
    let refusal = until("the policy to refuse the deletion", LIMIT, || {
        let done = kubectl(&["delete", "crd", "topics.tidemill.dev", "--dry-run=server"])?;
        let advice = "kubectl annotate crd topics.tidemill.dev tidemill.dev/allow-deletion=true";
        ensure!(done.code == Some(1) && done.stderr.contains(advice), "{done:?}");
        Ok(Some(done.stderr))
    })?;
    seen(format!("the deletion of a definition is refused: {}", refusal.trim()))
}

/// What a new operator waits for.
fn without_definitions() -> Result<String> {
    let system = Operator::namespace();
    kubectl(&["delete", "pods", "--all", "-n", system])?.ok()?;
    until("the operator to say what it waits for", LIMIT, || {
        let pods = list(system, "pods", "")?;
        let ip = pods.first().and_then(|pod| pod["status"]["podIP"].as_str()).context("no address yet")?;
        let address: SocketAddr = format!("{ip}:7451").parse()?;
        let (code, body) = tidemill_e2e::get(address, "/readyz")?;
        ensure!(code == 503 && body.contains("tidemill-crds"), "{code}: {body}");
        Ok(Some(body.trim().to_owned()))
    })
}

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn rule_14_an_operator_says_what_an_older_definition_lacks() -> Result<()> {
    const NAME: &str = "consumergroups.tidemill.dev";
    const FIELD: &str = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/paused";
    ensure!(
        std::env::var_os("TIDEMILL_E2E_XTASK").is_some(),
        "this test removes a field from a CRD, so it runs only on the cluster that `cargo xtask e2e` starts"
    );
    let _alone = Turn::alone()?;
    Operator::installed()?;
    // Something to look at: an operator has compared the definitions before its first pass.
    let namespace = Namespace::create("older")?;
    let waits = json!({
        "apiVersion": "tidemill.dev/v1alpha1",
        "kind": "ConsumerGroup",
        "metadata": { "name": "waits" },
        "spec": { "clusterRef": { "name": "none" }, "topics": ["orders"] },
    });
    apply(namespace.name(), &waits.to_string())?;
    let change = |change: &serde_json::Value| {
        kubectl(&["patch", "crd", NAME, "--type=json", "-p", &json!([change]).to_string()])?.ok().map(drop)
    };
    let definition: serde_json::Value =
        serde_json::from_str(&kubectl(&["get", "crd", NAME, "-o", "json"])?.ok()?.stdout)?;
    let field = definition.pointer(FIELD).context("the definition has no such field")?;
    ensure!(Operator::sum("old_definitions")? == 0, "a definition is old already");
    change(&json!({ "op": "remove", "path": FIELD }))?;
    let says = Operator::restart().and_then(|()| told());
    // Whatever came of it, other tests need the field.
    change(&json!({ "op": "add", "path": FIELD, "value": field }))?;
    let says = says?;
    Operator::restart()?;
    ensure!(Operator::sum("old_definitions")? == 0, "the definition is whole again, and still called old");
    seen(format!("a definition without one of its fields: {says}"))
}

/// What an operator says that has found an old definition.
fn told() -> Result<String> {
    ensure!(Operator::sum("old_definitions")? == 1, "the metric counts no old definition");
    // The one before may still be there, and says nothing of it.
    let line = until("the warning", LIMIT, || {
        let log = kubectl(&[
            "logs",
            "-n",
            Operator::namespace(),
            "--selector=app.kubernetes.io/name=tidemill-operator",
            "--tail=-1",
        ])?;
        let said = log.ok()?.stdout;
        let line = said.lines().find(|line| line.contains("older than this operator"));
        Ok(Some(line.context(said.clone())?.to_owned()))
    })?;
    ensure!(line.contains(".spec.paused") && line.contains("tidemill-crds"), "{line}");
    Ok(line.trim().to_owned())
}
