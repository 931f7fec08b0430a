//! Pods die; records do not.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tidemill_e2e::kube::{
    CLUSTER, Carried, Load, Namespace, Size, Turn, consume_numbers, get, goal, kubectl, produce_numbers,
    seen, until,
};

const LIMIT: Duration = Duration::from_secs(240);
/// What producers may wait while members go and others are there.
pub(crate) const STALL: Duration = Duration::from_secs(2);

#[test]
#[ignore = "a minute: cargo xtask e2e --full"]
fn every_pod_is_killed_once_under_load() -> Result<()> {
    kill_all(Size::SMALL).map(drop)
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn every_pod_of_a_larger_cluster_is_killed_once_under_load() -> Result<()> {
    let _alone = Turn::measured()?;
    let carried = kill_all(Size::SAFE)?;
    goal("the slowest acknowledgement while every pod is killed", carried.slowest, STALL)
}

/// Nobody is left who knows where the others are.
#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn rule_20_all_pods_killed_at_once_come_back() -> Result<()> {
    let namespace = Namespace::with_cluster("cold", Size::SAFE)?;
    let ns = namespace.name();
    namespace.create_topic(CLUSTER, "orders", 4)?;
    produce_numbers(ns, CLUSTER, "orders", 1..=1000, LIMIT)?;
    kubectl(&["delete", "pods", "-l", "tidemill.dev/cluster", "-n", ns, "--grace-period=0", "--force"])?
        .ok()?;
    let killed = Instant::now();
    let found = until("all records to be read again", LIMIT, || {
        consume_numbers(ns, CLUSTER, "orders", LIMIT).map(Some)
    })?;
    ensure!(found == (1..=1000).collect(), "{} of 1000 records", found.len());
    let back = killed.elapsed();
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    seen(format!("9 pods killed at once: all records read again after {:.1} s", back.as_secs_f64()))
}

fn kill_all(size: Size) -> Result<Carried> {
    let namespace = Namespace::with_cluster("kills", size)?;
    let ns = namespace.name();
    let load = Load::start(ns, 500)?;
    let mut killed = 0;
    for role in ["broker", "bookie", "meta"] {
        for pod in namespace.pods(role)? {
            let old = uid(ns, &pod)?;
            kubectl(&["delete", "pod", &pod, "-n", ns, "--grace-period=0", "--force"])?.ok()?;
            until(&format!("{pod} to come back"), LIMIT, || {
                let object = get(ns, "pod", &pod)?.context("not there yet")?;
                let ready = object["status"]["conditions"].as_array().is_some_and(|all| {
                    all.iter().any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
                });
                Ok((object["metadata"]["uid"] != old && ready).then_some(()))
            })?;
            killed += 1;
        }
    }
    let carried = load.finish()?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    seen(format!("{killed} pods killed one by one under verify: {carried}"))?;
    Ok(carried)
}

fn uid(namespace: &str, pod: &str) -> Result<String> {
    let object = get(namespace, "pod", pod)?.with_context(|| format!("{pod} is not there"))?;
    Ok(object["metadata"]["uid"].as_str().unwrap_or_default().to_owned())
}
