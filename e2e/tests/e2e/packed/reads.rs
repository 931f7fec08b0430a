//! Every way to read a partition, on one cluster whose bookies have packed it.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use tidemill_client::{SendRecord, TransactionConfig, TransactionalProducer};
use tidemill_kafka_wire::{
    Code,
    messages::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
};
use tidemill_record::Record;

use super::{
    log::{CONSUMER, Log, Reader, decode, same},
    scene::{BOOKIES, Scene},
};
use crate::health::Cli;

/// Batches of each log between two events.
const SERIES: u16 = 80;
/// A batch in the middle of the first series, and so of a block.
const INSIDE: usize = 37;

#[test]
fn every_reader_gets_what_was_written_before_it_was_packed() -> Result<()> {
    let mut scene = Scene::new(3)?;
    // The last bookie keeps the entries as they were written, for comparison.
    scene.start_bookies(&BOOKIES[..2], &[])?;
    scene.start_bookies(&BOOKIES[2..], &["--pack-entries=false"])?;
    scene.start_broker()?;
    let mut logs = [
        scene.create("plain", "")?,
        scene.create("unmerged", " --config fetch.merge.batches=false")?,
        scene.create("compacted", "")?,
        scene.create("mixed", "")?,
        scene.create("jobs", "")?,
        scene.create("compressed", "")?.compressed(),
    ];
    scene.members.ok("queue create jobs --topic jobs --lease 1h --dead-letter jobs-dead")?;

    scene.write(&mut logs, SERIES)?;
    let (mut producer, committed) = begin_transaction(&scene, "committed")?;
    scene.runtime.block_on(producer.commit())?;
    redrive_one(&scene)?;
    scene.write(&mut logs, SERIES)?;
    let (mut producer, aborted) = begin_transaction(&scene, "aborted")?;
    scene.runtime.block_on(producer.abort())?;
    scene.write(&mut logs, SERIES)?;
    let (_producer, open) = begin_transaction(&scene, "open")?;
    scene.write(&mut logs, SERIES)?;

    scene.pack(&BOOKIES[..2], 6 * 4 * SERIES)?;
    assert_eq!(scene.members.figure(BOOKIES[2], "packed_entries_total")?, 0.0);
    scene.crash_broker()?;
    scene.check(&logs[..3])?;
    scene.compare_replicas(&logs)?;

    // From here on, every replica that can be read is packed.
    scene.members.stop(&BOOKIES[2..])?;
    scene.restart_broker()?;
    let [plain, unmerged, compacted, mixed, jobs, compressed] = &mut logs;
    check_compressed(&scene, compressed)?;
    check_fetches(&scene, plain)?;
    check_lookups_by_time(&scene, plain)?;
    unmerged.check_batches(&mut scene.connect()?, CONSUMER)?;
    check_transactions(&scene, mixed, [committed, aborted, open])?;
    check_queue(&scene, jobs)?;
    check_retries(&scene, plain)?;
    check_truncation(&scene, plain)?;
    check_compaction(&scene, compacted)
}

/// Writes one record to `mixed`, and returns its offset.
fn begin_transaction(scene: &Scene, id: &str) -> Result<(TransactionalProducer, i64)> {
    let client = scene.client()?;
    let mut config = TransactionConfig::new(id);
    config.timeout = Duration::from_secs(900);
    scene.runtime.block_on(Box::pin(async {
        let mut producer = client.transactional_producer(config).await?;
        let topic = producer.topic("mixed").await?;
        let written = producer.send(&topic, SendRecord::new(None, Some(id.as_bytes()))).await?.await?;
        Ok((producer, written.offset.context("no offset")?))
    }))
}

/// Appends a copy of the first message to `jobs`. It is as small and as plain as its neighbours.
fn redrive_one(scene: &Scene) -> Result<()> {
    let cli = &scene.members;
    let receipt = cli.ok("queue receive jobs --wait 60s -o receipt")?;
    cli.ok(&format!("queue reject jobs {}", receipt.trim()))?;
    let wait_for_one = |queue: &str, count: &str| {
        cli.until(count, || cli.json(&format!("queue describe {queue}")), |queue| queue[count] == 1)
    };
    wait_for_one("jobs-dead", "available")?;
    cli.ok("queue redrive jobs-dead")?;
    wait_for_one("jobs-dead", "redriven").map(drop)
}

fn check_fetches(scene: &Scene, log: &Log) -> Result<()> {
    let mut kafka = scene.connect()?;
    log.check(&mut kafka)?;
    let merged = log.read(&mut kafka, CONSUMER)?.len();
    ensure!(merged * 10 < log.batches.len(), "a consumer got {merged} batches");
    log.from(INSIDE).check(&mut kafka)?;
    log.from(INSIDE).check_records(&mut kafka, Reader { max_bytes: 10_000, ..CONSUMER })?;
    log.from(log.batches.len() - 20).check_batches(&mut kafka, Reader { max_bytes: 1, ..CONSUMER })?;
    // A block starts here, and is far above the limit.
    let first = log.fetch(&mut kafka, Reader { max_bytes: 1, ..CONSUMER }, 0)?;
    same(&decode(&first.records.0)?, &decode(&log.batches[..1])?)?;

    // The native protocol returns the same.
    let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
    let line = |(offset, record): &(i64, Record)| {
        format!(
            "{offset}/{}/{}/{}",
            record.timestamp,
            text(record.key.as_deref()),
            text(record.value.as_deref())
        )
    };
    let printed = scene.members.ok("consume plain --until-end -o %o/%T/%k/%v")?;
    let lines: Vec<String> = printed.lines().map(str::to_owned).collect();
    same(&lines, &log.records()?.iter().map(line).collect::<Vec<_>>())
}

/// Every reader gets compressed batches as they were written.
fn check_compressed(scene: &Scene, log: &mut Log) -> Result<()> {
    let mut kafka = scene.connect()?;
    log.check_batches(&mut kafka, CONSUMER)?;
    log.from(INSIDE).check_batches(&mut kafka, CONSUMER)?;
    log.check_batches(&mut kafka, Reader { max_bytes: 10_000, ..CONSUMER })?;
    check_lookups_by_time(scene, log)?;
    check_retries(scene, log)
}

fn check_lookups_by_time(scene: &Scene, log: &Log) -> Result<()> {
    let (mut kafka, records) = (scene.connect()?, log.records()?);
    for timestamp in records.iter().step_by(31).map(|(_, record)| record.timestamp + 1) {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: log.topic.clone(), partitions }];
        let response = kafka.call(&ListOffsetsRequest { topics, ..Default::default() })?;
        let found = &response.topics[0].partitions[0];
        let first = records.iter().find(|(_, record)| record.timestamp >= timestamp);
        let expected = first.map_or((-1, -1), |(offset, record)| (*offset, record.timestamp));
        assert_eq!((found.error, (found.offset, found.timestamp)), (Code::NONE, expected));
    }
    Ok(())
}

fn check_transactions(scene: &Scene, log: &Log, [committed, aborted, open]: [i64; 3]) -> Result<()> {
    let (mut kafka, plain) = (scene.connect()?, log.records()?);
    for (is_committed, visible, end) in
        [(true, &[committed][..], open), (false, &[committed, aborted, open][..], i64::MAX)]
    {
        let found = decode(&log.read(&mut kafka, Reader { is_committed, ..CONSUMER })?)?;
        let (transactional, others): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|(offset, _)| [committed, aborted, open].contains(offset));
        assert_eq!(transactional.iter().map(|(offset, _)| *offset).collect::<Vec<_>>(), visible);
        same(&others, &plain[..plain.partition_point(|(offset, _)| *offset < end)])?;
    }
    Ok(())
}

/// Consumers of the topic do not see the redriven copy, and the queue delivers it in place of the first message.
fn check_queue(scene: &Scene, log: &Log) -> Result<()> {
    let records = log.records()?;
    assert_eq!(
        records.last().map(|(offset, _)| *offset),
        Some(records.len().try_into()?),
        "no copy is in between"
    );
    let mut kafka = scene.connect()?;
    log.check_records(&mut kafka, CONSUMER)?;
    log.check_records(&mut kafka, Reader { is_committed: false, ..CONSUMER })?;
    assert_eq!(scene.members.ok("consume jobs --until-end -o %o")?.lines().count(), records.len());

    let mut bodies = Vec::new();
    while bodies.len() < records.len() {
        let received = scene.members.ok("queue receive jobs --max 1000 --wait 60s --ack -o value")?;
        ensure!(!received.is_empty(), "only {} of {} messages arrived", bodies.len(), records.len());
        bodies.extend(received.lines().map(|line| line.as_bytes().to_vec()));
    }
    let mut expected: Vec<Vec<u8>> =
        records.into_iter().map(|(_, record)| record.value.unwrap_or_default().to_vec()).collect();
    bodies.sort();
    expected.sort();
    same(&bodies, &expected)
}

/// The broker has taken the partition over, so only the stored entries tell it what each producer has written.
fn check_retries(scene: &Scene, log: &mut Log) -> Result<()> {
    let mut kafka = scene.connect()?;
    for n in log.batches.len() - 4..log.batches.len() {
        assert_eq!(log.from(n).retry_first(&mut kafka)?, log.from(n).start());
    }
    scene.write(std::slice::from_mut(log), 2)?;
    log.check(&mut kafka)
}

fn check_truncation(scene: &Scene, log: &Log) -> Result<()> {
    let (mut kafka, rest) = (scene.connect()?, log.from(INSIDE));
    scene.members.ok(&format!(
        "topic truncate {} --partition 0 --before {} --yes",
        log.topic,
        rest.start()
    ))?;
    rest.check(&mut kafka)?;
    for offset in [0, rest.start() - 1] {
        assert_eq!(log.fetch(&mut kafka, CONSUMER, offset)?.error, Code::OFFSET_OUT_OF_RANGE);
    }
    let first = scene.members.ok(&format!("consume {} --from earliest --max 1 -o %o", log.topic))?;
    assert_eq!(first.trim(), rest.start().to_string());
    Ok(())
}

fn check_compaction(scene: &Scene, log: &mut Log) -> Result<()> {
    // Records without a key are kept, and so is the newest ledger, which one more batch begins.
    let packed = log.records()?;
    let latest: BTreeMap<_, _> = packed.iter().map(|(offset, record)| (&record.key, *offset)).collect();
    let is_kept = |(offset, record): &&(i64, Record)| record.key.is_none() || latest[&record.key] == *offset;
    let mut expected: Vec<_> = packed.iter().filter(is_kept).cloned().collect();
    scene.write(std::slice::from_mut(log), 1)?;
    expected.extend(log.records()?.split_off(packed.len()));

    scene.members.ok(&format!("topic alter {} --config cleanup.policy=compact", log.topic))?;
    let compare = || same(&decode(&log.read(&mut scene.connect()?, CONSUMER)?)?, &expected);
    scene.members.until("the compaction", compare, |()| true)
}
