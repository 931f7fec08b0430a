//! Rule 3: an operator that has nothing to do writes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tidemill_e2e::kube::{CLUSTER, Load, Namespace, Operator, Size, get, kubectl, seen, until};

use crate::written::{CHILDREN, written};

const LIMIT: Duration = Duration::from_secs(180);

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn restarts_and_forced_syncs_write_nothing_also_under_traffic() -> Result<()> {
    let namespace = Namespace::with_cluster("steady", Size::SMALL)?;
    let ns = namespace.name();
    let before = settled(&namespace)?;
    let load = Load::start(ns, 300)?;

    // A sync that a person or a tool forces: an annotation that means nothing to the operator.
    let syncs = if tidemill_e2e::full() { 20 } else { 5 };
    for n in 0..syncs {
        let passes = Operator::passes()?;
        let annotation = format!("example.org/sync={n}");
        kubectl(&["annotate", "cluster", CLUSTER, "-n", ns, "--overwrite", &annotation])?.ok()?;
        // Another one that has just started counts from nothing.
        until("a pass", LIMIT, || Ok((Operator::passes()? != passes).then_some(())))?;
    }
    // A new process lists and reconciles everything.
    let restarts = if tidemill_e2e::full() { 2 } else { 1 };
    for _ in 0..restarts {
        Operator::restart()?;
        namespace.looked_at()?;
    }
    let records = load.finish()?.records;
    let after = all(ns)?;
    let moved: Vec<&String> = before.keys().filter(|key| after.get(*key) != before.get(*key)).collect();
    ensure!(moved.is_empty(), "written without need: {moved:?}\n{before:?}\n{after:?}");
    ensure!(before.len() == after.len(), "{} objects before, {} after", before.len(), after.len());
    seen(format!(
        "{} objects, {records} records beside {syncs} forced syncs and {restarts} restarts of the operator: nothing was written",
        before.len()
    ))
}

/// The Cluster's children and pods, and its status without the generation that it is of.
fn all(ns: &str) -> Result<BTreeMap<String, Value>> {
    let mut all = written(ns, &format!("{CHILDREN},poddisruptionbudgets,pods"))?;
    let mut cluster = get(ns, "cluster", CLUSTER)?.context("the Cluster is gone")?;
    let status = cluster["status"].as_object_mut().context("no status")?;
    status.remove("observedGeneration");
    for condition in status.get_mut("conditions").and_then(Value::as_array_mut).context("no conditions")? {
        condition.as_object_mut().context("a condition")?.remove("observedGeneration");
    }
    all.insert("the Cluster's status".to_owned(), cluster["status"].take());
    Ok(all)
}

/// What is written, once two readings with a pass in between are equal.
fn settled(namespace: &Namespace) -> Result<BTreeMap<String, Value>> {
    let ns = namespace.name();
    // It opens when all copies have been there for a minute: that is no answer to a sync.
    until("the bookies' budget to open", LIMIT, || {
        let budget = get(ns, "poddisruptionbudget", &format!("{CLUSTER}-bookie"))?.context("no budget")?;
        Ok((budget["spec"]["maxUnavailable"] == 1).then_some(()))
    })?;
    until("the objects to settle", LIMIT, || {
        let first = all(ns)?;
        namespace.looked_at()?;
        let second = all(ns)?;
        Ok((first == second).then_some(second))
    })
}
