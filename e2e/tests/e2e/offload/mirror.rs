//! A mirror topic in the bucket, and a restore of it.

use anyhow::{Context, Result, ensure};
use tidemill_client::{Client, ClientConfig, SendRecord, TransactionConfig};
use tidemill_e2e::{Cluster, free, kube::until};
use tokio::runtime::Runtime;

use super::{LIMIT, cli, produce, records, start, text};

fn connect(runtime: &Runtime, cluster: &Cluster) -> Result<Client> {
    Ok(runtime.block_on(Client::connect(ClientConfig::new([cluster.server()])))?)
}

/// Waits for this log start and high watermark. The topic need not exist yet.
fn wait_for_range(runtime: &Runtime, cluster: &Cluster, range: (i64, i64)) -> Result<()> {
    let client = connect(runtime, cluster)?;
    until(&format!("offsets {range:?}"), LIMIT, || {
        let found = runtime.block_on(client.admin().describe_partition("orders", 0))?;
        let found = (found.log_start, found.high_watermark);
        ensure!(found == range, "the offsets are {found:?}");
        Ok(Some(()))
    })
}

/// Takes two offsets: one for the record, and one for the marker, which may be written after this returns.
fn abort_a_record(runtime: &Runtime, cluster: &Cluster, id: &str) -> Result<()> {
    let client = connect(runtime, cluster)?;
    runtime.block_on(Box::pin(async {
        let mut producer = client.transactional_producer(TransactionConfig::new(id)).await?;
        let topic = producer.topic("orders").await?;
        producer.send(&topic, SendRecord::new(None, Some(b"aborted"))).await?.await?;
        anyhow::Ok(producer.abort().await?)
    }))
}

#[test]
fn a_restored_mirror_topic_keeps_its_gaps_follows_its_source_and_can_be_promoted() -> Result<()> {
    let (runtime, dir, kafka) = (Runtime::new()?, tempfile::tempdir()?, free()?);
    let (first, second) = (dir.path().join("first"), dir.path().join("second"));
    let sources =
        format!(r#"--set=broker.mirror-sources=[{{"name":"east","bootstrap-servers":["{kafka}"]}}]"#);

    // Each value is its record's offset. The copy starts at 2, and has a gap in the middle and one at its end.
    let source = start(1, &[&format!("--kafka={kafka}")], &[])?;
    cli(&source, "topic create orders --partitions 1")?;
    produce(&source, "orders", 0..3, 1)?;
    cli(&source, "topic truncate orders --partition 0 --before 2")?;
    abort_a_record(&runtime, &source, "middle")?;
    wait_for_range(&runtime, &source, (2, 5))?;
    produce(&source, "orders", 5..6, 1)?;
    abort_a_record(&runtime, &source, "end")?;
    wait_for_range(&runtime, &source, (2, 8))?;

    let mut old = start(1, &["--kafka=off", "--offload", text(&first), &sources], &[])?;
    cli(&old, "mirror create standby --source east --topics orders")?;
    wait_for_range(&runtime, &old, (2, 8))?;
    cli(&old, "topic offload orders --wait")?;
    old.kill_all()?;
    produce(&source, "orders", 8..9, 1)?;

    // The brokers have no source yet, so the records can only come from the folder.
    let mut flags = vec!["--kafka=off", "--restore-from", text(&first), "--offload", text(&second)];
    let mut new = start(1, &flags, &[])?;
    wait_for_range(&runtime, &new, (2, 8))?;
    assert_eq!(records(&new, "orders")?, ["0/2/k2/2", "0/5/k5/5"]);
    let refused = produce(&new, "orders", 0..1, 1).err().context("the restored topic is writable")?;
    ensure!(format!("{refused:#}").contains("read-only"), "{refused:#}");
    new.stop()?;

    flags.push(&sources);
    new.set_args(&flags);
    new.up()?;
    wait_for_range(&runtime, &new, (2, 9))?;
    cli(&new, "mirror compare standby")?;
    cli(&new, "mirror promote standby --force")?;
    produce(&new, "orders", 9..10, 1)?;
    assert_eq!(records(&new, "orders")?, ["0/2/k2/2", "0/5/k5/5", "0/8/k1/8", "0/9/k2/9"]);
    cli(&new, "topic offload orders --wait")?;
    cli(&new, "mirror revert standby --yes")?;
    assert_eq!(records(&source, "orders")?, records(&new, "orders")?);
    Ok(())
}
