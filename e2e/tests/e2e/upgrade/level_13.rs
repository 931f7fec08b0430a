//! Data in the formats of feature level 13 opens whole: exchanges, bindings, declared and temporary queues, consumers and length limits.
//!
//! The fixture has the same objects twice. One set is in the snapshots of the metadata and of the queue state, and the other only in
//! the logs after them. The cluster was killed while each set had a consumer with a message, and a temporary queue. The golden bytes of
//! the metadata cover the header tests that the CLI cannot express.
//!
//! The prefix of a set is also a virtual host. So `@-held` is the stored name of the AMQP queue `held`.

use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;
use tidemill_amqp_wire::{
    Method, Properties, Table, Value,
    methods::{
        BasicCancel, BasicConsume, BasicGet, BasicPublish, BasicQos, ExchangeDeclare, QueueBind,
        QueueDeclare, QueueDelete, QueuePurge,
    },
};
use tidemill_e2e::{Cluster, security::with_token};
use tidemill_proto::v1::{self, users_client::UsersClient};
use tokio::runtime::Runtime;

use super::{
    amqp::Amqp,
    fixture::{Fixture, options_with_amqp},
    recording::Recording,
    set::{Set, force_state_snapshot},
};

/// An AMQP name that is not valid as a stored one.
const ORDERS: &str = "Orders:EU";

/// The settings of the queue `@settings`.
const SETTINGS: [(&str, &str); 10] = [
    ("queue.auto.delete", "true"),
    ("queue.consumer.timeout.ms", "3600000"),
    ("queue.expires.ms", "86400000"),
    ("queue.max.length", "5"),
    ("queue.max.length.bytes", "1000"),
    ("queue.max.priority", "200"),
    ("queue.overflow", "reject-publish-dlx"),
    ("queue.single.active.consumer", "true"),
    ("queue.ttl.exact", "true"),
    ("queue.ttl.ms", "0"),
];
/// The counts of each queue that are not 0, once the consumers are gone.
const COUNTS: [(&str, &str); 4] = [
    ("@bytes", "accepted=3 available=2 dropped=1 overflow=1"),
    ("@short", "accepted=2 available=1 deadLettered=1"),
    ("@other", "accepted=1 available=1"),
    ("@-held", "accepted=4 available=2 purged=2"),
];
const MANIFEST: &str = "apiVersion: tidemill.dev/v1alpha1
kind: Exchange
metadata: {name: @claimed}
spec: {clusterRef: {name: demo}, type: Direct, bindings: [{exchange: @events, key: claimed}]}
";

pub(super) const FIXTURE: Fixture = Fixture::new(
    13,
    &[
        "in-snapshot-events",
        "in-snapshot--temporary",
        "internal.session",
        "internal.exclusive",
        "declared.durable",
        "amqp.name",
        "amqp.alternate",
    ],
);

fn expand(set: &Set<'_>, text: &str) -> String {
    text.replace('@', &format!("{}-", set.prefix))
}

fn orders() -> ExchangeDeclare {
    ExchangeDeclare {
        exchange: ORDERS.to_owned(),
        kind: "direct".to_owned(),
        durable: true,
        arguments: Table::default().with("alternate-exchange", "Orders:Other"),
        ..ExchangeDeclare::default()
    }
}

fn queue(name: &str) -> QueueDeclare {
    QueueDeclare { queue: name.to_owned(), durable: true, ..QueueDeclare::default() }
}

fn held() -> QueueDeclare {
    let arguments = Table::default().with("x-max-priority", 5_i32).with("x-dead-letter-exchange", "");
    QueueDeclare { arguments, ..queue("held") }
}

fn consumer(queue: &str) -> BasicConsume {
    BasicConsume { queue: queue.to_owned(), consumer_tag: queue.to_owned(), ..BasicConsume::default() }
}

fn keys(key: &str) -> Value {
    Value::Array(vec![key.into()])
}

/// The message reaches `held` only by its hidden key.
fn publish_order(amqp: &mut Amqp) -> Result<()> {
    let headers = Table::default().with("attempt", 7_i32).with("CC", keys("copy")).with("BCC", keys("held"));
    let properties = Properties {
        content_type: Some("text/plain".into()),
        priority: Some(3),
        headers: Some(headers),
        ..Properties::default()
    };
    let method =
        BasicPublish { exchange: ORDERS.to_owned(), routing_key: "key".into(), ..BasicPublish::default() };
    amqp.publish(method, &properties)
}

#[test]
fn data_of_feature_level_13_opens_whole() -> Result<()> {
    let (runtime, amqp) = (Runtime::new()?, tidemill_e2e::free()?);
    let mut secure = FIXTURE.start(options_with_amqp(amqp))?;
    for set in FIXTURE.sets(&secure) {
        check_exchanges(&set)?;
        check_grant(&set, &runtime)?;
        check_queues(&set)?;
        check_declarations(&set, amqp)?;
    }
    secure.cluster.kill_all()
}

fn check_exchanges(set: &Set<'_>) -> Result<()> {
    let routes = [
        ("a.b", "topic/@all\n"),
        ("a.h --header colour=red", "queue/@matched\ntopic/@all\n"),
        ("a.h --header colour=blue", "topic/@all\n"),
        // Its binding was removed, so the alternate gets it.
        ("removed", "queue/@other\n"),
    ];
    for (message, destinations) in routes {
        assert_eq!(set.run(&format!("exchange route @events {message} -o name"))?, expand(set, destinations));
    }
    let headers = set.json("exchange describe @headers")?;
    assert_eq!((&headers["delayHeader"], &headers["autoDelete"]), (&json!("x-delay"), &json!(true)));
    assert_eq!(set.json("exchange describe @unrouted")?["internal"], true);
    let owner = expand(set, "Exchange default/@claimed");
    assert_eq!(set.json("exchange describe @claimed")?["claimedBy"], owner);
    let events = set.json("exchange describe @events")?;
    let bindings = events["bindings"].as_array().context("no bindings")?;
    let claimed =
        bindings.iter().find(|binding| binding["key"] == "claimed").context("no claimed binding")?;
    assert_eq!(claimed["claimedBy"], owner);
    assert_eq!(bindings.len(), 3, "{events}");
    assert!(!set.run("exchange list -o name")?.contains(&expand(set, "@deleted")));
    Ok(())
}

fn check_grant(set: &Set<'_>, runtime: &Runtime) -> Result<()> {
    let users = runtime.block_on(async {
        let list = with_token(&set.secure.admin, v1::ListUsersRequest::default())?;
        let mut client = UsersClient::new(set.secure.channel().await?);
        anyhow::Ok(client.list_users(list).await?.into_inner().users)
    })?;
    let user = users.into_iter().find(|user| user.name == expand(set, "@publisher")).context("no user")?;
    assert_eq!(user.grants, [expand(set, "write:exchange:@events")]);
    Ok(())
}

fn check_queues(set: &Set<'_>) -> Result<()> {
    // The consumer's lease ends with the session of the broker that was killed.
    set.wait_for_count("@-held", "available=2")?;
    for (queue, expected) in COUNTS {
        assert_eq!(set.counts(queue)?, expected, "{queue} of {}", set.prefix);
    }
    let settings = set.json("queue describe @settings")?;
    for (key, value) in SETTINGS {
        assert_eq!(settings["settings"][key], value, "{settings}");
    }
    // Without their stored sizes, the waiting messages would count as empty.
    set.write("queue send @bytes", 1)?;
    assert_eq!(set.counts("@bytes")?, "accepted=4 available=2 dropped=2 overflow=2");

    let dead_letter = set.json("consume @other --until-end")?;
    let headers = dead_letter["headers"].as_array().context("no headers")?;
    let deaths = headers.iter().find(|header| header["key"] == "tidemill-deaths").context("no history")?;
    let deaths: serde_json::Value = serde_json::from_str(deaths["value"].as_str().context("no text")?)?;
    assert_eq!(deaths[0]["queue"], expand(set, "@short"));
    assert_eq!((&deaths[0]["reason"], &dead_letter["key"]), (&json!("overflow"), &json!("dead")));
    Ok(())
}

fn check_declarations(set: &Set<'_>, address: SocketAddr) -> Result<()> {
    let login = || Amqp::login(set.secure, address, set.prefix);
    assert_eq!(login()?.refusal(ExchangeDeclare { arguments: Table::default(), ..orders() })?, 406);
    assert_eq!(login()?.refusal(queue("held"))?, 406);
    for gone in ["temporary", "deleted", "abandoned"] {
        assert_eq!(login()?.refusal(QueueDeclare { passive: true, ..queue(gone) })?, 404, "{gone}");
    }
    let mut amqp = login()?;
    amqp.call(orders())?;
    amqp.call(held())?;
    publish_order(&mut amqp)?;
    for was_delivered in [true, false, false] {
        let message = amqp.call(BasicGet { queue: "held".to_owned(), no_ack: true })?;
        let (Method::BasicGetOk(got), Some(content)) = (&message.method, &message.content) else {
            bail!("expected a message, got {message:?}");
        };
        assert_eq!((got.exchange.as_str(), got.redelivered), (ORDERS, was_delivered));
        let properties = &content.properties;
        assert_eq!((&properties.content_type, properties.priority), (&Some("text/plain".into()), Some(3)));
        let headers = properties.headers.as_ref().context("no headers")?;
        let found = ["attempt", "CC", "BCC"].map(|name| headers.get(name).cloned());
        assert_eq!(found, [Some(Value::I32(7)), Some(keys("copy")), None]);
    }
    Ok(())
}

fn record_with_the_cli(set: &Set<'_>, runtime: &Runtime) -> Result<()> {
    set.create_topic("@all")?;
    let settings = SETTINGS.map(|(key, value)| format!("--set {key}={value}")).join(" ");
    let commands = [
        "exchange create @unrouted --type fanout --internal",
        "exchange create @events --type topic --alternate @unrouted",
        "exchange create @headers --type headers --delay-header x-delay --auto-delete",
        "exchange create @deleted",
        "queue create @matched",
        "queue create @other",
        // Two messages of 7 bytes fit.
        "queue create @bytes --set queue.max.length.bytes=14",
        "queue create @short --max-length 1 --dead-letter-exchange @unrouted --dead-letter-routing-key dead",
        &format!("queue create @settings {settings}"),
        "exchange bind @events --topic @all --key a.#",
        "exchange bind @events --exchange @headers --key a.h",
        "exchange bind @headers --queue @matched --header colour=red --header size=9 --any",
        "exchange bind @unrouted --queue @other",
        "exchange bind @events --queue @matched --key removed",
        "exchange unbind @events --queue @matched --key removed",
        "exchange bind @events --exchange @deleted --key deleted",
        "exchange delete @deleted --yes",
    ];
    for command in commands {
        set.run(command)?;
    }
    set.run_as(&set.secure.admin, "apply -f -", &expand(set, MANIFEST))?;
    runtime
        .block_on(set.secure.user(&expand(set, "@publisher"), &[&expand(set, "write:exchange:@events")]))?;
    set.write("queue send @bytes", 3)?;
    set.write("queue send @short", 2)?;
    set.wait_for_count("@bytes", "overflow=1")?;
    set.wait_for_count("@short", "deadLettered=1")?;
    set.wait_for_count("@other", "available=1")
}

/// Returns the connection, which holds a message and has a temporary queue.
fn record_with_amqp(set: &Set<'_>, address: SocketAddr) -> Result<Amqp> {
    let mut amqp = Amqp::login(set.secure, address, set.prefix)?;
    amqp.call(queue("deleted"))?;
    amqp.call(QueueDelete { queue: "deleted".to_owned(), if_unused: true, if_empty: true, no_wait: false })?;
    amqp.call(QueueDeclare { auto_delete: true, ..queue("abandoned") })?;
    amqp.call(consumer("abandoned"))?;
    amqp.call(BasicCancel { consumer_tag: "abandoned".to_owned(), no_wait: false })?;

    amqp.call(orders())?;
    amqp.call(held())?;
    amqp.call(QueueDeclare { durable: false, exclusive: true, ..queue("temporary") })?;
    for name in ["held", "temporary"] {
        amqp.call(QueueBind {
            queue: name.to_owned(),
            exchange: ORDERS.to_owned(),
            routing_key: name.to_owned(),
            no_wait: false,
            arguments: Table::default().with("weight", 2_i32),
        })?;
    }
    (0..3).try_for_each(|_| publish_order(&mut amqp))?;
    amqp.call(BasicQos { prefetch_count: 1, ..BasicQos::default() })?;
    amqp.call(consumer("held"))?;
    amqp.require("basic.deliver")?;
    // It spares the message that the consumer holds.
    amqp.call(QueuePurge { queue: "held".to_owned(), no_wait: false })?;
    publish_order(&mut amqp)?;
    amqp.call(held())?;
    assert_eq!(set.counts("@-held")?, "accepted=4 available=1 inFlight=1 purged=2");
    Ok(amqp)
}

fn record(set: &Set<'_>, runtime: &Runtime, address: SocketAddr) -> Result<Amqp> {
    record_with_the_cli(set, runtime)?;
    check_exchanges(set)?;
    check_grant(set, runtime)?;
    record_with_amqp(set, address)
}

#[test]
#[ignore = "writes e2e/fixtures/level-13.tar.gz, which must never change"]
fn record_feature_level_13() -> Result<()> {
    let amqp = tidemill_e2e::free()?;
    let mut recording = Recording::start(FIXTURE, options_with_amqp(amqp))?;
    let _open_at_the_first_kill = record(&recording.set(), &recording.runtime, amqp)?;
    force_state_snapshot(&recording.set())?;
    let log_start = recording.set().state_log_start()?;

    recording.restart(Cluster::kill_all)?;
    let _open_at_the_second_kill = record(&recording.set(), &recording.runtime, amqp)?;
    ensure!(recording.set().state_log_start()? == log_start, "a second snapshot has replaced the events");
    recording.finish(&[])
}
