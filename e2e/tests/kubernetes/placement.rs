//! A Topic's placement, and volumes that cannot be expanded.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Operator, Size, apply, client, cluster, condition, get, patch, produce_numbers,
    ready, refused, seen, topic, until,
};

use crate::merge::merged;

const LIMIT: Duration = Duration::from_secs(300);

fn pool(name: &str, replicas: u8, size: &str) -> Value {
    json!({ "name": name, "replicas": replicas, "storage": { "size": size, "class": "fixed-size" } })
}

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn topics_are_placed_while_a_volume_cannot_grow() -> Result<()> {
    Operator::installed()?;
    let class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": { "name": "fixed-size" },
        "provisioner": "kubernetes.io/host-path",
    });
    apply("default", &class.to_string())?;
    let with_pools = |main: Value| {
        let base = cluster(Size { brokers: 2, ..Size::SMALL });
        merged(&base, &json!({ "spec": { "bookiePools": [main, pool("fast", 1, "1Gi")] } }))
    };
    let namespace = Namespace::with("placement", &with_pools(pool("main", 1, "1Gi")))?;
    let ns = namespace.name();

    // The larger size cannot be applied. The additional bookie can.
    apply(ns, &with_pools(pool("main", 2, "2Gi")).to_string())?;
    let message = until("the Cluster to name the cause", LIMIT, || {
        let object = get(ns, "tmc", CLUSTER)?.context("the Cluster is gone")?;
        let (_, reason, message) = condition(&object, "Stalled").context("it is not stalled")?;
        ensure!(reason == "VolumeNotExpandable", "{reason}: {message}");
        ensure!(object["status"]["pools"][0]["ready"] == 2, "{}", object["status"]["pools"]);
        Ok(Some(message))
    })?;
    ensure!(message.contains("storage class fixed-size") && message.contains("back to 1Gi"), "{message}");

    placed(&namespace)?;

    let too_small = refused(ns, &with_pools(pool("main", 2, "512Mi")).to_string())?;
    ensure!(too_small.contains("can grow but not shrink"), "{too_small}");
    apply(ns, &with_pools(pool("main", 2, "1Gi")).to_string())?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    seen(format!("the old size was accepted again after: {message}"))
}

fn placed(namespace: &Namespace) -> Result<()> {
    let ns = namespace.name();
    let spec = json!({
        "replication": { "copies": 1, "ackQuorum": 1 },
        "placement": { "bookiePools": ["fast"], "brokers": ["tide-broker-1"] },
    });
    apply(ns, &merged(&topic("orders", 4), &json!({ "spec": spec })).to_string())?;
    let status = |what: &str, met: &str, fits: &dyn Fn(&Value) -> bool| {
        until(what, LIMIT, || {
            let object = get(ns, "tmt", "orders")?.context("the Topic is gone")?;
            let (is, _, message) = condition(&object, "PlacementMet").context("no PlacementMet")?;
            ensure!(
                ready(&object) && is == met && fits(&object["status"]["assignments"]),
                "{}",
                object["status"]
            );
            Ok(Some(message))
        })
    };
    let pinned = json!([{ "broker": "tide-broker-1", "partitions": "0-3" }]);
    status("the preferred broker to own the topic", "True", &|assignments| *assignments == pinned)?;

    produce_numbers(ns, CLUSTER, "orders", 1..=100, LIMIT)?;
    for (bookie, stores) in [("fast-0", true), ("main-0", false), ("main-1", false)] {
        let name = format!("{CLUSTER}-bookie-{bookie}");
        let described = client(ns, CLUSTER, &["bookie", "describe", &name, "-ojson"], "", LIMIT)?;
        ensure!(described.contains("\"orders\"") == stores, "{described}");
    }

    let elsewhere = json!({ "spec": { "placement": { "brokers": null, "zones": ["nowhere"] } } });
    patch(ns, "tmt", "orders", &elsewhere)?;
    let message =
        status("both brokers to take over", "False", &|a| a.as_array().is_some_and(|a| a.len() == 2))?;
    ensure!(message.contains("nowhere"), "{message}");
    seen(format!("a Topic ran on its pool and its broker, and stayed available in an empty zone: {message}"))
}
