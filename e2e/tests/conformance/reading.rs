//! Reading without a group, and the stored batches that a library decodes itself.

use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_client::{Client, ClientConfig, SendRecord, TransactionConfig};
use tidemill_e2e::Cluster;

use crate::{
    history::{check_read, number, stored},
    program::{Program, until},
    session::{Session, each, on_small_cluster, steady},
};

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
/// The records of each batch.
const BATCH: usize = 3;

/// Runs the role `read` to its end.
fn read(session: &Session, topic: &str, mut arguments: Value) -> Result<Program> {
    arguments["role"] = json!("read");
    arguments["topic"] = json!(topic);
    let mut reader = session.start(&arguments)?;
    reader.exits_with(0)?;
    ensure!(reader.all("end").len() == 1, "{:?}", reader.events());
    Ok(reader)
}

fn numbers(reader: &Program) -> Result<Vec<usize>> {
    reader.all("record").into_iter().map(number).collect()
}

/// The key and the timestamp of a record. A key is null, empty or text, and the times within a batch also go back.
fn fields(number: usize) -> (Option<&'static str>, i64) {
    [(None, 1_700_000_005_000), (Some(""), 1_700_000_000_000), (Some("größe"), 1_700_000_900_000)]
        [number % BATCH]
}

/// Writes one record in a transaction, and commits or aborts that.
fn transact(server: &str, topic: &str, number: usize, commits: bool) -> Result<()> {
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = Client::connect(ClientConfig::new([server.to_owned()])).await?;
        let mut transaction = client.transactional_producer(TransactionConfig::new("writer")).await?;
        let (topic, value) = (transaction.producer().topic(topic).await?, number.to_string());
        transaction.producer().send(&topic, SendRecord::new(None, Some(value.as_bytes()))).await?.await?;
        if commits {
            transaction.commit().await?;
        } else {
            transaction.abort().await?;
        }
        anyhow::Ok(())
    })
}

/// These batches have the format of Kafka's producers. All languages read one topic.
#[test]
fn compressed_and_transactional_batches_are_read_as_they_were_written() -> Result<()> {
    let cluster = Cluster::start(steady())?;
    let sessions = Session::all(&cluster.server())?;
    let driver = sessions.first().context("no language")?;
    let topic = driver.topic("orders", "--partitions 1")?;
    let line = |number: usize| {
        let ((key, timestamp), value) = (fields(number), format!("{number:<2000}"));
        let headers =
            json!([{"key": "h", "value": "ü"}, {"key": "h", "value": ""}, {"key": "absent", "value": null}]);
        format!("{}\n", json!({"key": key, "value": value, "timestamp": timestamp, "headers": headers}))
    };
    for (index, codec) in CODECS.iter().enumerate() {
        let lines: String = (index * BATCH..(index + 1) * BATCH).map(line).collect();
        driver.cli_with_input(&format!("produce {topic} --json --compression {codec}"), &lines)?;
    }
    let plain = CODECS.len() * BATCH;
    for (number, commits) in [(999, false), (plain, true)] {
        transact(&cluster.server(), &topic, number, commits)?;
    }
    let mut records = Vec::new();
    until("the transaction's marker", || {
        records = stored(driver, &topic)?;
        Ok(records.len() == plain + 1)
    })?;
    each(&sessions, |session| {
        // It starts in the middle of the first batch, and ends with a marker.
        let reader = read(session, &topic, json!({"partition": 0, "offset": 1, "until_end": true}))?;
        check_read(&reader, &records[1..])?;
        let headers = json!([["h", "ü"], ["h", ""], ["absent", null]]);
        for event in reader.all("record").into_iter().take(plain - 1) {
            let is_intact = (event.key.as_deref(), event.timestamp_ms) == fields(number(event)?);
            ensure!(is_intact && event.size == 2_000 && event.headers == headers, "{event:?}");
        }
        Ok(())
    })
    .map(drop)
}

#[test]
fn a_reader_starts_at_a_time_or_in_one_partition_and_can_leave_early() -> Result<()> {
    let now_ms = || anyhow::Ok(u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?);
    let cluster = Cluster::start(steady())?;
    each(&Session::all(&cluster.server())?, |session| {
        let topic = session.topic("orders", "--partitions 2")?;
        session.produce_in_turn(&topic, 0..6, 2)?;
        let since_ms = now_ms()? + 1_000;
        until("a later time", || Ok(now_ms()? > since_ms + 1_000))?;
        session.produce_in_turn(&topic, 6..10, 2)?;

        let mut later = stored(session, &topic)?;
        later.retain(|record| record.number >= 6);
        check_read(&read(session, &topic, json!({"since_ms": since_ms, "until_end": true}))?, &later)?;
        let some = numbers(&read(session, &topic, json!({"partition": 1, "limit": 4}))?)?;
        ensure!(some == [1, 3, 5, 7], "partition 1 began with {some:?}");
        check_read(&read(session, &topic, json!({"latest": true, "until_end": true}))?, &[])?;
        ensure!(session.cli("group list -o name")?.is_empty(), "a reader has created a group");
        Ok(())
    })
    .map(drop)
}

#[test]
fn compacted_batches_keep_the_offsets_of_their_records() -> Result<()> {
    on_small_cluster(|session| {
        let flags =
            "--config cleanup.policy=compact --config roll.ms=1000 --config max.compaction.lag.ms=1000";
        let topic = session.topic("profiles", &format!("--partitions 1 {flags}"))?;
        let produce =
            |lines: &str| session.cli_with_input(&format!("produce {topic} --key-separator :"), lines);
        // Compaction leaves holes in the first batch, and nothing of the second.
        produce("same:0\na:1\nsame:2\nsame:3\nb:4\nsame:5\n")?;
        produce("same:6\nsame:7\n")?;
        let offsets =
            || anyhow::Ok(stored(session, &topic)?.iter().map(|r| r.offset).collect::<BTreeSet<i64>>());
        let (mut before, mut next) = (BTreeSet::new(), 8);
        until("a compaction", || {
            // The newest ledgers are never compacted, so it takes further ones.
            produce(&format!("same:{next}\n"))?;
            next += 1;
            thread::park_timeout(Duration::from_millis(500));
            before = offsets()?;
            Ok(before.range(..8).eq(&[1, 4]))
        })?;
        let reader = read(session, &topic, json!({"until_end": true}))?;
        let mut found = BTreeSet::new();
        for event in reader.all("record") {
            ensure!(i64::try_from(number(event)?)? == event.offset, "{event:?} has the wrong offset");
            ensure!(
                found.last() < Some(&event.offset) && found.insert(event.offset),
                "{event:?} is out of order"
            );
        }
        // Compaction continues while it reads.
        ensure!(
            found.is_subset(&before) && found.is_superset(&offsets()?),
            "it read {found:?} of {before:?}"
        );
        Ok(())
    })
}
