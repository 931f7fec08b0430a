//! Data in the formats of feature level 19 opens whole: records that were redriven to a consumer group.
//!
//! The fixture has the same objects twice. One set is in the snapshot of the metadata and has its records in the bucket. The other is
//! only in the log after the snapshot, and has its records on the bookie.

use std::fs;

use anyhow::{Result, ensure};
use tidemill_client::v1::{self, messages_client::MessagesClient};
use tidemill_e2e::{
    Cluster,
    security::{SecureCluster, with_token},
};
use tidemill_kafka_wire::{Code, messages::ConsumerGroupHeartbeatRequest};
use tokio::runtime::Runtime;

use super::{
    fixture::{Fixture, IN_LOG, options},
    kafka::Kafka,
    level_17::{BUCKET, add_bucket},
    recording::Recording,
    set::Set,
    wait_until,
};
use crate::offload::move_to_bucket;

const FIXTURE: Fixture = Fixture::new(19, &["in-snapshot-orders", "in-snapshot-dead"]);
const REDRIVE: &str = "queue redrive @dead --group @billing";

#[test]
fn data_of_feature_level_19_opens_whole() -> Result<()> {
    let mut secure = FIXTURE.open(options())?;
    add_bucket(&mut secure);
    secure.cluster.up()?;
    for set in FIXTURE.sets(&secure) {
        let read = |flags: &str| set.run(&format!("consume @orders{flags} --until-end -o %o:%v"));
        assert_eq!(set.counts("@dead")?, "accepted=2 available=1 redriven=1");
        assert_eq!(read(" --group @billing")?, "2:first\n");
        set.run(REDRIVE)?;
        assert_eq!(read(" --group @billing")?, "3:second\n");
        assert_eq!([read("")?, read(" --group @audit")?], ["0:first\n1:second\n"; 2]);
        assert_eq!(set.json("group describe @audit")?["lag"], 0);
    }
    secure.cluster.kill_all()
}

#[test]
fn the_cli_leads_from_a_group_to_its_redrive_which_needs_grants_and_no_kafka_consumer() -> Result<()> {
    let mut secure = SecureCluster::start(options())?;
    let (set, runtime) = (Set { secure: &secure, prefix: "a" }, Runtime::new()?);
    let fails = |token: &str, line: &str, why: &str| {
        let error = set.run_as(token, line, "").err().map(|error| format!("{error:#}"));
        ensure!(error.as_ref().is_some_and(|error| error.contains(why)), "{line}: {error:?}");
        Ok(())
    };
    write_dead_letters(&set, &runtime)?;
    let create = "queue create a-dead --topic a-dead";
    ensure!(set.run("group describe @billing")?.contains(create));
    fails(&secure.admin, REDRIVE, create)?;
    set.run(create)?;
    let expected =
        serde_json::json!([{ "topic": "a-dead", "written": 2, "queue": "a-dead", "queueMessages": 2 }]);
    assert_eq!(set.json("group describe @billing")?["deadLetters"], expected);
    fails(&secure.admin, "queue redrive @dead", "--group")?;

    let user = |grants: &[&str]| {
        runtime.block_on(
            secure.user("operator", &[&["manage:queue:a-dead", "read:topic:a-dead"], grants].concat()),
        )
    };
    let grants = ["read:group:a-billing", "write:topic:a-orders"];
    fails(&user(&grants[..1])?, REDRIVE, "the destination of a message")?;
    fails(&user(&grants[1..])?, REDRIVE, grants[0])?;
    let moved = set.run_as(&user(&grants)?, &format!("{REDRIVE} --max 1"), "")?;
    assert_eq!(moved, "queue a-dead: 1 messages moved to group a-billing\n");

    let join = ConsumerGroupHeartbeatRequest {
        group: "a-billing".into(),
        member: "kafka".into(),
        rebalance_timeout_ms: 60_000,
        topics: Some(vec!["a-orders".into()]),
        owned: Some(Vec::new()),
        ..Default::default()
    };
    let mut kafka = Kafka::login(&secure, "admin", &secure.admin)?;
    wait_until("the Kafka consumer", || Ok(kafka.call(&join)?.error == Code::NONE))?;
    fails(&secure.admin, REDRIVE, "Kafka consumers")?;
    assert_eq!(set.counts("@dead")?, "accepted=2 available=1 redriven=1");
    secure.cluster.kill_all()
}

/// The group `billing` reads two records, and gives both up.
fn write_dead_letters(set: &Set<'_>, runtime: &Runtime) -> Result<()> {
    set.create_topic("@orders")?;
    set.create_topic("@dead")?;
    set.run_as(&set.secure.admin, "produce @orders", "first\nsecond\n")?;
    set.run("consume @orders --group @billing --until-end")?;
    let name = |name| format!("{}-{name}", set.prefix);
    runtime.block_on(async {
        let mut messages = MessagesClient::new(set.secure.channel().await?);
        for offset in 0..2 {
            let request = v1::PublishDeadLetterRequest {
                group: name("billing"),
                record: Some(v1::PartitionOffset { topic: name("orders"), partition: 0, offset }),
                dead_letter_topic: name("dead"),
                ..Default::default()
            };
            messages.publish_dead_letter(with_token(&set.secure.admin, request)?).await?;
        }
        Ok(())
    })
}

fn record(Recording { secure, runtime, .. }: &Recording, prefix: &str) -> Result<()> {
    let set = Set { secure, prefix };
    write_dead_letters(&set, runtime)?;
    set.run("queue create @dead --topic @dead")?;
    set.run(&format!("{REDRIVE} --max 1"))?;
    if prefix == IN_LOG {
        return Ok(());
    }
    set.run("topic alter @orders --config local.retention.ms=0")?;
    move_to_bucket(secure, &format!("{prefix}-orders"))
}

#[test]
#[ignore = "writes e2e/fixtures/level-19.tar.gz, which must not change once the level is released"]
fn record_feature_level_19() -> Result<()> {
    let mut recording = Recording::start(FIXTURE, options())?;
    recording.secure.cluster.stop()?;
    fs::create_dir(recording.secure.cluster.data().join(BUCKET))?;
    add_bucket(&mut recording.secure);
    recording.secure.cluster.up()?;
    record(&recording, recording.set().prefix)?;
    recording.restart(Cluster::stop)?;
    record(&recording, recording.set().prefix)?;
    recording.finish(&[BUCKET])
}
