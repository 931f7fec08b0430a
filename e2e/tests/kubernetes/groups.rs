//! ConsumerGroups: every row of the verdict table, resets that happen once, claims, deletion, and a quiet steady state.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Job, Namespace, Operator, Size, apply, argo, client, cluster, condition, delete, get, kstatus,
    kubectl, patch, produce_numbers, ready, seen, until,
};

use crate::merge::merged;

const LIMIT: Duration = Duration::from_secs(180);
const SCRIPT: &str = "examples/argocd/health/consumergroup.lua";

pub(crate) fn group(name: &str, change: &Value) -> Value {
    let base = json!({
        "apiVersion": "tidemill.dev/v1alpha1",
        "kind": "ConsumerGroup",
        "metadata": { "name": name },
        "spec": { "clusterRef": { "name": CLUSTER }, "topics": ["orders"], "startAt": "earliest" },
    });
    merged(&base, &json!({ "spec": change }))
}

/// Waits for a reason of Ready in the newest generation, and for what the judges have to make of it.
fn judged(ns: &str, name: &str, reason: &str, verdicts: (&str, &str)) -> Result<Value> {
    let object = until(&format!("group {name}: {reason}"), LIMIT, || {
        let object = get(ns, "consumergroup", name)?.context("it is not there")?;
        let looked = object["status"]["observedGeneration"] == object["metadata"]["generation"];
        let is = condition(&object, if reason == "Paused" { "Paused" } else { "Ready" });
        ensure!(looked && is.is_some_and(|(_, r, _)| r == reason), "{}", object["status"]);
        Ok(Some(object))
    })?;
    let found = (kstatus(&object)?, argo(SCRIPT, &object)?);
    ensure!(
        found == (verdicts.0.to_owned(), verdicts.1.to_owned()),
        "{reason}: {found:?}\n{}",
        object["status"]
    );
    seen(format!("ConsumerGroup, {reason}: kstatus {}, Argo CD {}", found.0, found.1))?;
    Ok(object)
}

/// How many lines the group gets that reads to the end.
fn read(ns: &str, group: &str) -> Result<usize> {
    let group = format!("--group={group}");
    let args = ["consume", "orders", group.as_str(), "--until-end"];
    let printed = client(ns, CLUSTER, &args, "", LIMIT)?;
    Ok(printed.lines().filter(|l| l.parse::<u32>().is_ok()).count())
}

const DONE: (&str, &str) = ("Current", "Healthy");
const WORKING: (&str, &str) = ("InProgress", "Progressing");
const REJECTED: (&str, &str) = ("Failed", "Degraded");

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn a_consumer_group_is_configured_judged_and_reset_once() -> Result<()> {
    Operator::installed()?;
    let namespace = Namespace::create("groups")?;
    let ns = namespace.name();
    // Before its Cluster is there.
    apply(ns, &group("billing", &json!({})).to_string())?;
    judged(ns, "billing", "WaitingForCluster", WORKING)?;
    apply(ns, &cluster(Size::SMALL).to_string())?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT * 2)?;
    judged(ns, "billing", "Ready", DONE)?;
    namespace.add_topic("orders", 2)?;
    produce_numbers(ns, CLUSTER, "orders", 1..=1000, LIMIT)?;
    ensure!(
        read(ns, "billing")? == 1000 && read(ns, "billing")? == 0,
        "the group does not read as configured"
    );

    // What only the operator can refuse is a permanent condition.
    let twice = json!({ "a": ["orders/0", "orders/2"], "b": ["orders/1", "orders/2"] });
    apply(ns, &group("jobs", &json!({ "assignment": { "static": twice } })).to_string())?;
    let object = judged(ns, "jobs", "InvalidSpec", REJECTED)?;
    ensure!(
        condition(&object, "Stalled")
            .is_some_and(|(s, _, m)| s == "True" && m.contains("spec.assignment.static"))
    );

    // A queue on the same topic has all of its records waiting.
    apply(ns, &group("backlog", &json!({ "mode": "Queue" })).to_string())?;
    judged(ns, "backlog", "Ready", DONE)?;
    until("the state and lag of a queue", LIMIT, || {
        let object = get(ns, "consumergroup", "backlog")?.unwrap_or_default();
        let status = &object["status"];
        ensure!(status["state"] == "Waiting" && status["lagBucket"] == "<100k", "{status}");
        Ok(Some(()))
    })?;

    // One wins, the other says whom it lost to.
    apply(ns, &group("rival", &json!({ "groupName": "billing" })).to_string())?;
    let object = judged(ns, "rival", "Conflict", REJECTED)?;
    let says = condition(&object, "Ready").unwrap_or_default().2;
    ensure!(says.contains(&format!("ConsumerGroup {ns}/billing")), "{says}");

    // A reset, once: by the object, by the same object made anew, and after the operator's death.
    let reset = json!({ "reset": { "id": "r1", "to": "earliest" } });
    apply(ns, &group("billing", &reset).to_string())?;
    let done = |id: &str| {
        until("the reset", LIMIT, || {
            let object = get(ns, "consumergroup", "billing")?.unwrap_or_default();
            ensure!(ready(&object) && object["status"]["lastReset"]["id"] == id, "{}", object["status"]);
            Ok(Some(()))
        })
    };
    done("r1")?;
    ensure!(read(ns, "billing")? == 1000, "it was not reset");
    Operator::kill()?;
    delete(ns, "consumergroup", "billing", LIMIT)?;
    // The rival takes over by itself: the holder's object is gone without a word.
    judged(ns, "rival", "Ready", DONE)?;
    delete(ns, "consumergroup", "rival", LIMIT)?;
    apply(ns, &group("billing", &reset).to_string())?;
    done("r1")?;
    ensure!(read(ns, "billing")? == 0, "a reset that was done happened again");

    // Paused, then another reset that waits for a member to go.
    patch(ns, "consumergroup", "billing", &json!({ "spec": { "paused": true } }))?;
    judged(ns, "billing", "Paused", ("Current", "Suspended"))?;
    let args = ["consume", "orders", "--group=billing"];
    let member = Job::start(ns, "member", CLUSTER, &args, "")?;
    until("the member", LIMIT, || {
        let args = ["group", "describe", "billing", "-o", "json"];
        let shown = client(ns, CLUSTER, &args, "", LIMIT)?;
        ensure!(shown.contains("\"stable\""), "{shown}");
        Ok(Some(()))
    })?;
    let waits = json!({ "paused": false, "reset": { "id": "r2", "to": "latest" } });
    apply(ns, &group("billing", &waits).to_string())?;
    judged(ns, "billing", "WaitingForEmptyGroup", WORKING)?;
    until("state and members in the status", LIMIT, || {
        let object = get(ns, "consumergroup", "billing")?.unwrap_or_default();
        ensure!(
            object["status"]["members"] == 1 && object["status"]["state"] == "Stable",
            "{}",
            object["status"]
        );
        Ok(Some(()))
    })?;
    kubectl(&["delete", "pod", "member", "-n", ns, "--grace-period=1"])?.ok()?;
    drop(member);
    done("r2")?;

    // It goes with its offsets when it says so; the claim of a retained one is no obstacle.
    patch(ns, "consumergroup", "billing", &json!({ "spec": { "deletionPolicy": "Delete" } }))?;
    until("the finalizer", LIMIT, || {
        let object = get(ns, "consumergroup", "billing")?.unwrap_or_default();
        Ok(object["metadata"]["finalizers"].is_array().then_some(()))
    })?;
    delete(ns, "consumergroup", "billing", LIMIT)?;
    let printed = client(ns, CLUSTER, &["group", "list", "-o", "name"], "", LIMIT)?;
    ensure!(!printed.lines().any(|l| l == "billing"), "{printed}");
    seen(
        "a group reset once across an operator's death and its object's re-creation; deleted with its offsets",
    )
}
