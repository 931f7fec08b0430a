//! Data in the formats of feature level 16 opens whole: the owners of bindings, alternates and dead-letter routes, exchanges that
//! skip refusals, the attribute bits of records, the first keys of dead letters, the owners of share groups without topics,
//! moves that list purged messages, and the nodes of bookies.
//! Routes from earlier levels have no owner, and keep working.
//!
//! The fixture has the same objects twice. One set is in the snapshot of the metadata, and the other only in the log after it.

mod denials;
pub(super) mod logins;
mod mirrors;
mod moves;
mod policies;
mod reverts;
mod routing;
mod schema_imports;
mod schemas;
mod streams;
mod subject_claims;
mod validation;

use std::net::SocketAddr;

use anyhow::{Context, Result};
use serde_json::json;
use tidemill_e2e::{Cluster, Options};
use tidemill_kafka_wire::{
    Code,
    messages::{ConfigChange, ConfigChanges, IncrementalAlterConfigsRequest},
};

use super::{
    fixture::{Fixture, IN_LOG, IN_SNAPSHOT, options, options_with, options_with_amqp},
    kafka::Kafka,
    level_12::subscribe,
    level_13,
    recording::Recording,
    set::Set,
};

pub(super) const FIXTURE: Fixture = Fixture::new(
    16,
    &["in-snapshot-team/", "in-snapshot-node", "internal.owner", "\u{10FFFF}owner", "exchange.on.refusal"],
);
pub(super) const GRANTS: &str = "--allow all:queue:@* --allow all:exchange:@*";
/// Kafka's numbers for the resource type of a group, and for setting a key.
const GROUP: i8 = 32;
const SET: i8 = 0;

/// An unfinished move needs a quorum of bookies that works while one is frozen.
pub(super) fn with_three_bookies(options: Options) -> Options {
    Options { bookies: 3, ..options }
}

/// It is too long for the history of a dead letter, so it gets a header of its own.
fn long_key() -> String {
    "k".repeat(300)
}

/// The routes that pass these filters and start in the set, with `@` for its prefix.
pub(super) fn routes(set: &Set<'_>, filters: &str) -> Result<Vec<String>> {
    let all = set.run(&format!("user routes {filters} -o name"))?.replace(&format!("{}-", set.prefix), "@");
    Ok(all.lines().filter(|route| route.contains(" @")).map(str::to_owned).collect())
}

/// It changes nothing.
fn check_owners(set: &Set<'_>) -> Result<()> {
    let of_team = [
        "queue @jobs -> topic @dead",
        "exchange @events -> exchange @rest",
        "exchange @events -> queue @jobs",
    ];
    assert_eq!(routes(set, "@team")?, of_team);
    assert!(routes(set, "admin")?.contains(&"exchange @events -> queue @full".to_owned()));
    assert_eq!(routes(set, "--stopped")?, ["exchange @events -> queue @orphan"]);
    assert_eq!(set.json("exchange describe @events")?["bindingCount"], 3);
    Ok(())
}

/// `up` has raised the level. The route that was stopped before stays so until it is set up again, and the others follow the
/// rule of level 17.
fn check_new_rule(set: &Set<'_>) -> Result<()> {
    let orphan = "exchange @events -> queue @orphan";
    let health = set.secure.cli(&set.secure.admin, &["cluster", "health"], b"")?.stdout;
    assert!(health.contains(&format!("has 1 stopped route of user {}-gone", set.prefix)), "{health}");
    set.run("user alter @team --revoke all:exchange:@*")?;
    assert_eq!(routes(set, "--stopped")?, ["exchange @events -> queue @jobs", orphan]);
    set.run("user delete @team --yes")?;
    assert_eq!(routes(set, "--stopped")?, ["exchange @events -> queue @jobs", orphan]);
    set.run("exchange bind @events --queue @jobs")?;
    set.run("exchange bind @events --queue @orphan")?;
    set.run("exchange publish @events message")?;
    assert_eq!(set.counts("@jobs")?, "accepted=2 available=2");
    assert_eq!(set.counts("@orphan")?, "accepted=2 available=1 dropped=1 overflow=1");
    Ok(())
}

/// A client's copy of a broker's header hides nothing, and a dead letter knows the key that it was sent with.
fn check_headers(set: &Set<'_>) -> Result<()> {
    assert_eq!(set.run("consume @forwarded --until-end")?, "message\n");
    set.run("queue redrive @rejected")?;
    assert_eq!(set.json("queue receive @keyed --wait 30s")?["key"], long_key());
    Ok(())
}

/// The first member creates the queue, and its route belongs to the user who chose the dead-letter topic.
fn check_share_owner(set: &Set<'_>) -> Result<()> {
    assert!(!set.run("queue list -o name")?.contains(&format!("{}-shared", set.prefix)));
    subscribe(set, &mut Kafka::login(set.secure, "admin", &set.secure.admin)?, "shared", &["forwarded"])?;
    assert_eq!(routes(set, "@sharer")?, ["queue @shared -> topic @dead"]);
    Ok(())
}

#[test]
fn data_of_feature_level_16_opens_whole() -> Result<()> {
    let amqp = tidemill_e2e::free()?;
    let (registry, mut options) = (tidemill_e2e::free()?, options_with_amqp(amqp));
    options.set.push(schemas::setting(registry));
    let mut secure = FIXTURE.start(with_three_bookies(options))?;
    for set in FIXTURE.sets(&secure) {
        moves::check(&set)?;
        check_owners(&set)?;
        set.run("exchange publish @events message")?;
        assert_eq!(set.counts("@jobs")?, "accepted=1 available=1");
        for missed in ["@full", "@orphan"] {
            assert_eq!(set.counts(missed)?, "accepted=1 dropped=1 overflow=1", "{missed}");
        }
        check_new_rule(&set)?;
    }
    for set in FIXTURE.sets(&secure) {
        check_headers(&set)?;
        denials::check(&set)?;
        logins::check(&set)?;
        routing::check(&set)?;
        schemas::check(&set, registry)?;
        subject_claims::check(&set)?;
        schema_imports::check(&set)?;
        validation::check(&set)?;
        streams::check(&set, amqp)?;
        policies::check(&set)?;
        check_share_owner(&set)?;
        mirrors::check(&set)?;
        reverts::check(&set)?;
    }
    secure.cluster.kill_all()
}

#[test]
fn routes_of_an_earlier_level_are_listed_and_work_without_an_owner() -> Result<()> {
    let mut secure = level_13::FIXTURE.start(options())?;
    let set = Set { secure: &secure, prefix: IN_LOG };
    let before = routes(&set, "--unowned")?;
    let binding = "exchange @unrouted -> queue @other".to_owned();
    for route in ["queue @short -> exchange @unrouted", "exchange @events -> exchange @unrouted", &binding] {
        assert!(before.iter().any(|listed| listed == route), "{route} is not in {before:?}");
    }
    set.run("exchange publish @events message")?;
    assert_eq!(set.counts("@other")?, "accepted=2 available=2");

    set.run("exchange bind @unrouted --queue @other")?;
    let described = set.json("exchange describe @unrouted")?;
    let bindings = described["bindings"].as_array().context("no bindings")?;
    assert_eq!(bindings.iter().map(|binding| &binding["owner"]).collect::<Vec<_>>(), [&json!("admin")]);
    assert!(!routes(&set, "--unowned")?.contains(&binding));
    secure.cluster.kill_all()
}

fn record_owners(set: &Set<'_>) -> Result<()> {
    let create = |user: &str| set.run(&format!("user create {user} {GRANTS} -o token"));
    let (team, gone) = (create("@team")?, create("@gone")?);
    for line in [
        "exchange create @events --type fanout --alternate @rest --on-refusal skip",
        "queue create @jobs --dead-letter @dead",
        "queue create @full --max-length 0 --set queue.overflow=reject-publish",
        "queue create @orphan",
        "exchange bind @events --queue @jobs",
        "exchange bind @events --queue @full",
        "exchange bind @events --queue @dead",
    ] {
        set.run_as(team.trim(), line, "")?;
    }
    // Both commands find a binding that has another owner.
    set.run("exchange bind @events --queue @full")?;
    set.run("exchange unbind @events --queue @dead")?;
    set.run_as(gone.trim(), "exchange bind @events --queue @orphan", "")?;
    set.run("user delete @gone --yes")?;
    create("@gone")?;
    check_owners(set)
}

fn record_headers(set: &Set<'_>) -> Result<()> {
    set.create_topic("@forwarded")?;
    set.write("produce @forwarded --header tidemill-redrive-to=1", 1)?;
    set.run("queue create @rejected")?;
    set.run("exchange create @rejected")?;
    set.run("exchange bind @rejected --queue @rejected --key dead")?;
    set.create("@keyed", " --dead-letter-exchange @rejected --dead-letter-routing-key dead")?;
    set.write(&format!("queue send @keyed --key {}", long_key()), 1)?;
    set.settle("reject", "@keyed")?;
    set.wait_for_count("@rejected", "available=1")
}

fn record_share_owner(set: &Set<'_>) -> Result<()> {
    let name = |suffix: &str| format!("{}-{suffix}", set.prefix);
    let token = set.run(&format!("user create @sharer {GRANTS} -o token"))?;
    let change = ConfigChange {
        name: "errors.deadletterqueue.topic.name".to_owned(),
        operation: SET,
        value: Some(name("dead")),
    };
    let resources = vec![ConfigChanges { kind: GROUP, name: name("shared"), configs: vec![change] }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let response = Kafka::login(set.secure, &name("sharer"), token.trim())?.call(&request)?;
    assert_eq!(response.resources[0].error, Code::NONE, "{response:?}");
    Ok(())
}

fn record(set: &Set<'_>, source: &mirrors::Source, management: SocketAddr) -> Result<()> {
    record_owners(set)?;
    record_headers(set)?;
    denials::create(set)?;
    logins::create(set, management)?;
    routing::create(set)?;
    subject_claims::create(set)?;
    schema_imports::create(set)?;
    validation::create(set)?;
    policies::create(set)?;
    record_share_owner(set)?;
    mirrors::create(set, source)?;
    reverts::create(set, &source.cluster)?;
    moves::create(set)
}

#[test]
#[ignore = "writes e2e/fixtures/level-16.tar.gz, which must not change once the level is released"]
fn record_feature_level_16() -> Result<()> {
    let source = mirrors::Source::start()?;
    let management = tidemill_e2e::free()?;
    let amqp = tidemill_e2e::free()?;
    let registry = tidemill_e2e::free()?;
    let node = |prefix| {
        [
            format!("bookie-0.node={prefix}-node"),
            source.setting(),
            logins::setting(management),
            schemas::setting(registry),
            format!("broker.amqp-listen={amqp}"),
        ]
    };
    let record_set = |set: &Set<'_>| {
        schemas::create(set, registry)?;
        streams::create(set, amqp)?;
        record(set, &source, management)
    };
    let mut recording = Recording::start(FIXTURE, with_three_bookies(options_with(node(IN_SNAPSHOT))))?;
    record_set(&recording.set())?;
    mirrors::settle(&recording.set(), &source)?;

    *recording.secure.cluster.options_mut() =
        Options { processes: true, ..with_three_bookies(options_with(node(IN_LOG))) };
    recording.restart(Cluster::stop)?;
    record_set(&recording.set())?;
    moves::record(&recording.secure)?;
    mirrors::settle(&recording.set(), &source)?;
    recording.finish(&["bookie-1", "bookie-2"])
}
