//! Data in the formats of feature level 20 opens whole: a closed cluster, a group's notes and history, the clocks of failing messages,
//! a queue's own dead letters, the marks of added partitions, and blocks with a series in a segment and in the bucket.
//!
//! The fixture has the same objects twice. One set is in the snapshots of the metadata and of the queue state, and the other only in
//! the logs after them. The blocks have nothing in either, so they exist once.

use std::fs;

use anyhow::{Context, Result, ensure};
use tidemill_client::{
    Client, ClientConfig, Security,
    v1::{self, groups_client::GroupsClient},
};
use tidemill_e2e::{
    Cluster,
    security::{SecureCluster, with_token},
};
use tidemill_metadata::State;
use tidemill_types::{growth::UNORDERED_KEY, meta::ClientAccess};
use tokio::runtime::Runtime;

use super::{
    fixture::{Fixture, IN_LOG, options},
    kafka::Kafka,
    level_17::{BUCKET, add_bucket},
    level_19::{REDRIVE, write_dead_letters},
    recording::Recording,
    set::{Set, force_state_snapshot},
    wait_until,
};
use crate::{
    offload::move_to_bucket,
    packed::{
        files::has_series,
        log::{self, CONSUMER, Log},
    },
};

const FIXTURE: Fixture = Fixture::new(20, &["in-snapshot-grown", "__dead-letters.in-snapshot-jobs"]);
/// The batches of each packed topic.
const BATCHES: u16 = 300;
/// When the group's record first failed.
const FAILING_SINCE_MS: i64 = 1_700_000_000_000;

#[test]
fn data_of_feature_level_20_opens_whole() -> Result<()> {
    let (mut secure, runtime) = (FIXTURE.open(options())?, Runtime::new()?);
    for folder in ["bookie-0", BUCKET] {
        ensure!(has_series(&secure.cluster.data().join(folder))?, "{folder} has no series");
    }
    assert_eq!(stored_access(&secure)?, ClientAccess::Closed);
    add_bucket(&mut secure);
    secure.cluster.up()?;
    for set in FIXTURE.sets(&secure) {
        check_group(&set)?;
        check_queues(&set)?;
        check_growths(&set, &runtime)?;
    }
    let mut kafka = Kafka::login(&secure, "admin", &secure.admin)?;
    packed_logs(BATCHES)?.iter().try_for_each(|log| log.check_records(&mut kafka, CONSUMER))?;
    secure.cluster.kill_all()
}

/// It reads the files of a stopped cluster, because a broker that starts would close the cluster itself.
fn stored_access(secure: &SecureCluster) -> Result<ClientAccess> {
    let (backup, member) = (secure.cluster.root().join("backup"), secure.cluster.data().join("meta-0"));
    let export = format!("admin metadata export {} --data-dir {}", backup.display(), member.display());
    Set { secure, prefix: IN_LOG }.run(&export)?;
    Ok(State::decode(&fs::read(backup)?)?.client_access())
}

fn check_group(set: &Set<'_>) -> Result<()> {
    let group = set.json("group describe @billing")?;
    assert_eq!(group["offsetsRetentionMs"], -1);
    let partition = &group["offsets"][0];
    assert_eq!(partition["redrivenUntil"], 3);
    assert_eq!(partition["failingRecord"]["offset"], 2);
    assert_eq!(partition["failingRecord"]["sinceMs"], FAILING_SINCE_MS);
    Ok(())
}

/// The group fails on a record that was redriven to it.
fn record_group(set: &Set<'_>, runtime: &Runtime) -> Result<()> {
    write_dead_letters(set, runtime)?;
    set.run("queue create @dead --topic @dead")?;
    set.run(&format!("{REDRIVE} --max 1"))?;
    runtime.block_on(report_failure(set))?;
    check_group(set)
}

async fn report_failure(set: &Set<'_>) -> Result<()> {
    let (admin, prefix) = (&set.secure.admin, set.prefix);
    let mut groups = GroupsClient::new(set.secure.channel().await?);
    let join = v1::JoinGroupRequest {
        group: format!("{prefix}-billing"),
        subscription: Some(v1::Subscription {
            topics: vec![format!("{prefix}-orders")],
            ..Default::default()
        }),
        ..Default::default()
    };
    let v1::GroupAssignment { group, member, epoch, revision, assigned, .. } =
        groups.join_group(with_token(admin, join)?).await?.into_inner();
    let record =
        v1::FailingRecord { offset: 2, failures: 1, since_ms: FAILING_SINCE_MS, ..Default::default() };
    let partition = v1::PartitionReport {
        topic_id: assigned.first().context("the member has no partition")?.topic_id,
        record: Some(record),
        ..Default::default()
    };
    let heartbeat = v1::HeartbeatRequest {
        group: group.clone(),
        member: member.clone(),
        epoch,
        revision,
        report: Some(v1::HandlerReport { partitions: vec![partition], ..Default::default() }),
        ..Default::default()
    };
    groups.heartbeat(with_token(admin, heartbeat)?).await?;
    let leave = v1::LeaveGroupRequest { group, member, epoch, ..Default::default() };
    groups.leave_group(with_token(admin, leave)?).await?;
    Ok(())
}

fn check_queues(set: &Set<'_>) -> Result<()> {
    wait_for_own_dead_letter(set)?;
    set.run("queue redrive @jobs --dead-letters")?;
    assert_eq!(set.run("queue receive @jobs --wait 30s --ack -o value")?, "message\n");
    // A clock that began again would not be due at this fifth failure.
    set.settle("release", "@failing")?;
    set.wait_for_count("@failing", "deadLettered=1")?;
    // This clock has stood still since the recording.
    set.run("queue resume @paused")?;
    set.settle("release", "@paused")?;
    set.wait_for_count("@paused", "available=1")
}

fn wait_for_own_dead_letter(set: &Set<'_>) -> Result<()> {
    wait_until("the queue's own dead letter", || {
        let queue = set.json("queue describe @jobs")?;
        Ok(queue["ownDeadLetters"] == 1 && queue["moving"] == 0)
    })
}

fn record_queues(set: &Set<'_>) -> Result<()> {
    set.create("@jobs", "")?;
    set.write("queue send @jobs", 1)?;
    set.settle("reject", "@jobs")?;
    wait_for_own_dead_letter(set)?;
    for (queue, time) in [("@failing", "1s"), ("@paused", "1h")] {
        set.create(queue, &format!(" --dead-letter @given-up --give-up-after {time} --backoff 0s"))?;
        set.write(&format!("queue send {queue}"), 1)?;
        (0..4).try_for_each(|_| set.settle("release", queue))?;
    }
    set.run("queue pause @paused").map(drop)
}

fn growths(set: &Set<'_>, runtime: &Runtime, topic: &str) -> Result<Vec<v1::Growth>> {
    let (secure, name) = (set.secure, format!("{}-{topic}", set.prefix));
    runtime.block_on(async {
        let security = Security::default().ca_file(secure.ca_file()).token(&secure.admin);
        let client = Client::connect_with(ClientConfig::new([secure.cluster.server()]), security).await?;
        Ok(client.admin().describe([&name]).await?.topics.pop().context("no topic")?.growths)
    })
}

fn marked_growth() -> [v1::Growth; 1] {
    [v1::Growth { from: 1, to: 2, marks: vec![2] }]
}

fn check_growths(set: &Set<'_>, runtime: &Runtime) -> Result<()> {
    assert_eq!(growths(set, runtime, "grown")?, marked_growth());
    assert!(growths(set, runtime, "unordered")?.is_empty());
    assert_eq!(set.json("topic describe @unordered")?["config"][UNORDERED_KEY], "2");
    for (group, waits) in [("@lagging", true), ("@lifted", false)] {
        let said = set.run(&format!("group lift-marks {group}"))?;
        assert_eq!(!said.contains("nothing has changed"), waits, "{said}");
    }
    Ok(())
}

fn record_growths(set: &Set<'_>, runtime: &Runtime) -> Result<()> {
    for topic in ["@grown", "@unordered"] {
        set.create_topic(topic)?;
        set.write(&format!("produce {topic}"), 2)?;
    }
    for group in ["@lagging", "@lifted"] {
        set.run(&format!("consume @grown --group {group} --max 1"))?;
    }
    set.run("topic alter @grown --partitions 2 --yes")?;
    set.run("topic alter @unordered --partitions 2 --unordered --yes")?;
    wait_until("the mark", || Ok(growths(set, runtime, "grown")? == marked_growth()))?;
    set.run("group lift-marks @lifted").map(drop)
}

/// A topic that is stored only on the bookie, and one that is stored only in the bucket.
fn packed_logs(batches: u16) -> Result<[Log; 2]> {
    Ok([Log::with("packed", batches)?.compressed(), Log::with("offloaded", batches)?.compressed()])
}

fn record_series(set: &Set<'_>) -> Result<()> {
    set.run("topic create packed --retention unlimited --config offload.enabled=false")?;
    set.run("topic create offloaded --retention unlimited --config local.retention.ms=0")?;
    let data = set.secure.cluster.data();
    log::write(&mut Kafka::login(set.secure, "admin", &set.secure.admin)?, &mut packed_logs(0)?, BATCHES)?;
    // A bookie without writes seals its segment, and packs it.
    wait_until("a series", || has_series(&data.join("bookie-0")))?;
    move_to_bucket(set.secure, "offloaded")?;
    ensure!(has_series(&data.join(BUCKET))?, "the bucket has no series");
    Ok(())
}

fn record(recording: &Recording) -> Result<()> {
    let set = recording.set();
    record_group(&set, &recording.runtime)?;
    record_queues(&set)?;
    record_growths(&set, &recording.runtime)
}

#[test]
#[ignore = "writes e2e/fixtures/level-20.tar.gz, which must not change once the level is released"]
fn record_feature_level_20() -> Result<()> {
    let mut recording = Recording::start(FIXTURE, options())?;
    recording.secure.cluster.stop()?;
    fs::create_dir(recording.secure.cluster.data().join(BUCKET))?;
    add_bucket(&mut recording.secure);
    recording.secure.cluster.up()?;
    record_series(&recording.set())?;
    record(&recording)?;
    force_state_snapshot(&recording.set())?;
    recording.restart(Cluster::stop)?;
    record(&recording)?;
    recording.finish(&[BUCKET])
}
