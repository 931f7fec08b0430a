//! A GitOps tool can delete a Topic that Git still declares, so an alert comes before the purge.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{CLUSTER, Namespace, Operator, Size, apply, delete, exec, seen, topic, until};

use crate::merge::merged;

const LIMIT: Duration = Duration::from_secs(240);
const HOUR_MS: u64 = 3_600_000;

/// Waits until the topic is deleted, and checks that the metric announces its purge in this many hours.
fn check_announced(ns: &str, hours: u64) -> Result<()> {
    let purge_at_ms = until("the topic to be deleted", LIMIT, || {
        let describe = ["tidemill", "topic", "describe", "orders", "-o", "json"];
        let described = exec(ns, &format!("{CLUSTER}-broker-0"), &describe, b"")?.ok()?.stdout;
        Ok(serde_json::from_str::<Value>(&described)?["purgeAtMs"].as_u64())
    })?;
    let now_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_secs() * 1000;
    let left_ms = purge_at_ms.saturating_sub(now_ms);
    ensure!(
        (left_ms + HOUR_MS / 2) / HOUR_MS == hours,
        "the topic is purged in {} minutes",
        left_ms / 60_000
    );
    until("the metric of the purge", LIMIT, || Ok((metric(ns)? == purge_at_ms / 1000).then_some(())))
}

fn metric(ns: &str) -> Result<u64> {
    Operator::sum(&format!("topic_purge_timestamp_seconds{{cluster_namespace=\"{ns}\""))
}

#[test]
#[ignore = "waits for two of the operator's sweeps: cargo xtask e2e --full"]
fn the_purge_of_a_topic_from_git_is_announced_and_obeys_its_delay() -> Result<()> {
    let namespace = Namespace::with_cluster("purge", Size::SMALL)?;
    let ns = namespace.name();
    let labels = json!({ "kustomize.toolkit.fluxcd.io/name": "apps" });
    let fields = json!({ "metadata": { "labels": labels }, "spec": { "purgeAfter": "1h" } });
    let manifest = merged(&topic("orders", 2), &fields).to_string();
    apply(ns, &manifest)?;
    let id = namespace.wait_ready("tmt", "orders", LIMIT)?["status"]["topicId"].take();
    delete(ns, "tmt", "orders", LIMIT)?;
    check_announced(ns, 1)?;

    apply(ns, &manifest)?;
    ensure!(namespace.wait_ready("tmt", "orders", LIMIT)?["status"]["topicId"] == id, "it is a new topic");
    until("the metric to end", LIMIT, || Ok((metric(ns)? == 0).then_some(())))?;
    seen(
        "a deleted Topic with Flux's label had its own delay and a metric before its purge, and was restored",
    )
}

/// The name of this module selects the test for `--gitops`.
mod gitops {
    use anyhow::{Context, Result};
    use serde_json::json;
    use tidemill_e2e::kube::{Namespace, Size, get, patch, seen, topic, until};

    use super::{LIMIT, check_announced};
    use crate::{flux::Flux, merge::merged};

    #[test]
    #[ignore = "needs Flux's controllers: cargo xtask e2e --gitops"]
    fn flux_with_force_does_not_purge_a_declared_topic_in_silence() -> Result<()> {
        let namespace = Namespace::with_cluster("force", Size::SMALL)?;
        let ns = namespace.name();
        let flux = Flux::start(ns)?;
        flux.put("apps/orders.yaml", &topic("orders", 2).to_string())?;
        flux.point(ns, "./apps")?;
        flux.synced(ns, true)?;
        let kind = "kustomizations.kustomize.toolkit.fluxcd.io";
        patch(ns, kind, "gitops", &json!({ "spec": { "force": true } }))?;

        let invalid = json!({ "spec": { "replication": { "copies": 2, "ackQuorum": 3 } } });
        flux.put("apps/orders.yaml", &merged(&topic("orders", 2), &invalid).to_string())?;
        let failure = flux.synced(ns, false)?;
        until("Flux to delete the Topic", LIMIT, || Ok(get(ns, "tmt", "orders")?.is_none().then_some(())))?;
        check_announced(ns, 72).context("Flux deleted the Topic while Git declares it")?;
        seen(format!("Flux deleted a declared Topic, and the metric announced its purge: {failure}"))
    }
}
