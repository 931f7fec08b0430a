//! A client that cannot deliver some of its records still serves the others, ends in time, and says what became of each.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::Cluster;

use crate::{
    history::stored,
    program::until,
    proxy::Proxy,
    publisher::Publisher,
    session::{Session, each, steady},
};

const MIB: usize = 1 << 20;
/// Far longer than the driver waits, so that the delivery timeout neither ends a record nor makes room.
const PATIENT_MS: u64 = 900_000;

/// The arguments of a publisher whose records only the limit of its close can end.
fn with_close_limit(mut arguments: Value) -> Value {
    arguments["delivery_timeout_ms"] = json!(PATIENT_MS);
    arguments["close_timeout_ms"] = json!(1_000);
    arguments
}

/// Creates a queue that accepts large messages, and refuses them once it has `length`.
fn limited_queue(session: &Session, name: &str, length: usize) -> Result<String> {
    let queue = session.topic(name, &format!("--config max.message.bytes={}", 2 * MIB))?;
    session.cli(&format!(
        "queue create {queue} --topic {queue} --max-length {length} --overflow reject-publish"
    ))?;
    // This loads the queue. A broker admits writes while it cannot learn the length.
    session.cli(&format!("queue describe {queue}"))?;
    Ok(queue)
}

/// Checks that closing has failed, and that each record that is not written names the limit. Returns all outcomes.
fn outcomes_at_the_limit(publisher: &Publisher) -> Result<Vec<&str>> {
    let closed = publisher.program.all("closed");
    ensure!(closed.len() == 1 && !closed[0].ok, "closing did not fail: {closed:?}");
    let results = publisher.reported()?;
    let other =
        results.iter().find(|result| result.outcome != "written" && result.code != "DEADLINE_EXCEEDED");
    ensure!(other.is_none(), "{other:?}");
    Ok(results.into_iter().map(|result| result.outcome.as_str()).collect())
}

fn publish_beside_a_flooded_queue(session: &Session) -> Result<()> {
    let queue = limited_queue(session, "flooded", 1)?;
    session.produce(&queue, 0..1)?;
    let topic = session.topic("healthy", &format!("--config max.message.bytes={}", 2 * MIB))?;
    let mut publisher =
        Publisher::start(session, with_close_limit(json!({"topic": topic, "flood_queue": queue})))?;
    // With their overhead, no more than these fit into 32 MiB. So the large record needs the room that is kept for others.
    publisher.program.wait_for(31, "flooded")?;
    publisher.send_sizes(&[16, MIB, 16])?;
    publisher.all_written()?;
    // Most of these wait for a request while the program overwrites its buffer, with longer and with shorter values.
    publisher.send_sizes(&[16, 2_000, 100, 8].repeat(50))?;
    publisher.all_written()?;

    publisher.program.terminate()?;
    outcomes_at_the_limit(&publisher)?;
    let written = session.cli(&format!("consume {queue} --until-end -o %o"))?.lines().count() - 1;
    let held = publisher.program.all("flooded").len().saturating_sub(written);
    ensure!(held <= 33, "the client held {held} MiB for one queue");
    publisher.check(session).map(drop)
}

fn close_while_a_queue_is_full(session: &Session) -> Result<()> {
    let mut sender =
        Publisher::start(session, with_close_limit(json!({"queue": limited_queue(session, "full", 3)?})))?;
    // A request that begins below the limit is accepted whole, so the queue is filled first.
    sender.send(3)?;
    sender.all_written()?;
    sender.send(5)?;
    sender.finish(session)?;
    let outcomes = outcomes_at_the_limit(&sender)?;
    ensure!(!outcomes[3..].contains(&"written"), "{outcomes:?}");
    Ok(())
}

/// Starts a publisher whose record 0 is written, and whose record 1 is stored without a response.
fn publish_into_silence(session: &Session, proxy: &Proxy, arguments: Value) -> Result<Publisher> {
    let topic = arguments["topic"].as_str().context("no topic")?.to_owned();
    let mut publisher =
        Publisher::start_with(session, arguments, &[("TIDEMILL_SERVER", &proxy.address.to_string())])?;
    publisher.send(1)?;
    publisher.all_written()?;
    proxy.silence_for_ever();
    publisher.send(1)?;
    until("the request to be stored", || Ok(stored(session, &topic)?.len() == 2))?;
    Ok(publisher)
}

fn close_while_the_cluster_is_silent(session: &Session, server: SocketAddr) -> Result<()> {
    let (proxy, topic) = (Proxy::start(server)?, session.topic("silent", "")?);
    let mut publisher = publish_into_silence(session, &proxy, with_close_limit(json!({"topic": topic})))?;
    // These wait for the request in flight, so they are never sent.
    publisher.send(2)?;
    publisher.finish(session)?;
    let outcomes = outcomes_at_the_limit(&publisher)?;
    ensure!(outcomes == ["written", "unknown", "not_written", "not_written"], "{outcomes:?}");
    Ok(())
}

fn exit_without_close(session: &Session) -> Result<()> {
    if session.language == "go" {
        return Ok(());
    }
    let topic = session.topic("careless", "")?;
    let mut publisher = Publisher::start(session, json!({"topic": topic, "exit_without_close": true}))?;
    publisher.send(1)?;
    until("the first record", || Ok(stored(session, &topic)?.len() == 1))?;
    let logged = publisher.program.log()?.len();
    publisher.send(200)?;
    publisher.program.finish()?;
    let numbers: Vec<usize> = stored(session, &topic)?.iter().map(|record| record.number).collect();
    ensure!(numbers.iter().copied().eq(0..numbers.len()), "the topic has {numbers:?}");
    // On a slow machine, the time for the flush may not be enough.
    let is_reported = publisher.program.log()?.len() > logged;
    ensure!(numbers.len() == publisher.sent || is_reported, "only {} records are stored", numbers.len());
    Ok(())
}

#[test]
fn a_flooded_queue_stops_no_topic_and_every_way_to_end_accounts_for_each_record() -> Result<()> {
    let cluster = Cluster::start(steady())?;
    each(&Session::all(&cluster.server())?, |session| {
        publish_beside_a_flooded_queue(session).context("beside a flooded queue")?;
        close_while_a_queue_is_full(session).context("with a full queue")?;
        close_while_the_cluster_is_silent(session, cluster.address()).context("with a silent cluster")?;
        exit_without_close(session).context("without close")
    })
    .map(drop)
}

/// Go has no hook at exit, and Node.js keeps running until the records have their outcomes.
#[test]
fn an_exit_without_close_reports_what_a_silent_cluster_has_not_confirmed() -> Result<()> {
    let cluster = Cluster::start(steady())?;
    let mut sessions = Session::all(&cluster.server())?;
    sessions.retain(|session| ["python", "java"].contains(&session.language));
    each(&sessions, |session| {
        let (proxy, topic) = (Proxy::start(cluster.address())?, session.topic("orders", "")?);
        let arguments =
            json!({"topic": topic, "delivery_timeout_ms": PATIENT_MS, "exit_without_close": true});
        let mut publisher = publish_into_silence(session, &proxy, arguments)?;
        publisher.send(122)?;
        publisher.program.finish()?;
        let is_reported = publisher.program.log()?.split_whitespace().any(|word| word == "123");
        ensure!(is_reported, "the log does not have the number of unconfirmed records");
        Ok(())
    })
    .map(drop)
}
