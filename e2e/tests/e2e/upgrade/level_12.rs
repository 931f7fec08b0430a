//! Data in the formats of feature level 12 opens whole: passwords, narrow grants, topic keys, writer tokens and a recovery point.
//! It also has the internal settings of queues that the fixture of level 11 lacks.
//!
//! The fixture has the same users, topics and queues twice. One set is in the snapshot of the metadata, and the other only in the
//! log after it. The golden bytes of the metadata cover the sections that only a restored cluster has.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tidemill_e2e::{
    Cluster,
    security::{SecureCluster, with_token},
};
use tidemill_kafka_wire::{
    Code,
    messages::{
        AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest, ScramUpsertion, ScramUser,
        ShareGroupHeartbeatRequest,
    },
};
use tidemill_proto::v1::{self, users_client::UsersClient};
use tokio::runtime::Runtime;

use super::{
    data,
    fixture::{Fixture, IN_LOG, IN_SNAPSHOT, is_in_a_snapshot, options, options_with},
    kafka::Kafka,
    recording::{Recording, force_snapshot, snapshot_often},
    set::Set,
    wait_until,
};

/// The bucket and the users' tokens are kept in the data directory.
const BUCKET: &str = "bucket";
const TOKENS: &str = "tokens.json";

/// Kafka's numbers for the SCRAM mechanisms.
const SHA_256: i8 = 1;
const SHA_512: i8 = 2;

/// The grants of the user `@narrow`, sorted.
const NARROW_GRANTS: [&str; 7] = [
    "alter:topic:alter",
    "configure:group:configure",
    "create:topic:create",
    "delete:topic:delete",
    "describe:cluster:self",
    "full:topic:full",
    "inspect:topic:inspect",
];
/// The configuration of the topic `@keys`.
const TOPIC_KEYS: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("max.compaction.lag.ms", "3600000"),
    ("placement.owner.partitions", "broker-0:0"),
];

/// The generated tokens, by user.
type Tokens = BTreeMap<String, String>;

const FIXTURE: Fixture = Fixture::new(
    12,
    &[
        "in-snapshot-annotated",
        "user:in-snapshot-reader",
        "annotation.note",
        "internal.newest.topic",
        "internal.subscribed",
        "/bucket",
    ],
);

fn name(set: &Set<'_>, suffix: &str) -> String {
    format!("{}-{suffix}", set.prefix)
}

/// Starts the stopped cluster with its bucket. The site is fixed, so the bucket's `writer` object fits wherever the directory is.
fn start_with_bucket(secure: &mut SecureCluster) -> Result<()> {
    let offload = format!("broker.offload={}", secure.cluster.data().join(BUCKET).display());
    *secure.cluster.options_mut() =
        snapshot_often(options_with([offload, "broker.offload-site=fixture".to_owned()]));
    secure.cluster.up()
}

/// Joins a share group, which creates its queue or adds the topics to it.
pub(super) fn subscribe(set: &Set<'_>, kafka: &mut Kafka, group: &str, topics: &[&str]) -> Result<()> {
    let request = ShareGroupHeartbeatRequest {
        group: name(set, group),
        member: "member".to_owned(),
        epoch: 0,
        rack: None,
        topics: Some(topics.iter().map(|topic| name(set, topic)).collect()),
    };
    wait_until("the coordinator of a share group", || {
        let response = kafka.call(&request)?;
        let waits =
            [Code::NOT_COORDINATOR, Code::COORDINATOR_NOT_AVAILABLE, Code::COORDINATOR_LOAD_IN_PROGRESS];
        ensure!(response.error == Code::NONE || waits.contains(&response.error), "{response:?}");
        Ok(response.error == Code::NONE)
    })
}

fn log_in(set: &Set<'_>, tokens: &Tokens, user: &str) -> Result<Kafka> {
    let user = name(set, user);
    Kafka::login(set.secure, &user, tokens.get(&user).context("no token")?)
}

#[test]
fn data_of_feature_level_12_opens_whole() -> Result<()> {
    let runtime = Runtime::new()?;
    let mut secure = FIXTURE.open(options())?;
    let data = secure.cluster.data();
    let tokens: Tokens = serde_json::from_slice(&fs::read(data.join(TOKENS))?)?;
    check_restore(&data.join(BUCKET))?;
    start_with_bucket(&mut secure)?;

    for set in FIXTURE.sets(&secure) {
        check_users(&set, &runtime, &tokens)?;
        check_topics_and_queues(&set, &tokens)?;
    }
    // A cluster that does not know the token in the `writer` object writes nothing to the bucket.
    let set = Set { secure: &secure, prefix: IN_LOG };
    set.write("queue send @jobs", 1)?;
    set.run("topic offload @jobs --wait")?;
    ensure!(!data.join(BUCKET).join("conflict").exists(), "the cluster has lost its writer tokens");

    force_snapshot(&secure, &runtime, "after-the-upgrade")?;
    for text in FIXTURE.in_snapshot.iter().chain(&["in-log-annotated", "user:in-log-reader"]) {
        ensure!(is_in_a_snapshot(&data, text)?, "{text} is not in the new snapshot");
    }
    secure.cluster.kill_all()
}

/// Only the recovery point tells a restored queue that its first message is acknowledged.
fn check_restore(bucket: &Path) -> Result<()> {
    let mut restored =
        Cluster::with_args(options(), &[&format!("--restore-from={}", bucket.display())], &[])?;
    for prefix in [IN_SNAPSHOT, IN_LOG] {
        let jobs = format!("{prefix}-jobs");
        assert_eq!(data::run(&restored, &["consume", &jobs, "--until-end"], "")?, "message\n".repeat(3));
        let received = data::run(&restored, &["queue", "receive", &jobs, "--wait=30s", "-o=json"], "")?;
        assert_eq!(serde_json::from_str::<Value>(&received)?["offset"], 1, "{jobs}");
    }
    restored.kill_all()
}

fn check_users(set: &Set<'_>, runtime: &Runtime, tokens: &Tokens) -> Result<()> {
    let users = runtime.block_on(async {
        let list = with_token(&set.secure.admin, v1::ListUsersRequest::default())?;
        let mut client = UsersClient::new(set.secure.channel().await?);
        anyhow::Ok(client.list_users(list).await?.into_inner().users)
    })?;
    let mut grants =
        users.into_iter().find(|user| user.name == name(set, "narrow")).context("no user")?.grants;
    grants.sort();
    assert_eq!(grants, NARROW_GRANTS);

    // `describe:cluster:self` allows this request.
    let mut kafka = log_in(set, tokens, "narrow")?;
    let mut mechanisms = |user: &str| -> Result<Vec<(i8, i32)>> {
        let users = Some(vec![ScramUser { name: name(set, user) }]);
        let response = kafka.call(&DescribeUserScramCredentialsRequest { users })?;
        let described = response.users.first().with_context(|| format!("{response:?}"))?;
        Ok(described.credentials.iter().map(|c| (c.mechanism, c.iterations)).collect())
    };
    assert_eq!(mechanisms("password")?, [(SHA_256, 8_192)]);
    let of_token: Vec<i8> = mechanisms("narrow")?.into_iter().map(|(mechanism, _)| mechanism).collect();
    assert_eq!(of_token, [SHA_256, SHA_512]);
    Ok(())
}

fn check_topics_and_queues(set: &Set<'_>, tokens: &Tokens) -> Result<()> {
    let topic = set.json("topic describe @keys")?;
    for (key, value) in TOPIC_KEYS {
        assert_eq!(topic["config"][key], value, "{topic}");
    }
    assert_eq!(set.counts("@jobs")?, "accepted=3 available=2 acknowledged=1");

    // The topic is newer than the queue, which therefore reads it from its first record.
    set.create_topic("@later")?;
    set.write("produce @later", 2)?;
    assert_eq!(set.counts("@later")?, "accepted=2 available=2");

    // A reader may add topics only to a queue that a subscription created.
    let mut reader = log_in(set, tokens, "reader")?;
    for group in ["by-reader", "by-admin"] {
        subscribe(set, &mut reader, group, &["first", "second"])?;
        let topics = format!("{},{}", name(set, "first"), name(set, "second"));
        assert_eq!(set.json(&format!("queue describe @{group}"))?["settings"]["queue.topics"], topics);
    }
    Ok(())
}

fn record(set: &Set<'_>, runtime: &Runtime, tokens: &mut Tokens) -> Result<()> {
    for (user, grants) in [("narrow", &NARROW_GRANTS[..]), ("reader", &["read:topic:*", "read:group:*"][..])]
    {
        let user = name(set, user);
        let token = runtime.block_on(set.secure.user(&user, grants))?;
        tokens.insert(user, token);
    }
    let mut admin = Kafka::login(set.secure, "admin", &set.secure.admin)?;
    let password = ScramUpsertion {
        name: name(set, "password"),
        mechanism: SHA_256,
        iterations: 8_192,
        salt: vec![1; 16].into(),
        salted_password: vec![2; 32].into(),
    };
    let response = admin
        .call(&AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: vec![password] })?;
    ensure!(response.users.first().is_some_and(|user| user.error == Code::NONE), "{response:?}");

    let keys = TOPIC_KEYS.map(|(key, value)| format!("--config {key}={value}")).join(" ");
    set.run(&format!("topic create @keys {keys} --config annotation.note=@annotated"))?;

    set.create("@later", " --from latest")?;
    set.run("topic delete @later --yes")?;

    set.create_topic("@first")?;
    set.create_topic("@second")?;
    subscribe(set, &mut admin, "by-admin", &["first"])?;
    subscribe(set, &mut log_in(set, tokens, "reader")?, "by-reader", &["first"])?;

    set.create("@jobs", "")?;
    set.write("queue send @jobs", 3)?;
    set.settle("ack", "@jobs")?;
    set.run("topic offload @jobs --wait")?;
    check_users(set, runtime, tokens)
}

#[test]
#[ignore = "writes e2e/fixtures/level-12.tar.gz, which must never change"]
fn record_feature_level_12() -> Result<()> {
    let mut secure = SecureCluster::start(options())?;
    let data = secure.cluster.data();
    secure.cluster.stop()?;
    fs::create_dir(data.join(BUCKET))?;
    start_with_bucket(&mut secure)?;
    let mut recording = Recording::new(FIXTURE, secure)?;
    let mut tokens = Tokens::new();
    record(&recording.set(), &recording.runtime, &mut tokens)?;

    recording.restart(Cluster::stop)?;
    record(&recording.set(), &recording.runtime, &mut tokens)?;
    recording.secure.cluster.kill_all()?;
    check_restore(&data.join(BUCKET))?;
    fs::write(data.join(TOKENS), serde_json::to_vec_pretty(&tokens)?)?;
    recording.finish(&[BUCKET, TOKENS])
}
