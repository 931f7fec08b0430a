//! Each record gets its own true result, whatever happens to its neighbours.

use std::{
    fs::{self, File},
    io::{self, Read},
};

use anyhow::{Result, ensure};
use serde_json::json;
use tidemill_e2e::Cluster;

use crate::{
    history::{TRACEPARENT, number, stored},
    program::Event,
    publisher::Publisher,
    session::{Session, each, each_with, on_small_cluster, small},
};

const MIB: usize = 1 << 20;
/// The delivery timeout of publishers whose records are refused with an error that they retry.
const IMPATIENT_MS: u64 = 3_000;

fn check_error(result: &Event, code: &str, subcode: &str, retryable: bool) -> Result<()> {
    let found = (result.outcome.as_str(), result.code.as_str(), result.subcode.as_str(), result.retryable);
    ensure!(found == ("not_written", code, subcode, retryable), "expected {code} {subcode}: {result:?}");
    Ok(())
}

#[test]
fn large_records_a_named_partition_and_a_traceparent_reach_a_consumer_of_a_pattern() -> Result<()> {
    on_small_cluster(|session| {
        let large = session.topic("in-large", "--partitions 2 --config max.message.bytes=6291456")?;
        // Only a part of this name matches the pattern.
        session.produce(&session.topic(&session.name("in-other"), "")?, 0..1)?;
        let (pattern, group) = (session.name("in-.*"), session.name("group"));
        let mut consumer = session.start(&json!({"role": "consume", "pattern": pattern, "group": group}))?;

        // One record is above gRPC's default limit of 4 MiB, and all together are above the limit of a request.
        let sizes = [16, 5 * MIB, 16, 3 * MIB, 3 * MIB, 3 * MIB, 3 * MIB, 16];
        let mut publisher = Publisher::start(session, json!({"topic": large, "traceparent": TRACEPARENT}))?;
        publisher.send_sizes(&sizes)?;
        // Closing the client waits for the records.
        ensure!(publisher.finish(session)?.len() == sizes.len(), "not every record is stored");
        consumer.wait_for(sizes.len(), "handled")?;
        for event in consumer.all("handled") {
            let is_intact = event.topic == large && sizes.get(number(event)?) == Some(&event.size);
            ensure!(is_intact && event.traceparent.as_deref() == Some(TRACEPARENT), "{event:?}");
        }

        let named = session.topic("in-named", "--partitions 3")?;
        let mut publisher = Publisher::start(session, json!({"topic": named, "partition": 2}))?;
        publisher.send_sizes(&[[16; 10].as_slice(), &[2 * MIB], &[16; 10]].concat())?;
        for (number, result) in publisher.results()?.into_iter().enumerate() {
            if number == 10 {
                check_error(result, "MESSAGE_TOO_LARGE", "", false)?;
            } else {
                ensure!(result.outcome == "written" && result.partition == 2, "{result:?}");
            }
        }
        publisher.finish(session)?;
        consumer.wait_for(sizes.len() + 20, "handled")?;
        consumer.terminate()?;
        let later = consumer.all("handled").split_off(sizes.len());
        let is_named = |e: &&Event| e.topic == named && e.partition == 2 && e.traceparent.is_none();
        ensure!(later.len() == 20 && later.iter().all(is_named), "{later:?}");
        Ok(())
    })
}

#[test]
fn a_full_partition_fails_only_its_own_records() -> Result<()> {
    on_small_cluster(|session| {
        let topic =
            session.topic("orders", "--partitions 2 --retention-bytes 50000 --retention-overflow reject")?;
        let mut publisher = Publisher::start(session, json!({"topic": topic}))?;
        publisher.send_sizes(&[70_000])?;
        publisher.all_written()?;
        let full = stored(session, &topic)?[0].partition;
        publisher.send_until_refused("WRONG_STATE")?;

        let first = publisher.sent;
        publisher.send(64)?;
        let results = publisher.results()?.split_off(first);
        let (written, refused): (Vec<_>, Vec<_>) = results.into_iter().partition(|r| r.outcome == "written");
        ensure!(!written.is_empty() && written.iter().all(|r| r.partition != full), "{written:?}");
        ensure!(!refused.is_empty(), "the full partition took its records");
        refused.into_iter().try_for_each(|result| check_error(result, "WRONG_STATE", "TOPIC_FULL", false))?;
        // The 16 keys take turns, and each is either always written or always refused.
        let outcomes: Vec<_> = publisher.results()?[first..].iter().map(|r| r.outcome.clone()).collect();
        ensure!(outcomes.chunks(16).all(|round| *round == outcomes[..16]), "{outcomes:?}");
        publisher.finish(session).map(drop)
    })
}

#[test]
fn a_full_queue_refuses_messages_until_it_has_room() -> Result<()> {
    on_small_cluster(|session| {
        let queue = session.queue("jobs", "--max-length 3 --overflow reject-publish")?;
        let mut sender =
            Publisher::start(session, json!({"queue": queue, "delivery_timeout_ms": IMPATIENT_MS}))?;
        sender.send_until_written()?;
        check_error(&sender.send_until_refused("OVERLOADED")?, "OVERLOADED", "QUEUE_FULL", true)?;
        session.cli(&format!("queue alter {queue} --max-length 100000"))?;
        sender.send_until_written()?;
        sender.finish(session).map(drop)
    })
}

/// It needs the right to mount.
#[test]
fn a_full_disk_refuses_records_until_it_has_room() -> Result<()> {
    let mut options = small();
    let small_segments =
        ["segment-bytes=4MiB", "max-entry-bytes=1MiB", "group-bytes=256KiB", "add-queue-bytes=4MiB"];
    options.set.extend(small_segments.map(|setting| format!("bookie.{setting}")));
    let cluster = Cluster::with_disks(options, &[("bookie-0", 128)])?;
    let sessions = Session::all(&cluster.server())?;
    let mut publishers = each(&sessions, |session| {
        let arguments = json!({"topic": session.topic("orders", "")?, "delivery_timeout_ms": IMPATIENT_MS});
        let mut publisher = Publisher::start(session, arguments)?;
        publisher.send_until_written()?;
        Ok(publisher)
    })?;

    let ballast = cluster.data().join("bookie-0/ballast");
    let filled = io::copy(&mut io::repeat(1).take(128 << 20), &mut File::create(&ballast)?);
    ensure!(filled.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull), "{filled:?}");
    each_with(&sessions, &mut publishers, |_, publisher| {
        check_error(&publisher.send_until_refused("DISK_FULL")?, "DISK_FULL", "", true)
    })?;

    fs::remove_file(ballast)?;
    each_with(&sessions, publishers, |session, mut publisher| {
        publisher.send_until_written()?;
        publisher.finish(session).map(drop)
    })
    .map(drop)
}
