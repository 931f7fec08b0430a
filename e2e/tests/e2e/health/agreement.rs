//! The command, the console and the metric show one list.

use std::{collections::BTreeSet, net::SocketAddr};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tidemill_e2e::{full, get};

use super::{Cli, Members};

/// Each is a severity and a reason, such as `problem NoOwner`.
type Reasons = BTreeSet<String>;

fn reasons(problems: &Value, warnings: &Value) -> Result<Reasons> {
    let mut reasons = Reasons::new();
    for (severity, findings) in [("problem", problems), ("warning", warnings)] {
        for finding in findings.as_array().context("no list of findings")? {
            reasons.insert(format!("{severity} {}", finding["reason"].as_str().context("no reason")?));
        }
    }
    Ok(reasons)
}

fn of_command(cluster: &(impl Cli + ?Sized)) -> Result<Reasons> {
    let health: Value = serde_json::from_str(&cluster.attempt("cluster health -o json", "")?.stdout)?;
    reasons(&health["details"], &health["warnings"])
}

fn of_console(brokers: &[SocketAddr]) -> Result<Reasons> {
    let mut responses = brokers.iter().filter_map(|broker| get(*broker, "/ui/api/cluster").ok());
    let (_, page) = responses.find(|(status, _)| *status == 200).context("no console responds")?;
    let page: Value = serde_json::from_str(&page)?;
    reasons(&page["health"]["problems"], &page["health"]["warnings"])
}

/// Like Prometheus, it leaves out a broker that does not respond.
fn of_metric(brokers: &[SocketAddr]) -> Reasons {
    let raised = |line: &str| {
        let labels = line.strip_prefix("tidemill_broker_health{")?.strip_suffix("} 1")?;
        let label = |name: &str| labels.split(&format!("{name}=\"")).nth(1)?.split('"').next();
        Some(format!("{} {}", label("severity")?, label("reason")?))
    };
    let pages = brokers.iter().filter_map(|broker| get(*broker, "/metrics").ok());
    pages.flat_map(|(_, page)| page.lines().filter_map(raised).collect::<Vec<_>>()).collect()
}

/// Waits until all three show the same reasons. `brokers` are their HTTP addresses.
pub(super) fn tools_agree(cluster: &(impl Cli + ?Sized), brokers: &[SocketAddr]) -> Result<Reasons> {
    let shown =
        || -> Result<[Reasons; 3]> { Ok([of_command(cluster)?, of_console(brokers)?, of_metric(brokers)]) };
    let [agreed, ..] =
        cluster
            .until("the command, the console and the metric agree", shown, |[a, b, c]| a == b && b == c)?;
    Ok(agreed)
}

#[test]
fn the_replicas_of_a_lost_bookie_count_at_once_in_every_tool() -> Result<()> {
    let mut cluster = Members::with_quorum(&["meta-0"], &[])?;
    cluster.start(&["bookie-0", "bookie-1", "bookie-2", "broker-0"], &[])?;
    cluster.ok("topic create orders --replicas 3")?;
    cluster.produce("orders", "a\n")?;
    let lost = cluster.id("bookie-2")?;
    cluster.stop(&["bookie-2"])?;
    cluster.eventually(&format!("admin bookie lost {lost} --yes"))?;

    // No bookie can take the replicas, so no check may succeed from now on.
    ensure!(!cluster.problems()?.is_empty(), "the cluster is healthy without a replica");
    let is_named = |reasons: &Reasons| reasons.contains("problem ReducedRedundancy");
    cluster.until("the console names the loss", || of_console(&cluster.broker_pages()), is_named)?;
    if full() {
        ensure!(is_named(&tools_agree(&cluster, &cluster.broker_pages())?));
    }
    Ok(())
}
