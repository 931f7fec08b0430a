//! The queues, transactions, Kafka groups, users and bucket of release 27bdf8e keep working.

mod accounts;
mod contents;

use std::{fs, path::PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tidemill_e2e::{Cluster, free, tidemill};

use super::{
    LIMIT, data, releases_dir,
    unpacked::{Unpacked, recorded},
};

fn release() -> PathBuf {
    releases_dir().join("27bdf8e")
}

/// The recorded lines with this label.
fn recorded_as(label: &str) -> Result<Vec<Value>> {
    let mut lines = recorded(&release(), "features.jsonl.gz")?;
    lines.retain(|line| line[0] == label);
    ensure!(!lines.is_empty(), "nothing is recorded as {label}");
    Ok(lines)
}

/// Runs a command whose arguments contain no spaces.
fn cli(cluster: &Cluster, line: &str, input: &str) -> Result<String> {
    data::run(cluster, &line.split(' ').collect::<Vec<_>>(), input)
}

#[test]
fn released_queues_transactions_and_groups_read_the_same_and_continue() -> Result<()> {
    let unpacked = Unpacked::new(&release())?;
    let kafka = free()?;
    let mut cluster = unpacked.start(&[&format!("--kafka={kafka}")])?;
    accounts::wait_for_tally(&cluster)?;
    let [jobs, payments, dead] = accounts::check(&cluster)?;
    let found = contents::read(&cluster, kafka, &fs::read_to_string(unpacked.path("receipts"))?)?;
    data::ensure_same(&found, &recorded(&release(), "features.jsonl.gz")?)?;

    cli(&cluster, "produce transfers --transactional-id writer", "new\n")?;
    cli(&cluster, "copy transfers copied --group copier --transactional-id copier --until-end", "")?;
    let copied = cli(&cluster, "consume copied --until-end", "")?.lines().count();
    ensure!(copied == recorded_as("copied")?.len() + 1, "the copy has {copied} records");
    cli(&cluster, "queue send jobs new", "")?;
    assert_eq!(cli(&cluster, "queue receive jobs --wait 30s --ack -o value", "")?, "new\n");
    assert_eq!(accounts::check(&cluster)?, [jobs + 1, payments, dead]);

    cluster.stop()?;
    cluster.up()?;
    accounts::wait_for_tally(&cluster)?;
    assert_eq!(accounts::check(&cluster)?, [jobs + 1, payments, dead]);
    cluster.stop()
}

#[test]
fn a_released_bucket_alone_restores_records_transactions_and_offsets() -> Result<()> {
    let unpacked = Unpacked::new(&release())?;
    let source = format!("--restore-from={}", unpacked.path("bucket").display());
    let own = format!("--offload={}", unpacked.path("second").display());
    let mut cluster = Cluster::with_args(data::options(), &[&source, &own], &[])?;

    // The later records were never offloaded.
    let mut cold = recorded_as("offloaded")?;
    cold.retain(|line| line[1]["value"].as_str().is_some_and(|value| value.starts_with("cold")));
    assert_eq!(cold.len(), 600);
    data::ensure_same(&contents::records(&cluster, "offloaded", "tiered")?, &cold)?;
    let committed = contents::records(&cluster, "read_committed", "transfers")?;
    data::ensure_same(&committed, &recorded_as("read_committed")?)?;
    assert_eq!(cli(&cluster, "consume tiered --until-end --group archiver", "")?.lines().count(), 350);
    cluster.stop()
}

#[test]
fn released_tokens_keep_their_grants_and_revoked_ones_stay_revoked() -> Result<()> {
    let unpacked = Unpacked::new(&release())?;
    // Certificates expire, so the archive has none and this start creates them.
    let mut cluster = unpacked.start(&["--secure"])?;
    let server = format!("--server=https://{}", cluster.address());
    let ca = format!("--ca-file={}", cluster.data().join("tls/ca.crt").display());
    let run_as = |name: &str, line: &str| {
        let token = format!("--token-file={}", unpacked.path("tokens").join(name).display());
        let args: Vec<&str> = line.split(' ').chain([server.as_str(), &ca, &token]).collect();
        tidemill(&args, b"new\n", LIMIT)
    };
    run_as("checkout", "produce orders")?.ok().context("checkout")?;
    run_as("rotated", "consume orders --max 1")?.ok().context("rotated")?;
    for (name, line, code) in [
        ("checkout", "consume orders --max 1", "PERMISSION_DENIED"),
        ("deleted", "auth whoami", "UNAUTHENTICATED"),
        ("replaced", "auth whoami", "UNAUTHENTICATED"),
    ] {
        let done = run_as(name, line)?;
        ensure!(done.code == Some(1) && done.stderr.contains(code), "{name}: {done:?}");
    }
    cluster.stop()
}
