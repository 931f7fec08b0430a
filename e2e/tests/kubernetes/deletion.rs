//! Rules 1 and 2: deletion always comes to an end.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Size, Turn, apply, cluster, condition, consume_numbers, delete, goal, kubectl, list,
    produce_numbers, seen, together, topic, until,
};

const LIMIT: Duration = Duration::from_secs(180);

#[test]
fn a_deleted_cluster_keeps_its_volumes_until_it_says_otherwise() -> Result<()> {
    let namespace = Namespace::with_cluster("again", Size { bookies: 4, ..Size::SMALL })?;
    let ns = namespace.name();
    let orders = topic("orders", 2).to_string();
    apply(ns, &orders)?;
    namespace.wait_topics(1, LIMIT)?;
    produce_numbers(ns, CLUSTER, "orders", 1..=1000, LIMIT)?;
    // As `kubectl delete -f` does with a folder.
    delete(ns, "cluster", CLUSTER, LIMIT)?;
    delete(ns, "topic", "orders", LIMIT)?;
    until("the pods to go", LIMIT, || {
        let pods = list(ns, "pods", "tidemill.dev/cluster")?;
        Ok(pods.is_empty().then_some(()))
    })?;
    ensure!(
        list(ns, "persistentvolumeclaims", "")?.len() == 5,
        "volumes went with a Cluster that retains them"
    );
    let mut manifest = cluster(Size::SMALL);
    manifest["spec"]["storagePolicy"] = json!({ "whenDeleted": "Delete" });
    // With a bookie less: the one that is left over has records, and goes only when others have them.
    apply(ns, &manifest.to_string())?;
    apply(ns, &orders)?;
    namespace.wait_topics(1, LIMIT)?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT)?;
    until("the claim of the fourth bookie to go", LIMIT, || {
        let left = list(ns, "persistentvolumeclaims", "")?;
        ensure!(left.len() == 4, "{} claims are left", left.len());
        Ok(Some(()))
    })?;
    let found = consume_numbers(ns, CLUSTER, "orders", LIMIT)?;
    ensure!(found == (1..=1000).collect(), "{} of 1000 records are there", found.len());
    seen(
        "1 000 records, Cluster and Topic deleted, 5 volumes kept, applied again with 3 bookies instead of 4: the Topic is Ready, all records are \
         there, the fourth bookie was drained and its claim went",
    )?;

    delete(ns, "cluster", CLUSTER, LIMIT)?;
    until("the volumes to go", LIMIT, || {
        let left = list(ns, "persistentvolumeclaims", "")?;
        ensure!(left.is_empty(), "{} claims are left", left.len());
        Ok(Some(()))
    })?;
    seen("deleted with whenDeleted: Delete: no claim is left")
}

/// From the first deletion on.
const GONE: Duration = Duration::from_secs(30);
/// Topics that go with their Cluster.
const TOPICS: usize = 50;

/// What is deleted first.
#[derive(Clone, Copy)]
enum First {
    /// Everything at once, by the namespace.
    Namespace,
    /// The Topics, then the Cluster.
    Topics,
    /// The Cluster, then the Topics.
    Cluster,
}

#[test]
#[ignore = "needs the cluster alone: cargo xtask e2e --full"]
fn a_namespace_with_fifty_topics_goes_away_also_with_the_cluster_dead() -> Result<()> {
    let _alone = Turn::measured()?;
    goes_away(First::Namespace, true)
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn fifty_topics_and_their_cluster_go_away_in_every_order() -> Result<()> {
    let _alone = Turn::measured()?;
    goes_away(First::Namespace, false)?;
    for first in [First::Topics, First::Cluster] {
        for dead in [false, true] {
            goes_away(first, dead)?;
        }
    }
    Ok(())
}

fn goes_away(first: First, dead: bool) -> Result<()> {
    let namespace = Namespace::with_cluster("gone", Size::SMALL)?;
    let ns = namespace.name().to_owned();
    apply(&ns, &together((0..TOPICS).map(|n| topic(&format!("orders-{n}"), 1))).to_string())?;
    namespace.wait_topics(TOPICS, LIMIT)?;
    if dead {
        namespace.kill_data_plane()?;
    }
    let started = Instant::now();
    let topics = || kubectl(&["delete", "topics", "--all", "-n", &ns, "--wait=false"])?.ok();
    let how = match first {
        First::Namespace => "the namespace",
        First::Topics => {
            topics()?;
            if dead {
                waits_and_says_so(&ns)?;
            } else {
                none(&ns, "topics")?;
            }
            delete(&ns, "cluster", CLUSTER, LIMIT)?;
            none(&ns, "topics")?;
            "Topics, Cluster, namespace"
        }
        First::Cluster => {
            delete(&ns, "cluster", CLUSTER, LIMIT)?;
            topics()?;
            none(&ns, "topics")?;
            "Cluster, Topics, namespace"
        }
    };
    namespace.delete(LIMIT)?;
    let took = started.elapsed();
    let plane = if dead { "without a single pod" } else { "that serves" };
    seen(format!(
        "a Cluster {plane} and its {TOPICS} Topics, deleted as {how}: gone {:.1} s after the first deletion",
        took.as_secs_f64()
    ))?;
    goal("the end of a namespace with a Cluster", took, GONE)
}

fn none(ns: &str, kind: &str) -> Result<()> {
    until(&format!("the end of all {kind}"), LIMIT, || {
        let left = list(ns, kind, "")?;
        ensure!(left.is_empty(), "{} are left, the first is {}", left.len(), left[0]["status"]);
        Ok(Some(()))
    })
}

/// A tombstone cannot be made without a data plane: the deletion is tried again, and that shows.
fn waits_and_says_so(ns: &str) -> Result<()> {
    until("the Topics to say why they wait", LIMIT, || {
        let left = list(ns, "topics", "")?;
        ensure!(left.len() == TOPICS, "{} of {TOPICS} are left", left.len());
        let shown = left.iter().filter(|topic| {
            condition(topic, "Reconciling").is_some_and(|(status, ..)| status == "True")
                && condition(topic, "Ready")
                    .is_some_and(|(.., message)| message.contains("deletion is waiting for the Cluster"))
        });
        let shown = shown.count();
        ensure!(shown == TOPICS, "{shown} of {TOPICS} say so: {}", left[0]["status"]);
        Ok(Some(()))
    })
}
