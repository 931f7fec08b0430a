//! More and fewer brokers and bookies, while records flow.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use tidemill_e2e::kube::{
    CLUSTER, Carried, Load, Namespace, Size, Turn, consume_numbers, goal, kubectl, list, patch,
    produce_numbers, seen, until,
};

use crate::kills::STALL;
use crate::volumes::without_bookies;

const LIMIT: Duration = Duration::from_secs(300);

#[test]
fn one_bookie_and_one_broker_come_and_go_under_load() -> Result<()> {
    out_and_in(1).map(drop)
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn two_bookies_and_two_brokers_come_and_go_under_load() -> Result<()> {
    let _alone = Turn::measured()?;
    let carried = out_and_in(2)?;
    goal("the slowest acknowledgement while members come and go", carried.slowest, STALL)
}

/// So many more of each, and back.
fn out_and_in(more: u8) -> Result<Carried> {
    let namespace = Namespace::with_cluster("scale", Size::SMALL)?;
    let ns = namespace.name();
    let load = Load::start(ns, 500)?;
    let bookies = |n: u8| {
        let pool = json!({ "name": "main", "replicas": n, "storage": { "size": "1Gi" } });
        patch(ns, "cluster", CLUSTER, &json!({ "spec": { "bookiePools": [pool] } }))
    };
    for (n, brokers) in [(3 + more, 1 + usize::from(more)), (3, 1)] {
        bookies(n)?;
        // As an autoscaler does it.
        kubectl(&["scale", "cluster", CLUSTER, "-n", ns, &format!("--replicas={brokers}")])?.ok()?;
        namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
        let (have, serving) = (namespace.pods("bookie")?.len(), namespace.pods("broker")?.len());
        ensure!(have == usize::from(n) && serving == brokers, "{have} bookies and {serving} brokers");
    }
    let claims = list(ns, "persistentvolumeclaims", "app.kubernetes.io/component=bookie")?;
    ensure!(claims.len() == 3, "{} claims of bookies are left", claims.len());
    let carried = load.finish()?;
    seen(format!(
        "{more} bookies and {more} brokers more and fewer again, claims of retired bookies removed, under verify: {carried}"
    ))?;
    Ok(carried)
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn records_move_to_a_new_pool_and_the_old_one_goes() -> Result<()> {
    let namespace = Namespace::with_cluster("pools", Size::SMALL)?;
    let ns = namespace.name();
    namespace.add_topic("orders", 2)?;
    produce_numbers(ns, CLUSTER, "orders", 1..=1000, LIMIT)?;
    let pool = |name: &str| json!({ "name": name, "replicas": 3, "storage": { "size": "1Gi" } });
    let pools = [vec![pool("main"), pool("other")], vec![pool("other")]];
    for pools in pools {
        patch(ns, "cluster", CLUSTER, &json!({ "spec": { "bookiePools": pools } }))?;
        namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    }
    let bookies = namespace.pods("bookie")?;
    let other = format!("{CLUSTER}-bookie-other-");
    ensure!(bookies.len() == 3 && bookies.iter().all(|pod| pod.starts_with(&other)), "{bookies:?}");
    let claims = list(ns, "persistentvolumeclaims", "app.kubernetes.io/component=bookie")?.len();
    ensure!(claims == 3, "{claims} claims of bookies are left");
    let found = consume_numbers(ns, CLUSTER, "orders", LIMIT)?;
    ensure!(found == (1..=1000).collect(), "{} of 1000 records", found.len());
    seen(
        "a pool of 3 bookies added, the first one taken out: its claims are gone, all 1 000 records are there",
    )
}

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn a_scale_in_that_is_not_safe_waits_and_says_so() -> Result<()> {
    let namespace = Namespace::with_cluster("unsafe", Size::SMALL)?;
    let ns = namespace.name();
    namespace.create_topic(CLUSTER, "orders", 1)?;
    let pool = json!({ "name": "main", "replicas": 2, "storage": { "size": "1Gi" } });
    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "bookiePools": [pool] } }))?;
    let (reason, message) = until("the Cluster to say what it waits for", LIMIT, || {
        let object = tidemill_e2e::kube::get(ns, "cluster", CLUSTER)?.unwrap_or_default();
        let seen_it = object["status"]["observedGeneration"] == object["metadata"]["generation"];
        let ready = tidemill_e2e::kube::condition(&object, "Ready");
        Ok(ready
            .filter(|(status, ..)| seen_it && status == "False")
            .map(|(_, reason, message)| (reason, message)))
    })?;
    ensure!(reason == "NotSafeYet", "{reason}: {message}");
    ensure!(namespace.pods("bookie")?.len() == 3, "a bookie is gone");
    seen(format!("two bookies for three copies: {reason}: {message}"))
}

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn a_pool_that_cannot_start_is_taken_back() -> Result<()> {
    let namespace = Namespace::with_cluster("typo", Size::SMALL)?;
    let ns = namespace.name();
    let main = json!({ "name": "main", "replicas": 3, "storage": { "size": "1Gi" } });
    let no_class = json!({ "name": "class", "replicas": 1, "storage": { "size": "1Gi", "class": "none" } });
    let no_zone = json!({ "name": "zone", "replicas": 1, "storage": { "size": "1Gi" }, "zones": ["none"] });
    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "bookiePools": [main, no_class, no_zone] } }))?;
    until("their pods", LIMIT, || Ok((namespace.pods("bookie")?.len() == 5).then_some(())))?;
    patch(ns, "cluster", CLUSTER, &json!({ "spec": { "bookiePools": [main] } }))?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    let sets = list(ns, "statefulsets", "app.kubernetes.io/component=bookie")?.len();
    ensure!(sets == 1, "{sets} sets of bookies are left");
    seen("pools with a storage class and a zone that do not exist, taken out again: Ready")
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn rule_10_thirteen_bookies_lose_their_highest_numbers_also_when_scaled_by_hand() -> Result<()> {
    let namespace = Namespace::with_cluster("thirteen", Size { bookies: 13, ..Size::SMALL })?;
    let ns = namespace.name();
    namespace.add_topic("orders", 16)?;
    produce_numbers(ns, CLUSTER, "orders", 1..=1000, LIMIT)?;
    let pool = json!({ "name": "main", "replicas": 9, "storage": { "size": "1Gi" } });
    let fewer = json!({ "spec": { "bookiePools": [pool] } });
    without_bookies(&namespace, || patch(ns, "cluster", CLUSTER, &fewer))?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    let wished: Vec<String> = (0..9).map(|n| format!("{CLUSTER}-bookie-main-{n}")).collect();
    let pods = namespace.pods("bookie")?;
    ensure!(pods == wished, "{pods:?}");
    until("the claims of the retired to go", LIMIT, || {
        let claims = list(ns, "persistentvolumeclaims", "app.kubernetes.io/component=bookie")?;
        Ok((claims.len() == 9).then_some(()))
    })?;
    let found = consume_numbers(ns, CLUSTER, "orders", LIMIT)?;
    ensure!(found == (1..=1000).collect(), "{} of 1000 records", found.len());
    seen(
        "13 bookies scaled to none by hand and to 9 in the spec: 9 to 12 were retired, all 1 000 records are there",
    )
}
