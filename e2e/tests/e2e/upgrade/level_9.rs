//! Data in the formats of feature level 9 opens whole: settings, offloaded ledgers, transactions and queues.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tidemill_client::{Client, ClientConfig, SendRecord, TransactionConfig, v1};
use tidemill_e2e::{Cluster, Options};

use super::{LIMIT, archive, data, fixture::Fixture};

const FIXTURE: Fixture = Fixture::new(9, &[]);

/// Starts a cluster whose bucket is a folder in `root`, where the data directory is too.
fn start(root: &Path) -> Result<Cluster> {
    let set = vec![
        format!("broker.offload={}", root.join("bucket").display()),
        "broker.internal-partitions=2".to_owned(),
        data::KEEP_OFFSETS.to_owned(),
    ];
    std::fs::create_dir_all(root.join("data"))?;
    let link = |own: &Path| Ok(std::os::unix::fs::symlink(root.join("data"), own.join("data"))?);
    Cluster::with_data(Options { set, ..data::options() }, link)
}

/// Runs a command whose arguments contain no spaces.
fn cli(cluster: &Cluster, line: &str, input: &str) -> Result<String> {
    data::run(cluster, &line.split(' ').collect::<Vec<_>>(), input)
}

fn json(cluster: &Cluster, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(&cli(cluster, &format!("{line} -o json"), "")?)?)
}

fn numbers() -> String {
    (1..=500).map(|n| format!("{n}\n")).collect()
}

#[test]
fn data_of_feature_level_9_opens_whole() -> Result<()> {
    let root = tempfile::tempdir()?;
    FIXTURE.unpack(root.path())?;
    let mut cluster = start(root.path())?;
    let read = |line: &str| cli(&cluster, line, "");

    assert_eq!(json(&cluster, "topic describe tiered")?["config"]["local.retention.bytes"], "0");
    assert_eq!(read("consume tiered --until-end")?, numbers() + "hot\n");

    assert_eq!(
        read("consume transfers --until-end --isolation read_uncommitted")?,
        "first\naborted\nsecond\n"
    );
    assert_eq!(read("consume transfers --until-end")?, "first\nsecond\n");
    read("copy transfers copied --group copier --transactional-id copier --until-end")?;
    assert_eq!(
        read("consume copied --until-end")?,
        "first\nsecond\n",
        "the offsets of the transaction were kept"
    );

    let jobs = json(&cluster, "queue describe jobs")?;
    assert_eq!(
        (&jobs["acknowledged"], &jobs["deadLettered"], &jobs["inFlight"]),
        (&1.into(), &1.into(), &1.into())
    );
    let retried = json(&cluster, "queue receive jobs --wait 60s")?;
    assert_eq!((&retried["body"], &retried["deliveries"]), (&"retried".into(), &2.into()));
    assert_eq!(json(&cluster, "queue receive dead --wait 60s")?["deadLetter"]["error"], "malformed");
    assert_eq!(read("queue receive ordered --wait 60s --max 10 -o value")?, "2\n3\n");
    cluster.stop()
}

async fn abort_a_record(server: String) -> Result<()> {
    let client = Client::connect(ClientConfig::new([server])).await?;
    let mut transaction = client.transactional_producer(TransactionConfig::new("aborter")).await?;
    let topic = transaction.producer().topic("transfers").await?;
    transaction.producer().send(&topic, SendRecord::new(None, Some(b"aborted"))).await?.await?;
    Ok(transaction.abort().await?)
}

#[test]
#[ignore = "writes e2e/fixtures/level-9.tar.gz, which must never change"]
fn record_feature_level_9() -> Result<()> {
    FIXTURE.check_absent()?;
    let root = tempfile::tempdir()?;
    let mut cluster = start(root.path())?;
    let run = |line: &str| cli(&cluster, line, "");

    run("topic create tiered --retention unlimited --config local.retention.bytes=0")?;
    cli(&cluster, "produce tiered", &numbers())?;
    run("topic offload tiered --wait")?;
    let end = Instant::now() + LIMIT;
    while json(&cluster, "topic describe tiered")?["tiers"][0]["localStart"] != 500 {
        ensure!(Instant::now() < end, "the bookies keep their copy");
        std::thread::park_timeout(Duration::from_millis(200));
    }
    cli(&cluster, "produce tiered", "hot\n")?;

    for topic in ["transfers", "copied"] {
        run(&format!("topic create {topic} --retention unlimited --config offload.enabled=false"))?;
    }
    cli(&cluster, "produce transfers --transactional-id writer", "first\n")?;
    tokio::runtime::Runtime::new()?.block_on(abort_a_record(cluster.server()))?;
    cli(&cluster, "produce transfers --transactional-id writer", "second\n")?;
    // Offsets of an empty group expire after a week unless it says otherwise.
    let forever = v1::GroupConfig { offsets_retention_ms: u64::MAX >> 2, ..v1::GroupConfig::default() };
    tokio::runtime::Runtime::new()?.block_on(async {
        Client::connect(ClientConfig::new([cluster.server()]))
            .await?
            .groups()
            .configure("copier", Some(forever), None)
            .await
    })?;
    run("copy transfers copied --group copier --transactional-id copier --until-end")?;

    run("queue create jobs --lease 12h --dead-letter dead")?;
    run("queue send jobs done rejected leased retried")?;
    let receipts = run("queue receive jobs --max 4 -o receipt")?;
    let [done, rejected, _, retried] =
        receipts.lines().collect::<Vec<_>>().try_into().ok().context("four messages")?;
    run(&format!("queue ack jobs {done}"))?;
    run(&format!("queue reject jobs {rejected} --error malformed"))?;
    run(&format!("queue release jobs {retried}"))?;
    run("queue receive dead --wait 60s --lease 0s")?;
    run("queue create ordered --fifo")?;
    run("queue send ordered 1 2 3 --key a")?;
    run("queue receive ordered --ack")?;

    cluster.kill_all()?;
    archive::pack(&FIXTURE.path(), root.path(), &["data", "bucket"])
}
