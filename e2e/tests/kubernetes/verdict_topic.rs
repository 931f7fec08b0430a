//! The verdict table for Topics, and the rows for ConsumerGroups that need an operator or brokers that are gone: each reached for real.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tidemill_e2e::kube::{
    CLUSTER, Deployment, Namespace, Operator, Size, apply, cluster, condition, delete, get, kubectl, patch,
    ready, topic, until,
};

use crate::groups::group;
use crate::merge::merged;
use crate::verdict::{DONE, NEVER, PAUSED, REJECTED, RETRYING, UNSEEN, WORKING, judge};

const LIMIT: Duration = Duration::from_secs(240);

#[test]
fn every_row_of_the_verdict_table_is_judged_alike_for_topics() -> Result<()> {
    Operator::installed()?;
    let namespace = Namespace::create("verdicts-topic")?;
    let ns = namespace.name();
    let says = |row, what: &str| judge(ns, "topic", "orders", what, row);
    let group_says = |row, what: &str| judge(ns, "consumergroup", "billing", what, row);

    let stopped = Deployment::with(0)?;
    apply(ns, &topic("orders", 1).to_string())?;
    apply(ns, &group("billing", &json!({})).to_string())?;
    says(&NEVER, "never looked at")?;
    group_says(&NEVER, "never looked at")?;
    stopped.end()?;
    says(&WORKING, "its Cluster is not there")?;
    apply(ns, &cluster(Size::SMALL).to_string())?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    says(&DONE, "done")?;
    group_says(&DONE, "done")?;
    from_elsewhere(ns)?;

    patch(ns, "topic", "orders", &json!({ "spec": { "paused": true } }))?;
    until("the pause to be seen", LIMIT, || {
        let object = get(ns, "topic", "orders")?.unwrap_or_default();
        Ok(condition(&object, "Paused").filter(|_| ready(&object)))
    })?;
    says(&PAUSED, "paused")?;
    patch(ns, "topic", "orders", &json!({ "spec": { "paused": false } }))?;
    says(&DONE, "done again")?;

    let stopped = Deployment::with(0)?;
    patch(ns, "topic", "orders", &json!({ "spec": { "partitions": 2 } }))?;
    patch(ns, "consumergroup", "billing", &json!({ "spec": { "startAt": "latest" } }))?;
    says(&UNSEEN, "changed while the operator is down")?;
    group_says(&UNSEEN, "changed while the operator is down")?;
    stopped.end()?;
    says(&DONE, "grown")?;
    group_says(&DONE, "configured anew")?;

    patch(ns, "topic", "orders", &json!({ "spec": { "offload": { "enabled": true } } }))?;
    says(&REJECTED, "asks for offload without a bucket")?;
    let why = get(ns, "topic", "orders")?.and_then(|object| condition(&object, "Stalled"));
    let why = why.context("no reason")?.2;
    ensure!(why.contains("spec.offload"), "it does not name the field: {why}");
    patch(ns, "topic", "orders", &json!({ "spec": { "offload": null } }))?;
    says(&DONE, "put right")?;

    without_brokers(&namespace, || {
        patch(ns, "topic", "orders", &json!({ "spec": { "partitions": 3 } }))?;
        patch(ns, "consumergroup", "billing", &json!({ "spec": { "startAt": "earliest" } }))?;
        says(&RETRYING, "no broker answers")?;
        group_says(&RETRYING, "no broker answers")
    })?;
    says(&DONE, "a broker is back")?;
    group_says(&DONE, "a broker is back")
}

/// A Topic of a namespace that the Cluster does not allow is refused, and the message says what to change.
fn from_elsewhere(cluster: &str) -> Result<()> {
    const ELSEWHERE: &str = "default";
    let name = format!("stranger-of-{cluster}");
    let there = json!({ "spec": { "clusterRef": { "namespace": cluster } } });
    apply(ELSEWHERE, &merged(&topic(&name, 1), &there).to_string())?;
    let judged =
        judge(ELSEWHERE, "topic", &name, "in a namespace that its Cluster does not allow", &REJECTED);
    let object = get(ELSEWHERE, "topic", &name)?.unwrap_or_default();
    delete(ELSEWHERE, "topic", &name, LIMIT)?;
    judged?;
    let (_, reason, says) = condition(&object, "Ready").context("no Ready")?;
    ensure!(reason == "NotAllowed" && says.contains("spec.access.topicNamespaces"), "{reason}: {says}");
    Ok(())
}

/// Does something while the Cluster has no broker.
fn without_brokers(namespace: &Namespace, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let ns = namespace.name();
    // Paused, or the operator would bring it back.
    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "paused": true } }))?;
    until("the pause to be seen", LIMIT, || {
        let object = get(ns, "cluster", CLUSTER)?.unwrap_or_default();
        Ok(condition(&object, "Paused"))
    })?;
    let set = format!("{CLUSTER}-broker");
    kubectl(&["scale", "statefulset", &set, "-n", ns, "--replicas=0"])?.ok()?;
    until("the broker's end", LIMIT, || Ok(namespace.pods("broker")?.is_empty().then_some(())))?;
    work()?;
    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "paused": false } }))?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT).map(drop)
}
