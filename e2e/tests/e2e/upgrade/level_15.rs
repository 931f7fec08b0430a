//! Data in the formats of feature level 15 opens whole: mirrors, their topics in each lasting state, mirrored entries, copied offsets,
//! a queue on a mirror topic, and a read-only topic.
//!
//! The fixture has the same objects twice. One set is in the snapshot of the metadata, and the other only in the log after it.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_client::{Client, ClientConfig, ResetTo, SendRecord, Settlement, TransactionConfig};
use tidemill_e2e::{Cluster, Options};
use tokio::runtime::Runtime;

use super::{
    data,
    fixture::{Fixture, IN_LOG, IN_SNAPSHOT, is_in_a_snapshot, options, options_with},
    recording::snapshot_often,
    wait_until,
};

const FIXTURE: Fixture = Fixture::new(15, &["in-snapshot-mirror", "mirror.promoted.digest", "read.only"]);

/// One set of objects in one cluster. In a name or a command, `@` stands for the prefix of their names.
struct Set<'a> {
    cluster: &'a Cluster,
    prefix: &'a str,
    client: Client,
    runtime: Runtime,
}

impl<'a> Set<'a> {
    fn new(cluster: &'a Cluster, prefix: &'a str) -> Result<Self> {
        let runtime = Runtime::new()?;
        let client = runtime.block_on(Client::connect(ClientConfig::new([cluster.server()])))?;
        Ok(Self { cluster, prefix, client, runtime })
    }

    fn name(&self, text: &str) -> String {
        text.replace('@', &format!("{}-", self.prefix))
    }

    /// Gives a command so many lines of input. Its arguments contain no spaces.
    fn write(&self, line: &str, count: usize) -> Result<String> {
        let line = self.name(line);
        data::run(self.cluster, &line.split(' ').collect::<Vec<_>>(), &"message\n".repeat(count))
            .with_context(|| line.clone())
    }

    fn run(&self, line: &str) -> Result<String> {
        self.write(line, 0)
    }

    fn create(&self, topic: &str, records: usize) -> Result<()> {
        self.run(&format!("topic create {topic} --partitions 1 --retention unlimited"))?;
        self.write(&format!("produce {topic}"), records).map(drop)
    }

    /// The log start and the high watermark.
    fn range(&self, topic: &str) -> Result<(i64, i64)> {
        let found = self.runtime.block_on(self.client.admin().describe_partition(&self.name(topic), 0))?;
        Ok((found.log_start, found.high_watermark))
    }

    /// The topic need not exist yet.
    fn wait_for_range(&self, topic: &str, range: (i64, i64)) -> Result<()> {
        wait_until(&format!("offsets {range:?} in {topic}"), || {
            Ok(self.range(topic).is_ok_and(|r| r == range))
        })
    }

    fn offsets(&self, topic: &str) -> Result<Value> {
        let records = data::json_lines(&self.run(&format!("consume {topic} --until-end -o json"))?)?;
        ensure!(records.iter().all(|record| record["value"] == "message"), "{records:?}");
        Ok(records.iter().map(|record| record["offset"].clone()).collect())
    }

    fn committed(&self) -> Result<Option<i64>> {
        let positions = self.runtime.block_on(self.client.groups().committed(&self.name("@billing"), &[]))?;
        Ok(positions.first().and_then(|position| position.offset))
    }

    /// The mirror's status of a topic.
    fn status(&self, topic: &str) -> Result<Value> {
        let status: Value = serde_json::from_str(&self.run("mirror describe @mirror -o json")?)?;
        let name = self.name(topic);
        let found =
            status["topics"].as_array().and_then(|all| all.iter().find(|topic| topic["name"] == name));
        found.cloned().with_context(|| format!("no topic {name}: {status}"))
    }

    /// Receives the queue's next message, acknowledges it and returns its offset.
    fn do_a_job(&self) -> Result<i64> {
        let (queues, name) = (self.client.queues(), self.name("@jobs"));
        let mut received = Vec::new();
        wait_until("a job", || {
            received = self.runtime.block_on(queues.receive(&name, 1, Duration::from_secs(1)))?.messages;
            Ok(!received.is_empty())
        })?;
        self.runtime.block_on(queues.settle(&name, &received[0].receipt, Settlement::Acknowledge))?;
        Ok(received[0].offset)
    }

    fn abort_an_order(&self) -> Result<()> {
        self.runtime.block_on(Box::pin(async {
            let mut producer = self.client.transactional_producer(TransactionConfig::new("aborter")).await?;
            let topic = producer.topic(&self.name("@orders")).await?;
            producer.send(&topic, SendRecord::new(None, Some(b"aborted"))).await?.await?;
            anyhow::Ok(producer.abort().await?)
        }))
    }
}

/// It changes nothing.
fn check(set: &Set<'_>) -> Result<()> {
    for (topic, expected, range, offsets) in [
        ("@orders", json!(["Mirroring", null, 0]), (3, 8), json!([4, 7])),
        ("@lossy", json!(["Mirroring", null, 2]), (3, 4), json!([3])),
        ("@stopped", json!(["Stopped", "SourceRecreated", 0]), (0, 1), json!([0])),
        ("@promoted", json!(["Promoted", null, 0]), (0, 2), json!([0, 1])),
    ] {
        let status = set.status(topic)?;
        assert_eq!(json!([status["state"], status["reason"], status["lostOffsets"]]), expected, "{topic}");
        assert_eq!(set.offsets(topic)?, offsets, "{topic}");
        set.wait_for_range(topic, range)?;
    }
    let promoted = set.status("@promoted")?;
    assert_eq!(json!([promoted["promotion"], promoted["partitions"][0]["end"]]), json!(["Planned", 1]));
    assert_eq!(set.committed()?, Some(5));
    for topic in ["@orders", "@stopped", "@frozen"] {
        let error = set
            .write(&format!("produce {topic}"), 1)
            .err()
            .with_context(|| format!("{topic} is writable"))?;
        ensure!(format!("{error:#}").contains("read-only"), "{error:#}");
    }
    Ok(())
}

#[test]
fn data_of_feature_level_15_opens_whole() -> Result<()> {
    // The brokers have no source, so the mirrors connect to nothing.
    let mut cluster = Cluster::with_data(options(), |root| {
        FIXTURE.unpack(&root.join("data"))?;
        FIXTURE.check_snapshot(&root.join("data"))
    })?;
    for prefix in [IN_SNAPSHOT, IN_LOG] {
        let set = Set::new(&cluster, prefix)?;
        check(&set)?;
        set.run("mirror promote @mirror @orders @jobs --force")?;
        set.write("produce @orders", 1)?;
        assert_eq!(set.offsets("@orders")?, json!([4, 7, 8]));
        assert_eq!(set.do_a_job()?, 1, "the source had acknowledged the first job");
    }
    cluster.kill_all()
}

/// `@orders` starts with a gap at offset 3, and ends with an entry that is only a gap.
fn record_copies(source: &Set<'_>, target: &Set<'_>) -> Result<()> {
    source.create("@orders", 2)?;
    source.write("produce @orders --transactional-id writer", 1)?;
    source.wait_for_range("@orders", (0, 4))?;
    source.run("topic truncate @orders --partition 0 --before 3")?;
    source.write("produce @orders", 1)?;
    for (topic, records) in [("@lossy", 1), ("@stopped", 1), ("@promoted", 1), ("@jobs", 2)] {
        source.create(topic, records)?;
    }
    source.run("queue create @jobs --topic @jobs")?;
    assert_eq!(source.do_a_job()?, 0);
    let (groups, topics) = (source.client.groups(), [source.name("@orders")]);
    source.runtime.block_on(groups.reset(
        &source.name("@billing"),
        &topics,
        &[],
        &ResetTo::Offset(5),
        true,
    ))?;

    target.create("@frozen", 1)?;
    target.run("topic alter @frozen --config read.only=true")?;
    target.run("mirror create @mirror --source old --topics @* --groups @*")?;
    for (topic, range) in [("@orders", (3, 5)), ("@lossy", (0, 1)), ("@stopped", (0, 1)), ("@jobs", (0, 2))] {
        target.wait_for_range(topic, range)?;
    }
    target.run("queue create @jobs --topic @jobs")?;
    source.abort_an_order()?;
    target.wait_for_range("@orders", (3, 7))?;
    // It takes several rounds, each of which copies the group's offset and the queue's start.
    target.run("mirror promote @mirror @promoted")?;
    target.write("produce @promoted", 1).map(drop)
}

fn record(source: &Cluster, target: &mut Cluster, prefix: &str) -> Result<()> {
    let source = Set::new(source, prefix)?;
    record_copies(&source, &Set::new(target, prefix)?)?;
    target.kill_all()?;
    source.write("produce @lossy", 3)?;
    source.run("topic truncate @lossy --partition 0 --before 3")?;
    source.runtime.block_on(source.client.admin().delete_topic(&source.name("@stopped")))?;
    source.create("@stopped", 2)?;
    // It goes to a new ledger, after a producer snapshot with the source's epoch.
    source.write("produce @orders", 1)?;
    target.up()?;

    let target = Set::new(target, prefix)?;
    target.wait_for_range("@orders", (3, 8))?;
    target.wait_for_range("@lossy", (3, 4))?;
    wait_until("the topic to stop", || Ok(target.status("@stopped")?["state"] == "Stopped"))?;
    check(&target)
}

fn target_options(source: SocketAddr) -> Options {
    let sources = json!([{"name": "old", "bootstrap-servers": [source.to_string()]}]);
    options_with([format!("broker.mirror-sources={sources}")])
}

#[test]
#[ignore = "writes e2e/fixtures/level-15.tar.gz, which must never change"]
fn record_feature_level_15() -> Result<()> {
    FIXTURE.check_absent()?;
    let kafka = tidemill_e2e::free()?;
    let source = Cluster::with_args(options(), &[&format!("--kafka={kafka}")], &[])?;
    let mut target = Cluster::start(snapshot_often(target_options(kafka)))?;
    let (data, mut changes) = (target.data(), 0);

    record(&source, &mut target, IN_SNAPSHOT)?;
    // Each new topic is a log entry, which brings the next snapshot of the metadata closer.
    wait_until("a snapshot of the metadata", || {
        changes += 1;
        data::run(&target, &["topic", "create", &format!("last-change-{changes}")], "")?;
        is_in_a_snapshot(&data, "last-change")
    })?;
    target.kill_all()?;

    *target.options_mut() = target_options(kafka);
    target.up()?;
    record(&source, &mut target, IN_LOG)?;
    target.kill_all()?;
    FIXTURE.write(&data, &[])
}
