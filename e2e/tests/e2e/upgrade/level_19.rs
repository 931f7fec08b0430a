//! Data in the formats of feature level 19 opens whole: records that were redriven to a consumer group, the commands
//! that erased the first record of a manifest, users of OIDC groups, a user that was restored without its keys, and a stored
//! time that is ahead in the snapshot and lowered in the log.
//!
//! The fixture has the same objects twice. One set is in the snapshot of the metadata and has its records in the bucket. The other is
//! only in the log after the snapshot, and has its records on the bookie.

use std::{fs, path::Path};

use anyhow::{Result, ensure};
use tidemill_client::v1::{self, messages_client::MessagesClient};
use tidemill_e2e::{
    Cluster,
    security::{SecureCluster, with_token},
};
use tidemill_kafka_wire::{Code, messages::ConsumerGroupHeartbeatRequest};
use tidemill_metadata::State;
use tidemill_types::{
    RequestId, Revision, SessionId,
    meta::{Command, Request},
};
use tokio::runtime::Runtime;

use super::{
    fixture::{Fixture, IN_LOG, options},
    kafka::Kafka,
    level_17::{BUCKET, add_bucket},
    recording::Recording,
    set::Set,
    wait_until,
};
use crate::{
    erasure::{files, search},
    offload::move_to_bucket,
};

const FIXTURE: Fixture = Fixture::new(19, &["in-snapshot-orders", "in-snapshot-dead", "in-snapshot-team"]);
const ISSUER: &str = "https://id.example";
const LOWER_TIME: &str = "admin lower-time --yes";
/// The start of the year 2100.
const AHEAD_MS: i64 = 4_102_444_800_000;
pub(super) const REDRIVE: &str = "queue redrive @dead --group @billing";

#[test]
fn data_of_feature_level_19_opens_whole() -> Result<()> {
    let mut secure = FIXTURE.open(options())?;
    assert!(has_catalog_with_two_times(&secure)?);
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
        let team = set.run("user describe @team")?;
        ensure!(team.contains(&format!("{ISSUER}#{}", set.prefix)), "{team}");
    }
    let set = Set { secure: &secure, prefix: IN_LOG };
    assert_eq!(set.run(LOWER_TIME)?, "the stored time is not ahead of the clocks\n");
    assert_eq!(set.json("user describe restored")?["lacksSqsSecretKey"], true);
    assert_eq!(set.run("user routes restored -o name")?, "exchange events -> queue jobs\n");
    assert_eq!(set.run("user routes --unowned -o name")?, "");
    let read = |topic| set.run(&format!("consume {topic} --from earliest --until-end -o %o:%v"));
    assert_eq!(read("@swapped")?, "1:mark-000003\n");
    let erased = read("@erased")?;
    let lines: Vec<_> = erased.lines().collect();
    let expected: Vec<_> = (2..=lines.len()).map(|offset| format!("{offset}:more")).collect();
    assert!(lines.len() > 32 && lines[0] == "1:mark-000001" && lines[1..] == expected[..], "{erased}");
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
    assert_eq!(moved, "queue a-dead: 1 message moved to group a-billing\n");

    let join = ConsumerGroupHeartbeatRequest {
        group: "a-billing".into(),
        member: "kafka".into(),
        rebalance_timeout_ms: 60_000,
        topics: Some(vec!["a-orders".into()]),
        owned: Some(Vec::new()),
        ..Default::default()
    };
    let mut kafka = Kafka::login(&secure, "admin", &secure.admin)?;
    wait_until("the refusal", || Ok(kafka.call(&join)?.error == Code::INVALID_REQUEST))?;
    ensure!(set.run("group describe @billing")?.contains("no Kafka consumer can join"));
    assert_eq!(set.run("consume @orders --group @billing --until-end")?, "first\n");
    wait_until("the Kafka consumer", || Ok(kafka.call(&join)?.error == Code::NONE))?;
    fails(&secure.admin, REDRIVE, "Kafka consumers")?;
    assert_eq!(set.counts("@dead")?, "accepted=2 available=1 redriven=1");
    secure.cluster.kill_all()
}

/// The group `billing` reads two records, and gives both up.
pub(super) fn write_dead_letters(set: &Set<'_>, runtime: &Runtime) -> Result<()> {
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
    set.run(&format!("user create @team --oidc-group {ISSUER}#{prefix}"))?;
    write_dead_letters(&set, runtime)?;
    set.run("queue create @dead --topic @dead")?;
    set.run(&format!("{REDRIVE} --max 1"))?;
    if prefix == IN_LOG {
        return record_erasure(&set);
    }
    set.run("topic alter @orders --config local.retention.ms=0")?;
    move_to_bucket(secure, &format!("{prefix}-orders"))
}

/// Restores a backup without keys, in which a route names its user by an ID that the omitted key has decided.
fn record_restore(secure: &mut SecureCluster, runtime: &Runtime) -> Result<()> {
    let token = runtime.block_on(secure.user("restored", &["manage:cluster"]))?;
    for line in
        ["exchange create events --type fanout", "queue create jobs", "exchange bind events --queue jobs"]
    {
        Set { secure, prefix: IN_LOG }.run_as(&token, line, "")?;
    }
    secure.cluster.stop()?;
    let (backup, member) =
        (secure.cluster.root().join("backup").display().to_string(), secure.cluster.data().join("meta-0"));
    let export = format!("admin metadata export {backup} --omit-keys --data-dir {}", member.display());
    Set { secure, prefix: IN_LOG }.run(&export)?;
    move_time_ahead(backup.as_ref())?;
    fs::remove_dir_all(member)?;
    let (kafka, sqs) = (format!("--kafka={}", secure.kafka), format!("--sqs={}", secure.sqs));
    secure.cluster.set_args(&["--secure", &kafka, &sqs, "--restore-metadata", &backup]);
    secure.cluster.up()?;
    secure.cluster.set_args(&["--secure", &kafka, &sqs]);
    Ok(())
}

/// Adds the tick of clocks that were wrongly ahead to a backup.
fn move_time_ahead(backup: &Path) -> Result<()> {
    let mut state = State::decode(&fs::read(backup)?)?;
    let command = Command::Tick { wall_ms: AHEAD_MS, jump: true };
    let request = Request { session: SessionId::NONE, request: RequestId(0), command };
    state.apply(Revision(state.revision().0 + 1), &request).result?;
    Ok(fs::write(backup, state.snapshot().encode()?)?)
}

fn has_catalog_with_two_times(secure: &SecureCluster) -> Result<bool> {
    let all = files(&secure.cluster.data().join(BUCKET))?;
    let newest = all.iter().filter_map(|path| path.file_name()?.to_str()?.strip_suffix(".catalog")).max();
    Ok(newest.is_some_and(|key| key.split('-').count() == 3))
}

/// Only the log has formats of its own for this: the split of a manifest, and the swap of an offloaded ledger.
fn record_erasure(set: &Set<'_>) -> Result<()> {
    let (admin, bucket) = (&set.secure.admin, set.secure.cluster.data().join(BUCKET));
    for topic in ["@erased", "@swapped"] {
        set.run(&format!("topic create {topic} --partitions 1 --config local.retention.ms=0"))?;
    }
    set.run_as(admin, "produce @erased", "mark-000000\nmark-000001\n")?;
    set.run_as(admin, "produce @swapped", "mark-000002\nmark-000003\n")?;
    set.run("topic offload @swapped --wait")?;
    wait_until("a manifest", || {
        set.run_as(admin, "produce @erased", "more\n")?;
        set.run("topic offload @erased")?;
        Ok(files(&bucket)?.iter().any(|path| path.extension().is_some_and(|end| end == "manifest")))
    })?;
    set.run("topic truncate @erased --partition 0 --before 1 --yes")?;
    set.run("topic truncate @swapped --partition 0 --before 1 --yes")?;
    wait_until("the erasure", || Ok(search(&bucket)? == [1, 3].into()))
}

#[test]
#[ignore = "writes e2e/fixtures/level-19.tar.gz, which must not change once the level is released"]
fn record_feature_level_19() -> Result<()> {
    let mut recording = Recording::start(FIXTURE, options())?;
    record_restore(&mut recording.secure, &recording.runtime)?;
    recording.secure.cluster.stop()?;
    fs::create_dir(recording.secure.cluster.data().join(BUCKET))?;
    add_bucket(&mut recording.secure);
    recording.secure.cluster.up()?;
    record(&recording, recording.set().prefix)?;
    recording.secure.cluster.options_mut().set.push("broker.erasure-time-ms=30s".to_owned());
    recording.restart(Cluster::stop)?;
    let lowered = recording.set().run(LOWER_TIME)?;
    ensure!(lowered.starts_with("lowered"), "{lowered}");
    record(&recording, recording.set().prefix)?;
    wait_until("a catalog with two times", || has_catalog_with_two_times(&recording.secure))?;
    recording.finish(&[BUCKET])
}
