//! Restores beside the original, and the recovery point from before a restore.

use std::{fs, path::Path};

use anyhow::Result;
use tidemill_e2e::{Cluster, Options};

use super::{
    attempt, cli, json, move_to_bucket, produce, records, restore::copy_folder, start, text, wait_until,
};

/// A stopped cluster whose ten records are only in the bucket.
fn original(bucket: &Path) -> Result<Cluster> {
    let mut original = start(1, &["--offload", text(bucket)], &[])?;
    cli(&original, "topic create orders --config local.retention.ms=0")?;
    produce(&original, "orders", 0..10, 8)?;
    move_to_bucket(&original, "orders")?;
    original.stop()?;
    Ok(original)
}

/// Restores the quorum from the bucket, on a copy of the bookies' disks.
fn restore(disks: &Path, bucket: &Path, more: &[&str]) -> Result<Cluster> {
    let set = ["broker.offload-catalog-ms=500ms", "broker.internal-partitions=4"].map(str::to_owned).to_vec();
    let options = Options { brokers: 1, processes: false, set, ..Options::default() };
    let args = [&["--offload", text(bucket), "--restore-metadata", text(bucket)], more].concat();
    Cluster::with_data_and_args(options, &args, |own| {
        copy_folder(disks, &own.join("data"))?;
        Ok(fs::remove_dir_all(own.join("data/meta-0"))?)
    })
}

fn await_reason(cluster: &Cluster, reason: &str) -> Result<()> {
    wait_until(cluster, reason, || Ok(json(cluster, "cluster status")?["offload"]["reason"] == reason))
}

#[test]
fn a_rehearsal_leaves_the_bucket_to_a_running_original() -> Result<()> {
    let (bucket, disks) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let mut original = original(bucket.path())?;
    copy_folder(&original.data(), disks.path())?;
    original.up()?;
    let rehearsal = restore(disks.path(), bucket.path(), &[])?;
    await_reason(&rehearsal, "PrefixInUse")?;
    assert_eq!(records(&rehearsal, "orders")?.len(), 10);
    cli(&rehearsal, "topic delete orders --yes")?;

    produce(&original, "orders", 10..15, 8)?;
    move_to_bucket(&original, "orders")?;
    assert_eq!(records(&original, "orders")?.len(), 15);
    assert!(!bucket.path().join("conflict").exists() && !bucket.path().join("before-restore").exists());
    Ok(())
}

#[test]
fn a_drill_stays_one_after_a_restart_and_writes_nothing() -> Result<()> {
    let (bucket, backups) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let original = original(bucket.path())?;
    let stamp = fs::read(bucket.path().join("writer"))?;
    let mut drill = restore(&original.data(), bucket.path(), &["--drill"])?;
    drill.stop()?;
    drill.set_args(&["--offload", text(bucket.path())]);
    drill.up()?;
    await_reason(&drill, "Drill")?;
    produce(&drill, "orders", 10..20, 8)?;
    assert_eq!(records(&drill, "orders")?.len(), 20);
    assert!(attempt(&drill, "cluster health", "")?.stdout.contains("is a drill"));
    let backup = attempt(&drill, &format!("admin metadata backup {}", text(backups.path())), "")?;
    assert!(backup.stderr.contains("is a drill"), "{}", backup.stderr);
    assert_eq!(fs::read(bucket.path().join("writer"))?, stamp);
    Ok(())
}

#[test]
fn the_recovery_point_from_before_a_restore_is_kept_until_the_holds_are_released() -> Result<()> {
    let bucket = tempfile::tempdir()?;
    let original = original(bucket.path())?;
    let restored = restore(&original.data(), bucket.path(), &[])?;
    await_reason(&restored, "Available")?;
    produce(&restored, "orders", 10..20, 8)?;
    // More than the bucket keeps of its newest recovery points.
    for _ in 0..6 {
        cli(&restored, "topic offload orders --wait")?;
    }
    let kept = bucket.path().join("before-restore");
    assert_eq!(records(&start(1, &["--restore-from", text(&kept)], &[])?, "orders")?.len(), 10);

    cli(&restored, "admin hold release --all --yes")?;
    wait_until(&restored, "the point is released", || {
        Ok(!fs::read_dir(&kept).is_ok_and(|mut markers| markers.next().is_some()))
    })
}
