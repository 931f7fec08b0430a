//! The broker tells an outage from a bad record, sets aside a record that ends the process, and returns dead letters to their group.

use std::{fs, ops::RangeInclusive};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    history::{handled, stored, wait_until_handled},
    program::{Program, until},
    session::{Session, on_small_cluster},
};

fn dead_letters(session: &Session, topic: &str) -> Result<Vec<usize>> {
    Ok(stored(session, topic)?.iter().map(|letter| letter.number).collect())
}

fn count_in(consumer: &Program, kind: &str, partition: u32) -> usize {
    consumer.all(kind).iter().filter(|event| event.partition == partition).count()
}

#[test]
fn an_outage_makes_no_good_record_a_dead_letter_and_a_poison_record_still_becomes_one() -> Result<()> {
    const BACKLOG: usize = 120;
    const POISON: usize = BACKLOG + 7;
    const RECORDS: usize = BACKLOG + 30;
    /// One for the list, five for its first record, and one after the broker's verdict.
    const FAILURES: usize = 7;
    /// One for the list and five for the record. If the partitions recovered one after another, the broker takes that for steady
    /// traffic, and the record is retried for up to 15 seconds more. An outage would retry it for two minutes.
    const POISON_CALLS: RangeInclusive<usize> = 6..=30;
    on_small_cluster(|session| {
        let (topic, dead) = (session.topic("orders", "--partitions 3")?, session.topic("dead", "")?);
        session.produce_in_turn(&topic, 0..BACKLOG, 3)?;
        let outage = session.mount("outage", "")?;
        let arguments = json!({
            "concurrency": 3, "batch_size": 10, "dead_letter_topic": dead, "fail_file": outage, "fail_value": POISON.to_string(),
        });
        let mut consumer = session.consume(&topic, arguments)?;
        until("every partition to use up a record's attempts", || {
            consumer.poll()?;
            Ok((0..3).all(|partition| count_in(&consumer, "failed", partition) >= FAILURES))
        })?;
        let moved_on = consumer.all("failed").into_iter().find(|event| event.offset > 0);
        ensure!(moved_on.is_none(), "a record was given up before {moved_on:?}");
        fs::remove_file(outage)?;
        wait_until_handled(&mut consumer, BACKLOG)?;
        for partition in 0..3 {
            let lists = consumer.all("batch").into_iter().filter(|list| list.partition == partition);
            let lengths: Vec<usize> = lists.map(|list| list.count).collect();
            ensure!(lengths.get(1) > Some(&1), "after the outage, the lists had the lengths {lengths:?}");
        }

        session.produce_in_turn(&topic, BACKLOG..RECORDS, 3)?;
        consumer.wait_for(RECORDS - 1, "handled")?;
        consumer.terminate()?;
        let mut numbers = handled(&consumer)?;
        numbers.sort_unstable();
        ensure!(numbers.iter().copied().eq((0..RECORDS).filter(|n| *n != POISON)), "it handled {numbers:?}");
        let calls = consumer.all("failed").iter().filter(|event| event.value == POISON.to_string()).count();
        let letters = dead_letters(session, &dead)?;
        ensure!(
            letters == [POISON] && POISON_CALLS.contains(&calls),
            "the dead letters are {letters:?}, after {calls} calls"
        );
        Ok(())
    })
}

#[test]
fn a_record_that_ends_the_process_is_set_aside_at_the_sixth_start() -> Result<()> {
    const CRASHING: usize = 3;
    const RECORDS: usize = 12;
    on_small_cluster(|session| {
        let (topic, dead) = (session.topic("uploads", "--partitions 1")?, session.topic("dead", "")?);
        session.produce(&topic, 0..RECORDS)?;
        // The first list crashes as a whole, so its offset accuses a neighbour. A list of one isolated record must not wait.
        let mut arguments = json!({
            "batch_size": 8, "batch_wait_ms": 60_000, "dead_letter_topic": dead, "crash_value": CRASHING.to_string(),
        });
        let mut numbers = Vec::new();
        for _ in 0..5 {
            let mut crashing = session.consume(&topic, arguments.clone())?;
            crashing.exits_with(42)?;
            numbers.extend(handled(&crashing)?);
        }
        arguments["batch_wait_ms"] = json!(10);
        let mut sixth = session.consume(&topic, arguments)?;
        until("the last record", || Ok(handled(sixth.poll()?)?.contains(&(RECORDS - 1))))?;
        sixth.terminate()?;
        numbers.extend(handled(&sixth)?);
        // A crash may repeat the record before it.
        numbers.dedup();
        ensure!(numbers.iter().copied().eq((0..RECORDS).filter(|n| *n != CRASHING)), "handled: {numbers:?}");
        let (letters, left) =
            (dead_letters(session, &dead)?, stored(session, &format!("{topic} --group {topic}"))?);
        ensure!(letters == [CRASHING] && left.is_empty(), "dead letters: {letters:?}, left: {left:?}");
        Ok(())
    })
}

#[test]
fn a_redriven_record_reaches_only_its_group() -> Result<()> {
    on_small_cluster(|session| {
        let (topic, dead) = (session.topic("orders", "--partitions 1")?, session.queue("dead", "")?);
        session.produce(&topic, 0..3)?;
        let arguments =
            json!({"dead_letter_topic": dead, "fail_value": "1", "fail_times": 1, "reject": true});
        let mut own = session.consume(&topic, arguments)?;
        let mut other =
            session.start(&json!({"role": "consume", "topics": [topic], "group": session.name("other")}))?;
        own.wait_for(2, "handled")?;
        session.cli(&format!("queue redrive {dead} --group {topic}"))?;
        session.produce(&topic, 3..4)?;
        for (consumer, expected) in [(&mut own, [0, 2, 1, 3]), (&mut other, [0, 1, 2, 3])] {
            until("the last record", || Ok(handled(consumer.poll()?)?.contains(&3)))?;
            consumer.terminate()?;
            let numbers = handled(consumer)?;
            ensure!(numbers == expected, "a group handled {numbers:?} instead of {expected:?}");
        }
        Ok(())
    })
}
