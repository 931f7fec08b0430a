//! Data in the formats of feature level 17 opens whole: the users at the upgrade, the terms of owners, a stored user `admin`, sets
//! of policies, policies and RabbitMQ's permissions with any regular expression, topics whose batches are not merged, subject name
//! strategies, Protobuf editions, FIFO topics, ledger headers and rebuilds.
//!
//! The fixture continues that of level 16, because only an upgraded cluster has users from before. It adds the same objects twice.
//! One set is in the snapshot of the metadata, and the other only in the log after it.

mod fifo_topics;
mod rebuild;
mod schemas;

use std::net::SocketAddr;

use anyhow::Result;
use serde_json::json;
use tidemill_e2e::{Cluster, security::SecureCluster};

use super::{
    fixture::{self, Fixture, options, options_with},
    kafka::Kafka,
    level_16::{self, GRANTS, logins, routes, with_three_bookies},
    recording::{Recording, snapshot_often},
    set::Set,
};

const FIXTURE: Fixture = Fixture {
    level: 17,
    prefixes: [IN_SNAPSHOT, "second"],
    in_snapshot: &[
        "first-reader/",
        "first-rabbit/",
        "user:admin/",
        "fetch.merge.batches",
        "schema.key.strategy",
        "schema.value.strategy",
        "first-returning",
        "restore.settings",
    ],
    only_in_log: "second-reader",
};
const IN_SNAPSHOT: &str = "first";
const PASSWORD: &str = "not the token";
/// The bucket is kept in the data directory.
pub(super) const BUCKET: &str = "bucket";

/// Gives the next start the bucket. The site is fixed, so the bucket's `writer` object fits wherever the directory is.
pub(super) fn add_bucket(secure: &mut SecureCluster) {
    let offload = format!("broker.offload={}", secure.cluster.data().join(BUCKET).display());
    secure.cluster.options_mut().set.extend([offload, "broker.offload-site=fixture".to_owned()]);
}

/// The objects of level 16 whose owner was deleted after the upgrade, at the same time as this set was added.
fn older<'a>(set: &Set<'a>) -> Set<'a> {
    let prefix = if set.prefix == IN_SNAPSHOT { fixture::IN_SNAPSHOT } else { fixture::IN_LOG };
    Set { secure: set.secure, prefix }
}

/// Each owner keeps its route or loses it only because of its terms. It changes nothing.
fn check_routes(set: &Set<'_>) -> Result<()> {
    assert_eq!(routes(set, "--stopped")?, ["queue @revoked -> topic @dead"]);
    assert_eq!(routes(set, "@manager")?, ["queue @managed -> topic @dead"]);
    assert_eq!(routes(set, "@rabbit")?, ["exchange @-events -> queue @-q1"]);
    assert_eq!(routes(&older(set), "--stopped")?, ["exchange @events -> queue @orphan"]);
    assert!(routes(&older(set), "--unowned")?.contains(&"exchange @events -> queue @jobs".to_owned()));
    Ok(())
}

#[test]
fn data_of_feature_level_17_opens_whole() -> Result<()> {
    let mut secure = FIXTURE.open(with_three_bookies(options()))?;
    add_bucket(&mut secure);
    secure.cluster.up()?;
    for set in FIXTURE.sets(&secure) {
        check_routes(&set)?;
        set.run("exchange publish @-events message")?;
        assert_eq!(set.counts("@-q1")?, "accepted=1 available=1");
        assert_eq!(set.json("queue describe @-q1")?["policySettings"], json!({ "queue.max.length": "5" }));
        assert_eq!(set.run(&format!("policy list --vhost {} -o name", set.prefix))?.lines().count(), 2);
        assert_ne!(set.json("queue describe @-qx")?["policySettings"]["queue.max.length"], "5");
        let token = set.run("user rotate @rabbit -o token")?;
        assert_eq!(set.run_as(token.trim(), "queue receive @-q1 --wait 30s -o value", "")?, "message\n");
        assert!(set.run_as(token.trim(), "queue receive @-qx", "").is_err());
        assert_eq!(set.json("topic describe @unmerged")?["config"]["fetch.merge.batches"], "false");
        schemas::check(&set)?;
        fifo_topics::check(&set)?;
        rebuild::check_chains(&set)?;
    }
    Kafka::login(&secure, "admin", PASSWORD)?;
    let set = Set { secure: &secure, prefix: IN_SNAPSHOT };
    rebuild::check(&set)?;
    set.run("user alter admin --deny read:topic:@of-admin")?;
    assert!(routes(&set, "admin --stopped")?.contains(&"queue @of-admin -> topic @dead".to_owned()));
    secure.cluster.kill_all()
}

/// The prefix of the set is also a virtual host.
fn record_rabbitmq(set: &Set<'_>, management: SocketAddr) -> Result<()> {
    let vhost = set.prefix;
    let user = format!("{vhost}-rabbit");
    let policy = |name: &str, limit: u32| json!({ "vhost": vhost, "name": name, "pattern": "^q.(?<!x)", "priority": limit, "definition": { "max-length": limit } });
    let permit = |read: &str| json!([{ "user": user, "vhost": vhost, "configure": "", "write": "^q1$", "read": read }]);
    let file = json!({
        "vhosts": [{ "name": vhost }],
        "users": [{ "name": user, "password_hash": logins::HASHES[0].1, "tags": "" }],
        "permissions": permit(".*"),
        "policies": [policy("low", 3), policy("high", 5)],
    });
    logins::send(set, management, "POST /api/definitions", &file)?;
    for line in ["exchange create @-events --type fanout", "queue create @-q1", "queue create @-qx"] {
        set.run(line)?;
    }
    let token = set.run("user rotate @rabbit -o token")?;
    set.run_as(token.trim(), "exchange bind @-events --queue @-q1", "")?;
    logins::send(set, management, &format!("PUT /api/permissions/{vhost}/{user}"), &permit(r"^q\d$")[0])
}

fn record(set: &Set<'_>, management: SocketAddr) -> Result<()> {
    let reader = set.run(&format!("user create @reader {GRANTS} -o token"))?;
    set.run_as(reader.trim(), "queue create @revoked --dead-letter @dead", "")?;
    let grants = "--allow manage:queue:@* --allow all:queue:@dead";
    set.run(&format!("user alter @reader --revoke all:queue:@* {grants}"))?;
    let manager = set.run(&format!("user create @manager {grants} -o token"))?;
    set.run_as(manager.trim(), "queue create @managed --dead-letter @dead", "")?;
    record_rabbitmq(set, management)?;
    set.run("topic create @unmerged --config fetch.merge.batches=false")?;
    schemas::create(set)?;
    fifo_topics::create(set)?;
    rebuild::record_chains(set)?;
    older(set).run("user delete @team --yes")?;
    check_routes(set)
}

fn record_stored_admin(set: &Set<'_>) -> Result<()> {
    let token = set.run(&format!("user create admin {GRANTS} -o token"))?;
    set.run_as(token.trim(), "queue create @of-admin --dead-letter @dead", "")?;
    let file = set.secure.cluster.root().join("password");
    std::fs::write(&file, PASSWORD)?;
    set.run(&format!("user alter admin --password-file {}", file.display())).map(drop)
}

#[test]
#[ignore = "writes e2e/fixtures/level-17.tar.gz, which must not change once the level is released"]
fn record_feature_level_17() -> Result<()> {
    let management = tidemill_e2e::free()?;
    let options = snapshot_often(with_three_bookies(options_with([logins::setting(management)])));
    let mut recording = Recording::new(FIXTURE, level_16::FIXTURE.open(options)?)?;
    std::fs::create_dir(recording.secure.cluster.data().join(BUCKET))?;
    add_bucket(&mut recording.secure);
    recording.secure.cluster.up()?;
    rebuild::record(&mut recording.secure)?;
    record(&recording.set(), management)?;
    record_stored_admin(&recording.set())?;

    // One bookie is stopped at the end.
    let options = recording.secure.cluster.options_mut();
    (options.processes, options.restart) = (true, false);
    recording.restart(Cluster::stop)?;
    record(&recording.set(), management)?;
    rebuild::record_decisions(&recording.secure)?;
    fifo_topics::record(&recording.secure)?;
    recording.finish(&["bookie-1", "bookie-2", BUCKET])
}
