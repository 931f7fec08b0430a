//! What a restore leaves in the fixture of feature level 18: holds, a generation, the takeover of the bucket and its report.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::Value;
use tidemill_e2e::security::SecureCluster;

use super::{fixture::IN_SNAPSHOT, level_17::BUCKET, set::Set, wait_until};
use crate::offload::move_to_bucket;

fn run(secure: &SecureCluster, line: &str) -> Result<String> {
    Set { secure, prefix: IN_SNAPSHOT }.run(line)
}

/// Runs a subcommand of `admin` that asks the quorum.
fn admin(secure: &SecureCluster, line: &str) -> Result<String> {
    run(secure, &format!("admin {line} --tls-dir {}", secure.cluster.data().join("tls").display()))
}

fn keeps_a_point(secure: &SecureCluster) -> bool {
    secure.cluster.data().join(BUCKET).join("before-restore").exists()
}

/// Restores a running cluster that has a bucket. The record of `held` is older than its retention at every later date.
pub(super) fn record(secure: &mut SecureCluster) -> Result<()> {
    run(secure, "topic create before --retention unlimited --config local.retention.ms=0")?;
    Set { secure, prefix: IN_SNAPSHOT }.write("produce before", 1)?;
    move_to_bucket(secure, "before")?;
    run(secure, "topic create held --retention 1h")?;
    Set { secure, prefix: IN_SNAPSHOT }.write("produce held", 1)?;
    let backup = secure.cluster.root().join("backup").display().to_string();
    admin(secure, &format!("metadata export {backup}"))?;
    secure.cluster.kill_all()?;
    fs::remove_dir_all(secure.cluster.data().join("meta-0"))?;
    let (kafka, sqs) = (format!("--kafka={}", secure.kafka), format!("--sqs={}", secure.sqs));
    secure.cluster.set_args(&["--secure", &kafka, &sqs, "--restore-metadata", &backup]);
    secure.cluster.up()?;
    secure.cluster.set_args(&["--secure", &kafka, &sqs]);
    wait_until("the takeover of the bucket", || Ok(keeps_a_point(secure)))?;
    // The idle bookie may have sealed its segment meanwhile, and would not do so again for ten minutes.
    secure.cluster.stop()?;
    secure.cluster.up()
}

pub(super) fn check(secure: &SecureCluster) -> Result<()> {
    for topic in ["before", "held"] {
        let described: Value =
            serde_json::from_str(&run(secure, &format!("topic describe {topic} -o json"))?)?;
        ensure!(described["config"]["restore.hold"].is_string(), "{described}");
        assert_eq!(run(secure, &format!("consume {topic} --until-end"))?, "message\n");
    }
    let status = admin(secure, "rebuild status")?;
    ensure!(status.contains("topic held may have returned"), "{status}");
    ensure!(keeps_a_point(secure), "the recovery point from before the restore is gone");
    Ok(())
}
