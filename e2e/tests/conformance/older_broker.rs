//! The libraries work with brokers of the previous release, and ask for an upgrade of older ones.

use std::env;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tidemill_e2e::Cluster;

use crate::{
    dead_letters::consume_past_a_bad_record,
    history::{check_at_least_once, check_read, wait_until_handled},
    program::Program,
    proxy::Proxy,
    publisher::Publisher,
    session::{Session, each, each_with, steady},
};

fn start_cluster(variable: &str) -> Result<Cluster> {
    let binary = env::var_os(variable).with_context(|| format!("{variable} is not set"))?;
    Cluster::with_binary(steady(), binary.into())
}

#[test]
#[ignore = "needs the binary of release 0.5.0 in TIDEMILL_PREVIOUS_BIN"]
fn a_broker_of_0_5_0_serves_publishers_lists_dead_letters_and_readers() -> Result<()> {
    let cluster = start_cluster("TIDEMILL_PREVIOUS_BIN")?;
    let mut sessions = Session::all(&cluster.server())?;
    let proxies = Proxy::for_each(&mut sessions, cluster.address())?;
    each_with(&sessions, &proxies, |session, proxy| {
        let topic = session.topic("orders", "--partitions 3")?;
        let mut publisher = Publisher::start(session, json!({"topic": topic}))?;
        publisher.send_sizes(&[64 << 10; 60])?;
        publisher.all_written()?;
        let records = publisher.finish(session)?;

        // This broker cannot resume a member, so the cut may repeat records.
        let arguments = json!({"concurrency": 3, "batch_size": 4, "handler_ms": 200});
        let mut consumer = session.consume(&topic, arguments)?;
        consumer.wait_for(1, "handled")?;
        proxy.interrupt(Proxy::cut_clients)?;
        proxy.cut_server();
        proxy.reopen();
        wait_until_handled(&mut consumer, records.len())?;
        consumer.terminate()?;
        check_at_least_once(&consumer, &records)?;

        let mut reader = session.start(&json!({"role": "read", "topic": topic, "until_end": true}))?;
        reader.exits_with(0)?;
        check_read(&reader, &records)?;

        // It gives no verdict either, so the fifth attempt is the last.
        consume_past_a_bad_record(session, "payments", json!({}), ("max-deliveries", 5)).map(drop)
    })
    .map(drop)
}

fn check_advice(program: &Program) -> Result<()> {
    ensure!(program.log()?.to_lowercase().contains("upgrade"), "the error does not say to upgrade");
    Ok(())
}

#[test]
#[ignore = "needs the binary of release 0.4.0 in TIDEMILL_OLDER_BIN"]
fn a_broker_of_0_4_0_is_refused_with_the_advice_to_upgrade() -> Result<()> {
    let cluster = start_cluster("TIDEMILL_OLDER_BIN")?;
    each(&Session::all(&cluster.server())?, |session| {
        let topic = session.topic("orders", "")?;
        let mut publisher = Publisher::start(session, json!({"topic": topic}))?;
        publisher.send(1)?;
        let results = publisher.results()?;
        ensure!(results[0].outcome == "not_written" && results[0].code == "UNSUPPORTED", "{results:?}");

        let reader = session.start(&json!({"role": "read", "topic": topic}))?;
        for mut program in [session.consume(&topic, json!({}))?, reader] {
            program.fails_with("UNSUPPORTED")?;
            check_advice(&program)?;
        }
        Ok(())
    })
    .map(drop)
}
