//! The headers of ledgers, and what a rebuild leaves: its record, gaps without an object, unknown settings and orphans.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::security::SecureCluster;

use super::{FIXTURE, IN_SNAPSHOT, add_bucket};
use crate::upgrade::{fixture::options, level_16::with_three_bookies, set::Set, wait_until};

/// Runs a subcommand of `admin` that asks the quorum.
fn admin(secure: &SecureCluster, line: &str) -> Result<String> {
    let line = format!("admin {line} --tls-dir {}", secure.cluster.data().join("tls").display());
    Set { secure, prefix: IN_SNAPSHOT }.run(&line)
}

fn status(secure: &SecureCluster) -> Result<Value> {
    Ok(serde_json::from_str(&admin(secure, "rebuild status -o json")?)?)
}

/// The IDs of the orphans.
fn orphans(secure: &SecureCluster) -> Result<Vec<String>> {
    Ok(admin(secure, "orphan list -o name")?.lines().map(str::to_owned).collect())
}

/// Starts the stopped cluster without its quorum's data, and waits until the rebuild's status `waits`.
fn restore(secure: &mut SecureCluster, backup: &str, waits: fn(&Value) -> bool) -> Result<()> {
    fs::remove_dir_all(secure.cluster.data().join("meta-0"))?;
    let (kafka, sqs) = (format!("--kafka={}", secure.kafka), format!("--sqs={}", secure.sqs));
    secure.cluster.set_args(&["--secure", &kafka, &sqs, "--restore-metadata", backup]);
    secure.cluster.launch()?;
    secure.cluster.set_args(&["--secure", &kafka, &sqs]);
    wait_until("the rebuild to wait", || {
        // The command fails until the broker listens.
        let Ok(status) = status(secure) else { return Ok(false) };
        ensure!(status["state"] != "complete", "the rebuild has not waited: {status}");
        Ok(waits(&status))
    })
}

fn wait_for_end(secure: &mut SecureCluster) -> Result<()> {
    secure.cluster.ready(crate::upgrade::LIMIT)?;
    wait_until("the end of the rebuild", || Ok(status(secure)?["state"] == "complete"))
}

#[test]
fn the_ledger_headers_of_feature_level_17_rebuild_their_chains() -> Result<()> {
    let mut secure = FIXTURE.open(with_three_bookies(options()))?;
    // Without a backup, only the headers tell that the cluster had a bucket.
    restore(&mut secure, "none", |status| {
        status["activity"].as_str().is_some_and(|text| text.starts_with("waiting for the bucket"))
    })?;
    secure.cluster.kill_all()?;
    add_bucket(&mut secure);
    secure.cluster.launch()?;
    wait_for_end(&mut secure)?;
    for set in FIXTURE.sets(&secure) {
        check_chains(&set)?;
    }
    secure.cluster.kill_all()
}

/// The ledgers of `chained` have predecessors, and `@compacted` starts with the output of a pass.
pub(super) fn check_chains(set: &Set<'_>) -> Result<()> {
    assert_eq!(set.run("consume chained --until-end")?, "message\n".repeat(3));
    assert_eq!(set.run("consume @compacted --until-end")?, "new\n");
    Ok(())
}

pub(super) fn record_chains(set: &Set<'_>) -> Result<()> {
    set.write("produce chained", 1)?;
    set.run("topic create @compacted --config cleanup.policy=compact,roll.ms=1000")?;
    set.run_as(&set.secure.admin, "produce @compacted --key k", "old\nnew\n")?;
    wait_until("a compaction", || Ok(set.run("consume @compacted --until-end")? == "new\n"))
}

pub(super) fn check(set: &Set<'_>) -> Result<()> {
    let status = status(set.secure)?;
    assert_eq!(status["state"], "complete");
    assert_eq!(status["report"]["withoutBookies"][0]["name"], "bookie-2");
    let findings = status["report"]["findings"].as_array().context("no findings")?;
    let findings: Value = findings.iter().map(|finding| json!([finding["kind"], finding["topic"]])).collect();
    let gap = ["gap", "unsure"];
    assert_eq!(findings, json!([gap, gap, gap, ["settings-unknown", "chained"], ["topic-found", "unsure"]]));

    for topic in ["chained", "unsure", "adopted"] {
        assert_eq!(set.json(&format!("topic describe {topic}"))?["config"]["restore.settings"], "unknown");
    }
    let lost = set.run("consume unsure --until-end").err().context("no gap is reported")?;
    assert!(format!("{lost:#}").contains("DATA_LOSS"), "{lost:#}");

    let left = orphans(set.secure)?;
    assert_eq!(left.len(), 1, "{left:?}");
    admin(set.secure, &format!("orphan adopt {} --topic adopted-later", left[0]))?;
    for topic in ["adopted", "adopted-later"] {
        assert_eq!(set.run(&format!("consume {topic} --until-end"))?, "message\n");
    }
    Ok(())
}

/// Loses the quorum and a bookie. The other bookies cannot show that the records of `unsure` were acknowledged, so its three
/// ledgers become orphans, and its partitions get gaps.
pub(super) fn record(secure: &mut SecureCluster) -> Result<()> {
    let backup = secure.cluster.root().join("backup").display().to_string();
    let set = Set { secure, prefix: IN_SNAPSHOT };
    set.run("topic create chained")?;
    admin(secure, &format!("metadata export {backup}"))?;
    set.run("topic alter chained --config retention.ms=-1")?;
    set.write("produce chained", 1)?;
    set.run("topic create unsure --partitions 3 --config ackQuorum=1")?;
    (0..3).try_for_each(|partition| set.write(&format!("produce unsure --partition {partition}"), 1))?;
    secure.cluster.kill_all()?;

    fs::remove_dir_all(secure.cluster.data().join("bookie-2"))?;
    restore(secure, &backup, |status| {
        status["missingBookies"].as_array().is_some_and(|all| all.len() == 1 && all[0]["name"] == "bookie-2")
    })?;
    admin(secure, "rebuild continue --yes")?;
    wait_for_end(secure)?;
    ensure!(orphans(secure)?.len() == 3, "a writer has stored its LAC before the kill; record again");
    Ok(())
}

/// Adopts one orphan and discards another.
pub(super) fn record_decisions(secure: &SecureCluster) -> Result<()> {
    let orphans = orphans(secure)?;
    admin(secure, &format!("orphan adopt {} --topic adopted", orphans[0]))?;
    admin(secure, &format!("orphan discard {} --yes", orphans[1])).map(drop)
}
