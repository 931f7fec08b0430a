//! The libraries fall back to the methods of an older broker.

use std::{env, path::PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tidemill_e2e::Cluster;

use crate::{
    dead_letters::consume_past_a_bad_record,
    history::{check_exactly_once, check_read, most_running},
    publisher::Publisher,
    session::{Session, each, steady},
};

#[test]
#[ignore = "needs the binary of release 0.4.0 in TIDEMILL_OLDER_BIN"]
fn a_broker_of_0_4_0_serves_publishers_lists_dead_letters_and_readers() -> Result<()> {
    let older = env::var_os("TIDEMILL_OLDER_BIN").map(PathBuf::from).context("no TIDEMILL_OLDER_BIN")?;
    let cluster = Cluster::with_binary(steady(), older)?;
    each(&Session::all(&cluster.server())?, |session| {
        let topic = session.topic("orders", "--partitions 3")?;
        let mut publisher = Publisher::start(session, json!({"topic": topic}))?;
        publisher.send_sizes(&[64 << 10; 60])?;
        publisher.all_written()?;
        let records = publisher.finish(session)?;

        let mut consumer =
            session.consume(&topic, json!({"concurrency": 3, "batch_size": 7, "report_starts": true}))?;
        consumer.wait_for(records.len(), "handled")?;
        consumer.terminate()?;
        ensure!(
            most_running(&consumer)? == 1,
            "handlers overlapped, although one token covers all partitions"
        );
        check_exactly_once(session, &topic, &[consumer], records.len())?;

        let mut reader = session.start(&json!({"role": "read", "topic": topic, "limit": records.len()}))?;
        reader.exits_with(0)?;
        check_read(&reader, &records)?;
        session
            .start(&json!({"role": "read", "topic": topic, "until_end": true}))?
            .fails_with("UNSUPPORTED")?;

        consume_past_a_bad_record(session, "payments", json!({"max_attempts": 2}), ("max-deliveries", 2))
            .map(drop)
    })
    .map(drop)
}
