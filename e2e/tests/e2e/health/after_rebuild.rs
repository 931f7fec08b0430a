//! What a restore of the quorum means for mirrors and erasures, and a restore whose bookies are gone.

use std::fs;

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Options, free};

use super::Cli;

fn small() -> Options {
    Options { bookies: 1, processes: false, ..Options::default() }
}

fn has_records(cluster: &Cluster, expected: &str) -> Result<()> {
    let read = || cluster.ok("consume orders --until-end --timeout 5s");
    cluster.until("the topic has its records", read, |records| records == expected).map(drop)
}

fn back_up(cluster: &Cluster) -> Result<String> {
    let backup = cluster.root().join("backup").display().to_string();
    cluster.ok(&format!("admin metadata export {backup}"))?;
    Ok(backup)
}

fn restore(cluster: &mut Cluster, args: &[&str]) -> Result<()> {
    cluster.kill_all()?;
    fs::remove_dir_all(cluster.data().join("meta-0"))?;
    cluster.set_args(args);
    cluster.up()?;
    Ok(())
}

#[test]
fn a_standby_continues_and_a_promoted_topic_stays_writable() -> Result<()> {
    let kafka = free()?;
    let (listen, mirror) = (format!("--kafka={kafka}"), format!("--mirror-from={kafka}"));
    let mut east = Cluster::with_args(small(), &[&listen], &[])?;
    east.ok("topic create orders")?;
    east.ok("topic create erased")?;
    east.produce("orders", "a\n")?;
    east.produce("erased", "secret\n")?;
    let backup = back_up(&east)?;
    east.ok("topic delete erased --yes")?;
    east.produce("orders", "b\n")?;
    let mut west = Cluster::with_args(small(), &["--kafka=off", &mirror], &[])?;
    has_records(&west, "a\nb\n")?;

    restore(&mut east, &[&listen, "--restore-metadata", &backup])?;
    east.produce("orders", "c\n")?;
    has_records(&west, "a\nb\nc\n")?;
    let status = east.json("admin rebuild status")?;
    let returned = status["report"]["mayHaveReturned"].as_array().context("no list")?;
    // The bookies may have collected the topic already.
    let is_back = east.attempt("topic describe erased", "")?.code == Some(0);
    assert_eq!(returned.iter().any(|entry| entry["name"] == "erased"), is_back, "{status}");
    let text = east.ok("admin rebuild status")?;
    ensure!(text.contains("topic orders may have returned"), "{text}");

    let backup = back_up(&west)?;
    west.ok("mirror promote default --force --yes")?;
    west.produce("orders", "d\n")?;
    restore(&mut west, &["--kafka=off", &mirror, "--restore-metadata", &backup])?;
    west.produce("orders", "e\n")?;
    has_records(&west, "a\nb\nc\nd\ne\n")?;
    let text = west.ok("admin rebuild status")?;
    ensure!(text.contains("promoted: orders"), "{text}");
    Ok(())
}

#[test]
fn a_restore_without_bookie_data_names_the_other_way_which_then_works() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let bucket = dir.path().join("bucket").display().to_string();
    let mut cluster = Cluster::with_args(small(), &["--offload", &bucket], &[])?;
    cluster.ok("topic create orders")?;
    cluster.produce("orders", "a\n")?;
    cluster.ok("topic offload orders --wait")?;
    cluster.stop()?;
    fs::remove_dir_all(cluster.data())?;

    cluster.set_args(&["--offload", &bucket, "--restore-metadata", &bucket]);
    let refused = format!("{:#}", cluster.up().err().context("it restored without any bookie's data")?);
    ensure!(refused.contains("--restore-from") && refused.contains("restoreFrom"), "{refused}");
    ensure!(!cluster.data().join("meta-0").exists(), "a member was created");

    cluster.set_args(&["--restore-from", &bucket]);
    cluster.up()?;
    has_records(&cluster, "a\n")
}
