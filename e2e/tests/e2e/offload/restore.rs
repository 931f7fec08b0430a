//! Missing objects in a restore, and copies of a cluster's disks.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;
use serde_json::Value;
use tidemill_e2e::{Cluster, Options, tidemill};

use super::{
    LIMIT, attempt, cli, json, move_to_bucket, produce, records, refused_start, start, text, wait_until,
};

/// The objects of all ledgers, in order of key.
fn ledgers(folder: &Path) -> Result<Vec<PathBuf>> {
    let listed = tidemill(&["offload", "inspect", text(folder), "-o", "name"], &[], LIMIT)?.ok()?.stdout;
    let mut paths: Vec<PathBuf> = listed.lines().map(|key| folder.join(key)).collect();
    paths.sort();
    Ok(paths)
}

#[test]
fn missing_and_damaged_objects_are_gaps_that_a_restore_must_accept() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let bucket = text(dir.path());
    let mut old = start(1, &["--offload", bucket], &[])?;
    cli(&old, "topic create t --partitions 1")?;
    for first in [0, 10, 20, 30, 40] {
        produce(&old, "t", first..first + 10, 2)?;
        cli(&old, "topic offload t --wait")?;
    }
    old.kill_all()?;
    let verify = || tidemill(&["offload", "verify", bucket, "--full", "-o", "json"], &[], LIMIT);
    let intact: Value = serde_json::from_str(&verify()?.ok()?.stdout)?;
    assert!(intact["objects"] == 5 && intact["recoveryPointMs"].is_i64(), "{intact}");

    let objects = ledgers(dir.path())?;
    fs::write(&objects[1], b"short")?;
    // Its size and footer stay right. The partition needs it to open, because the object after it is missing.
    let mut flipped = fs::read(&objects[3])?;
    flipped[20] ^= 1;
    fs::write(&objects[3], flipped)?;
    fs::remove_file(&objects[4])?;
    let damaged = verify()?;
    let report: Value = serde_json::from_str(&damaged.stdout)?;
    let range =
        |i: usize| (report["gaps"][i]["startOffset"].as_i64(), report["gaps"][i]["endOffset"].as_i64());
    assert_eq!((damaged.code, range(0), range(1)), (Some(1), (Some(10), Some(20)), (Some(30), Some(40))));
    let refused = refused_start(&["--restore-from", bucket], &[])?;
    assert!(
        refused.contains("t/0 offsets 30 to 39") && refused.contains("--restore-accept-gaps"),
        "{refused}"
    );

    let new = start(1, &["--restore-from", bucket, "--restore-accept-gaps"], &[])?;
    produce(&new, "t", 50..51, 2)?;
    let read = attempt(&new, "consume t --from earliest --until-end -o %o", "")?;
    let offsets: Vec<i64> = read.stdout.lines().map(str::parse).collect::<Result<_, _>>()?;
    assert_eq!(offsets, (0..10).chain(20..30).chain([50]).collect::<Vec<_>>(), "{}", read.stderr);
    Ok(())
}

pub(super) fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for item in fs::read_dir(from)? {
        let item = item?;
        if item.file_type()?.is_dir() {
            copy_folder(&item.path(), &to.join(item.file_name()))?;
        } else {
            fs::copy(item.path(), to.join(item.file_name()))?;
        }
    }
    Ok(())
}

#[test]
fn a_copy_of_the_disks_reads_the_bucket_and_cannot_change_it() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let flags = ["--offload", text(dir.path())];
    let mut original = start(1, &flags, &[])?;
    cli(&original, "topic create orders --config local.retention.ms=0")?;
    produce(&original, "orders", 0..10, 8)?;
    move_to_bucket(&original, "orders")?;
    original.stop()?;
    let (objects, stamp) = (ledgers(dir.path())?, fs::read(dir.path().join("writer"))?);

    let set = vec!["broker.offload-catalog-ms=500ms".to_owned(), "broker.internal-partitions=4".to_owned()];
    let options = Options { brokers: 1, processes: false, set, ..Options::default() };
    let copy =
        Cluster::with_data_and_args(options, &flags, |own| copy_folder(&original.data(), &own.join("data")))?;
    wait_until(&copy, "the copy is recognised", || {
        let status = json(&copy, "cluster status")?;
        Ok(status["offload"]["error"].as_str().is_some_and(|error| error.contains("a copy of its disks")))
    })?;
    assert_eq!(records(&copy, "orders")?.len(), 10);
    produce(&copy, "orders", 10..20, 8)?;
    assert_ne!(attempt(&copy, "topic offload orders --wait --timeout 1s", "")?.code, Some(0));
    assert!(ledgers(dir.path())? == objects && fs::read(dir.path().join("writer"))? == stamp);

    original.up()?;
    cli(&copy, "topic delete orders --yes")?;
    produce(&original, "orders", 10..15, 8)?;
    move_to_bucket(&original, "orders")?;
    assert_eq!(records(&original, "orders")?.len(), 15);
    Ok(())
}
