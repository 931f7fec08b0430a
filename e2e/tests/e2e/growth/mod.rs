//! Nothing grows for ever, and health warns before a limit is reached.

mod soak;

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Context, Result};
use tidemill_e2e::{Cluster, Options};

use crate::health::Cli;

fn start(brokers: u8, set: &[&str], args: &[&str]) -> Result<Cluster> {
    let set = set.iter().map(|&setting| setting.to_owned()).collect();
    Cluster::with_args(Options { brokers, processes: false, set, ..Options::default() }, args, &[])
}

/// The names of the catalogs and the recovery points.
fn saved_states(bucket: &Path) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for folder in ["catalog", "recovery"] {
        for item in fs::read_dir(bucket.join(folder))? {
            names.insert(item?.file_name().to_string_lossy().into_owned());
        }
    }
    Ok(names)
}

#[test]
fn an_idle_cluster_reports_a_newer_recovery_point_without_uploading_it() -> Result<()> {
    let bucket = tempfile::tempdir()?;
    let offload = format!("--offload={}", bucket.path().display());
    // New records would otherwise postpone the next recovery point for an hour.
    let set = ["broker.offload-catalog-ms=500ms", "broker.offload-max-wait-ms=1s", "meta.tick-ms=200"];
    let cluster = start(2, &set, &[&offload])?;
    cluster.ok("topic create orders")?;
    cluster.produce("orders", "a\nb\n")?;
    for line in ["consume orders --group readers --until-end", "queue create jobs", "queue send jobs a"] {
        cluster.ok(line)?;
    }
    cluster.eventually("topic offload orders --wait")?;

    // An object exists before its time is reported, so the times are read first.
    let look = || -> Result<(i64, BTreeSet<String>)> {
        let status = cluster.json("cluster status")?["offload"].take();
        let time_ms = status["catalogMs"].as_i64().min(status["recoveryPointMs"].as_i64());
        Ok((time_ms.context("no times")?, saved_states(bucket.path())?))
    };
    let last_change = std::cell::RefCell::new(look()?);
    let (_, idle) = cluster.until("nothing is uploaded for three seconds", look, |now| {
        let mut last = last_change.borrow_mut();
        if now.1 != last.1 {
            last.clone_from(now);
        }
        now.0 - last.0 >= 3_000
    })?;

    cluster.ok("topic create later")?;
    let has_both = |names: &BTreeSet<String>| {
        [".catalog", ".point"].iter().all(|end| names.difference(&idle).any(|name| name.ends_with(end)))
    };
    cluster.until("the change is uploaded", || saved_states(bucket.path()), has_both).map(drop)
}

#[test]
fn health_warns_of_limits_that_are_nearly_used_up_until_there_is_room() -> Result<()> {
    let cluster = start(2, &[], &[])?;
    for line in [
        "tenant set shop --names shop-* --max-partitions 5",
        "topic create shop-orders --partitions 4",
        "topic create invoices --partitions 1 --retention-bytes 1MiB --retention-overflow reject",
        "queue create jobs --max-length 5 --overflow reject-publish",
        "queue send jobs a b c d",
    ] {
        cluster.ok(line)?;
    }
    cluster.produce("invoices", &format!("{}\n", "x".repeat(1_000)).repeat(900))?;
    let warnings = || -> Result<Vec<String>> {
        let health = cluster.json("cluster health")?;
        let all = health["warnings"].as_array().context("no warnings")?.iter();
        let near = all.filter(|warning| warning["reason"] == "NearLimit");
        Ok(near.filter_map(|warning| warning["message"].as_str().map(str::to_owned)).collect())
    };
    let expected = [
        "tenant shop is at 80% of its limit on partitions (4 of 5)",
        "partition invoices/0 is at 8",
        "queue jobs is at 80% of its limit on messages (4 of 5)",
    ];
    cluster.until("the limits are named", warnings, |found| {
        expected.iter().all(|start| found.iter().any(|message| message.starts_with(start)))
    })?;

    for line in [
        "tenant delete shop --yes",
        "topic alter invoices --retention-bytes 10MiB",
        "queue receive jobs --ack",
    ] {
        cluster.ok(line)?;
    }
    cluster.until("the warnings end", warnings, Vec::is_empty).map(drop)
}

#[test]
fn the_log_of_a_quiet_queue_coordinator_keeps_few_ledgers() -> Result<()> {
    let cluster = start(1, &["broker.idle-close-ms=100", "broker.internal-partitions=1"], &[])?;
    cluster.ok("queue create jobs")?;
    let ledgers = || -> Result<Vec<serde_json::Value>> {
        Ok(serde_json::from_value(cluster.json("admin ledger list --topic __queue_state")?)?)
    };
    for _ in 0..24 {
        cluster.ok("queue send jobs a")?;
        cluster.ok("queue receive jobs --wait 20s --ack")?;
        cluster
            .until("the idle close", ledgers, |all| all.iter().all(|ledger| ledger["state"] == "closed"))?;
    }
    let left = ledgers()?.len();
    assert!(left <= 17, "{left} ledgers");
    Ok(())
}
