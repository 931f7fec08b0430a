//! Rule 3 for ConsumerGroups: the operator looks at them again and again, and writes nothing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Job, Namespace, Operator, Size, Turn, apply, client, kubectl, list, produce_numbers, ready,
    seen, together, until,
};

use crate::groups::group;

const LIMIT: Duration = Duration::from_secs(180);

/// Has every group of a namespace looked at: an annotation that means nothing to the operator.
fn look(ns: &str, groups: u64) -> Result<()> {
    let passes = || Operator::sum("reconciles_total{kind=\"consumergroup\"");
    let before = passes()?;
    let mark = format!("example.org/look={}", uuid::Uuid::new_v4());
    kubectl(&["annotate", "consumergroups", "--all", "-n", ns, "--overwrite", &mark])?.ok()?;
    until("a look at each group", LIMIT, || Ok((passes()? >= before + groups).then_some(())))
}

/// A group's status, and when the operator wrote it last.
fn written(ns: &str, name: &str) -> Result<(Value, Value)> {
    let args = ["get", "consumergroup", name, "-n", ns, "--show-managed-fields", "-o", "json"];
    let object: Value = serde_json::from_str(&kubectl(&args)?.ok()?.stdout)?;
    let fields = object["metadata"]["managedFields"].as_array().context("no managed fields")?;
    let status = fields.iter().find(|entry| entry["subresource"] == "status").context("no status yet")?;
    Ok((object["status"].clone(), status["time"].clone()))
}

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn consumer_groups_are_quiet_under_traffic() -> Result<()> {
    let _alone = Turn::alone()?;
    let namespace = Namespace::with_cluster("quiet", Size::SMALL)?;
    let ns = namespace.name();
    namespace.add_topic("orders", 4)?;
    namespace.add_topic("bills", 1)?;
    produce_numbers(ns, CLUSTER, "bills", 1..=300, LIMIT)?;
    // One has a member that keeps up: its lag comes and goes all the time. Nobody reads for the others. The member is there before
    // its object, so that the first status shows it: the next one may take half a minute.
    let _member = Job::start(ns, "member", CLUSTER, &["consume", "orders", "--group=g0"], "")?;
    until("the member", LIMIT, || {
        let shown = client(ns, CLUSTER, &["group", "describe", "g0", "-o", "json"], "", LIMIT)?;
        ensure!(shown.contains("\"stable\""), "{shown}");
        Ok(Some(()))
    })?;
    let many = 20;
    let topics = |n: u64| if n == 0 { json!({}) } else { json!({ "topics": ["bills"] }) };
    let groups = (0..many).map(|n| group(&format!("g{n}"), &topics(n)));
    apply(ns, &together(groups).to_string())?;
    until("all groups to be Ready", LIMIT, || {
        let done = list(ns, "consumergroups", "")?.iter().filter(|group| ready(group)).count();
        ensure!(done as u64 == many, "{done} of {many} are");
        Ok(Some(()))
    })?;
    let before = until("the member and its partitions to be shown", LIMIT, || {
        look(ns, many)?;
        let (status, time) = written(ns, "g0")?;
        let partitions = status["assignments"][0]["partitions"].as_array();
        ensure!(status["members"] == 1 && partitions.is_some_and(|p| p.len() == 4), "{status}");
        Ok(Some((status, time)))
    })?;
    let mut sent = 0;
    let looks = 3;
    for _ in 0..looks {
        produce_numbers(ns, CLUSTER, "orders", sent + 1..=sent + 300, LIMIT)?;
        sent += 300;
        look(ns, many)?;
    }
    let after = written(ns, "g0")?;
    ensure!(
        before == after,
        "written while its member kept up with {sent} records: {before:?}, then {after:?}"
    );
    for n in 1..many {
        let (status, _) = written(ns, &format!("g{n}"))?;
        ensure!(status["lagBucket"] == "<1k", "a group that nobody reads for: {status}");
    }
    seen(format!(
        "{many} groups, {sent} records, {looks} forced looks at each: the one whose member kept up was not written, \
         the others tell their lag"
    ))
}
