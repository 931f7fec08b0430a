//! After a restore, the backup's settings delete nothing until somebody confirms them.

use std::fs;

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Options};

use crate::health::Cli;

const MANIFEST: &str = "apiVersion: tidemill.dev/v1alpha1\nkind: Topic\nmetadata: {name: declared}\n\
                        spec: {clusterRef: {name: demo}}\n";

fn count(cluster: &Cluster, topic: &str) -> Result<usize> {
    Ok(cluster.ok(&format!("consume {topic} --until-end"))?.lines().count())
}

#[test]
fn old_retention_and_compaction_delete_nothing_until_they_are_released() -> Result<()> {
    let set = vec!["broker.time-settle-ms=1s".to_owned(), "meta.tick-ms=1s".to_owned()];
    let mut cluster = Cluster::start(Options { processes: false, set, ..Options::default() })?;
    let backup = cluster.root().join("backup").display().to_string();
    for topic in ["short", "control"] {
        cluster.ok(&format!("topic create {topic} --config retention.ms=1s,roll.ms=1s"))?;
    }
    cluster.ok("topic create table --config cleanup.policy=compact,retention.ms=-1,roll.ms=1s")?;
    cluster.attempt("apply -f -", MANIFEST)?.ok()?;
    cluster.ok(&format!("admin metadata export {backup}"))?;
    cluster.kill_all()?;
    fs::remove_dir_all(cluster.data().join("meta-0"))?;
    cluster.set_args(&["--restore-metadata", &backup]);
    cluster.up()?;

    cluster.ok("topic alter control --config retention.ms=1s --yes")?;
    cluster.ok("topic alter short --partitions 2 --yes")?;
    for topic in ["short", "table"] {
        cluster.ok(&format!("topic alter {topic} --deletion-protection"))?;
    }
    cluster.attempt("apply -f -", MANIFEST)?.ok()?;
    assert_eq!(cluster.ok("admin hold list -o name")?, "short\ntable\n");
    let holds = cluster.json("admin hold list")?;
    assert_eq!(holds[0]["afterRelease"][0]["setting"], "retention.ms");
    let health = cluster.json("cluster health")?;
    let warnings = health["warnings"].as_array().context("no warnings")?;
    ensure!(warnings.iter().any(|warning| warning["reason"] == "RestoreHold"), "{health}");

    cluster.produce("short", "a\nb\n")?;
    cluster.attempt("produce table --key k", "old\nnew\n")?.ok()?;
    // These records are the newest, so the others would be gone too.
    cluster.produce("control", "a\n")?;
    cluster.until("the released topic expires", || count(&cluster, "control"), |left| *left == 0)?;
    assert_eq!((count(&cluster, "short")?, count(&cluster, "table")?), (2, 2));

    let asked = cluster.attempt("admin hold release short", "")?;
    ensure!(asked.code == Some(2) && asked.stderr.contains("retention.ms"), "{asked:?}");
    let unknown = cluster.attempt("admin hold release control --yes", "")?;
    ensure!(unknown.code != Some(0) && unknown.stderr.contains("control"), "{unknown:?}");
    cluster.ok("admin hold release --all --yes")?;
    let counts = || Ok((count(&cluster, "short")?, count(&cluster, "table")?));
    cluster.until("the old settings apply", counts, |left| *left == (0, 1))?;
    assert_eq!(cluster.ok("admin hold list -o name")?, "");
    Ok(())
}

#[test]
fn a_lower_default_retention_does_not_reach_a_protected_topic() -> Result<()> {
    let set = vec!["broker.time-settle-ms=1s".to_owned(), "meta.tick-ms=1s".to_owned()];
    let mut cluster = Cluster::start(Options { processes: false, set, ..Options::default() })?;
    for (topic, flag) in [("kept", " --deletion-protection"), ("control", "")] {
        cluster.ok(&format!("topic create {topic} --config roll.ms=1s{flag}"))?;
        cluster.produce(topic, "a\n")?;
    }
    cluster.kill_all()?;
    cluster.set_args(&["--set", "broker.retention-ms=1s"]);
    cluster.up()?;

    let manifest = MANIFEST
        .replace("declared", "kept")
        .replace("demo}", "demo}, adoption: Take, config: {roll.ms: '1000'}");
    for command in ["apply -f -", "diff -f -"] {
        cluster.attempt(command, &manifest)?.ok()?;
    }
    cluster.until("the unprotected topic expires", || count(&cluster, "control"), |left| *left == 0)?;
    assert_eq!(count(&cluster, "kept")?, 1);
    cluster.ok("topic alter kept --deletion-protection=false --force --yes")?;
    cluster.until("the lower default applies", || count(&cluster, "kept"), |left| *left == 0)?;
    Ok(())
}
