//! A local folder as the bucket.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use serde_json::Value;
use tidemill_e2e::{Cluster, tidemill};
use tidemill_proto::v1::{self, admin_client::AdminClient};
use tokio::runtime::Runtime;
use tonic::transport::Endpoint;

use super::{
    LIMIT, attempt, cli, json, move_to_bucket, produce, records, refused_start, start, text, wait_until,
};

fn files(folder: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut all = BTreeMap::new();
    for item in fs::read_dir(folder)? {
        let path = item?.path();
        if path.is_dir() {
            all.extend(files(&path)?);
        } else {
            all.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(all)
}

fn wait_for_bucket_error(cluster: &Cluster, words: &str) -> Result<()> {
    wait_until(cluster, &format!("the bucket's error has {words:?}"), || {
        Ok(json(cluster, "cluster status")?["offload"]["error"].as_str().is_some_and(|e| e.contains(words)))
    })
}

fn inspect(folder: &Path, flags: &[&str]) -> Result<String> {
    Ok(tidemill(&[&["offload", "inspect", text(folder)][..], flags].concat(), &[], LIMIT)?.ok()?.stdout)
}

#[test]
fn a_lost_cluster_comes_back_from_its_folder_with_the_same_offsets() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (first, second) = (dir.path().join("first"), dir.path().join("second"));
    let mut old = start(2, &["--offload", text(&first)], &[])?;
    cli(&old, "topic create orders --partitions 2 --retention 90d --config local.retention.ms=0")?;
    cli(&old, "topic create local --config offload.enabled=false")?;
    cli(&old, "topic create empty")?;
    cli(&old, "queue create paused --topic empty")?;
    cli(&old, "queue pause paused")?;
    cli(&old, "tenant set shop --names orders --max-partitions 2")?;
    produce(&old, "orders", 0..3_000, 8)?;
    produce(&old, "local", 0..10, 8)?;
    let offloaded = records(&old, "orders")?;
    cli(&old, "consume orders --group behind --max 1000")?;
    move_to_bucket(&old, "orders")?;
    assert!(offloaded.len() == 3_000 && records(&old, "orders")? == offloaded);
    assert!(attempt(&old, "topic offload local", "")?.stderr.contains("offload.enabled"));

    assert_eq!(cli(&old, "consume orders --group ahead --until-end")?.lines().count(), 3_000);
    assert_eq!(cli(&old, "consume local --group local --until-end")?.lines().count(), 10);
    cli(&old, "topic offload empty --wait")?;
    // These records stay on the bookies. The commits after them reach the next catalog, but no recovery point.
    produce(&old, "orders", 3_000..3_100, 8)?;
    assert_eq!(cli(&old, "consume orders --group ahead --until-end")?.lines().count(), 100);
    wait_until(&old, "the status names what the recovery point lacks", || {
        let status = json(&old, "cluster status")?["offload"].take();
        let names_orders =
            status["recoveryPointHeldBackBy"].as_str().is_some_and(|why| why.contains("topic orders"));
        Ok(names_orders
            && status["excludedTopics"][0] == "local"
            && status["recoveryPointMs"].as_i64() > Some(0))
    })?;
    old.kill_all()?;
    let source = files(&first)?;

    let mut dumped = Vec::new();
    for line in inspect(&first, &["--topic", "orders", "--records"])?.lines() {
        let r: Value = serde_json::from_str(line)?;
        dumped
            .push(format!("{}/{}/{}/{}", r["partition"], r["offset"], r["key"], r["value"]).replace('"', ""));
    }
    dumped.sort();
    assert!(dumped == offloaded);
    assert!(refused_start(&["--offload", text(&first)], &[])?.contains("each cluster needs its own prefix"));
    assert!(
        refused_start(&["--offload", text(&first), "--restore-from", text(&first)], &[])?
            .contains("overlaps")
    );
    assert!(refused_start(&["--restore-from", text(dir.path())], &[])?.contains("no catalog"));

    let mut new = start(2, &["--restore-from", text(&first), "--offload", text(&second)], &[])?;
    assert_eq!(cli(&new, "consume orders --group behind --until-end")?.lines().count(), 2_000);
    assert!(records(&new, "orders")? == offloaded && records(&new, "local")?.is_empty());
    assert_eq!(json(&new, "topic describe orders")?["config"]["retention.ms"], "7776000000");
    assert_eq!(json(&new, "cluster status")?["offload"]["offsetsMoved"], 1, "that of the excluded topic");
    produce(&new, "orders", 5_000..5_050, 8)?;
    assert_eq!(cli(&new, "consume orders --group ahead --until-end")?.lines().count(), 50);
    let continued = records(&new, "orders")?;
    // The flag is ignored once the cluster is restored.
    new.stop()?;
    new.up()?;
    move_to_bucket(&new, "orders")?;
    new.kill_all()?;
    assert_eq!(inspect(&second, &["--records"])?.lines().count(), 50, "nothing was copied");

    let third = start(1, &["--restore-from", text(&second)], &[])?;
    assert!(continued.len() == 3_050 && records(&third, "orders")? == continued);
    assert_eq!(cli(&third, "consume orders --group ahead --until-end")?, "");
    assert!(
        attempt(&third, "topic alter orders --partitions 3", "")?.stderr.contains("limit of 2 partitions")
    );
    cli(&third, "queue send paused waits")?;
    assert_eq!(cli(&third, "queue receive paused -o value")?, "");
    cli(&third, "queue resume paused")?;
    assert_eq!(cli(&third, "queue receive paused --wait 30s -o value")?, "waits\n");
    cli(&third, "topic delete orders --yes")?;
    assert!(files(&first)? == source, "the source was changed");
    Ok(())
}

#[test]
fn an_existing_cluster_offloads_its_old_ledgers_and_a_deleted_topic_leaves_the_folder() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cluster = start(1, &[], &[])?;
    cli(&cluster, "topic create orders --config local.retention.ms=0")?;
    produce(&cluster, "orders", 0..500, 8)?;
    let written = records(&cluster, "orders")?;
    assert!(attempt(&cluster, "topic offload orders", "")?.stderr.contains("--offload"));
    cluster.stop()?;

    cluster.set_args(&["--restore-from", text(dir.path())]);
    assert!(format!("{:#}", cluster.up().unwrap_err()).contains("already has topics"));
    cluster.set_args(&["--offload", text(dir.path())]);
    cluster.up()?;
    move_to_bucket(&cluster, "orders")?;
    assert!(records(&cluster, "orders")? == written);
    assert_ne!(inspect(dir.path(), &["-o", "name"])?, "");
    cli(&cluster, "topic delete orders --yes")?;
    wait_until(&cluster, "the objects are deleted", || Ok(inspect(dir.path(), &["-o", "name"])?.is_empty()))
}

#[test]
fn a_restore_right_after_a_compaction_has_every_key() -> Result<()> {
    let dir = tempfile::tempdir()?;
    // The first upload uses up the rate limit for minutes, so the output of the compaction stays on the bookies.
    let flags = ["--offload", text(dir.path()), "--set", "broker.offload-bytes-per-second=1024"];
    let mut old = start(1, &flags, &[])?;
    cli(&old, "topic create table")?;
    produce(&old, "table", 0..500, 1_000)?;
    let written = records(&old, "table")?;
    cli(&old, "topic offload table --wait")?;
    cli(&old, "topic alter table --config cleanup.policy=compact")?;
    wait_until(&old, "the compaction", || {
        Ok(json(&old, "topic describe table")?["tiers"][0]["offloadedEnd"] == 0)
    })?;
    // `topic offload --wait` would wait for the upload.
    let runtime = Runtime::new()?;
    let channel = runtime.block_on(Endpoint::from_shared(old.server())?.connect())?;
    let mut admin = AdminClient::new(channel);
    wait_until(&old, "the catalog is deferred", || {
        let reply = runtime.block_on(admin.write_catalog(v1::WriteCatalogRequest {}));
        let deferred = reply.err().context("the catalog was written")?;
        Ok(deferred.message().contains("compacted ledgers of table/0"))
    })?;
    old.kill_all()?;

    let new = start(1, &["--restore-from", text(dir.path())], &[])?;
    let restored = records(&new, "table")?;
    let newest = ["0/493/", "0/496/", "0/499/"].map(|at| written.iter().find(|r| r.starts_with(at)));
    assert!(newest.iter().all(|r| r.is_some_and(|r| restored.contains(r))), "{} records", restored.len());
    Ok(())
}

#[test]
fn a_cluster_writes_neither_to_another_prefix_nor_over_a_newer_state_of_itself() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (right, wrong) = (dir.path().join("right"), dir.path().join("wrong"));
    let mut cluster = start(1, &["--offload", text(&right)], &[])?;
    cli(&cluster, "topic create orders --config local.retention.ms=0")?;
    produce(&cluster, "orders", 0..10, 8)?;
    move_to_bucket(&cluster, "orders")?;
    cluster.stop()?;

    cluster.set_args(&["--offload", text(&wrong)]);
    cluster.up()?;
    wait_for_bucket_error(&cluster, "does not hold the ledgers")?;
    produce(&cluster, "orders", 10..20, 8)?;
    assert_ne!(attempt(&cluster, "topic offload orders --wait --timeout 1s", "")?.code, Some(0));
    assert!(files(&wrong)?.is_empty());
    // A prefix can be moved.
    fs::remove_dir(&wrong)?;
    fs::rename(&right, &wrong)?;
    move_to_bucket(&cluster, "orders")?;
    assert_eq!(records(&cluster, "orders")?.len(), 20);
    cluster.stop()?;

    // The catalog of a copy that has run for much longer than these disks.
    let (_, newest) = files(&wrong.join("catalog"))?.pop_last().unwrap_or_default();
    let name = format!("catalog/{:020}-{:020}.catalog", i64::MAX, 1u64 << 40);
    fs::write(wrong.join(name), newest)?;
    let before = files(&wrong)?;
    cluster.up()?;
    wait_for_bucket_error(&cluster, "an old snapshot")?;
    assert_eq!(records(&cluster, "orders")?.len(), 20);
    assert_ne!(attempt(&cluster, "topic offload orders --wait --timeout 1s", "")?.code, Some(0));
    assert!(files(&wrong)? == before);
    Ok(())
}

#[test]
fn a_cluster_that_misses_its_bucket_is_unhealthy_once_a_read_needs_it() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cluster = start(1, &["--offload", text(dir.path())], &[])?;
    cli(&cluster, "topic create orders --config local.retention.ms=0")?;
    produce(&cluster, "orders", 0..10, 8)?;
    move_to_bucket(&cluster, "orders")?;
    cluster.stop()?;

    cluster.set_args(&[]);
    cluster.up()?;
    wait_until(&cluster, "the missing bucket is reported", || {
        assert_eq!(attempt(&cluster, "consume orders --until-end --timeout 1s", "")?.stdout, "");
        let health = attempt(&cluster, "cluster health", "")?;
        Ok(health.code != Some(0) && (health.stdout + &health.stderr).contains("start it with --offload"))
    })
}
