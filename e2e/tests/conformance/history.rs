//! What a topic holds, and whether consumers and workers have handled it. Every record has its number as its value.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};

use crate::{
    program::{Event, Program, until},
    session::Session,
};

pub(crate) const TRACEPARENT: &str = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";

/// A record as the CLI reads it.
#[derive(Debug)]
pub(crate) struct Stored {
    pub(crate) partition: u32,
    pub(crate) offset: i64,
    pub(crate) key: String,
    pub(crate) headers: String,
    pub(crate) number: usize,
}

/// Reads the committed records of a topic. `arguments` has its name, and may have a group to resume.
pub(crate) fn stored(session: &Session, arguments: &str) -> Result<Vec<Stored>> {
    let text = session.cli(&format!("consume {arguments} --until-end -o %p|%o|%k|%h|%v"))?;
    let parse = |line: &str| {
        let [partition, offset, key, headers, value] = line.split('|').collect::<Vec<_>>()[..] else {
            bail!("malformed record {line:?}");
        };
        let (key, headers) = (key.to_owned(), headers.to_owned());
        let number = value.trim_end().parse().with_context(|| format!("the value of {line:?}"))?;
        Ok(Stored { partition: partition.parse()?, offset: offset.parse()?, key, headers, number })
    };
    text.lines().map(parse).collect()
}

/// The numbers of each key, in the order of `records`.
pub(crate) fn by_key(records: &[Stored]) -> BTreeMap<&str, Vec<usize>> {
    let mut keys: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for record in records {
        keys.entry(&record.key).or_default().push(record.number);
    }
    keys
}

/// The numbers in the `handled` events of a consumer or a worker, in order.
pub(crate) fn handled(program: &Program) -> Result<Vec<usize>> {
    program.all("handled").into_iter().map(number).collect()
}

pub(crate) fn number(event: &Event) -> Result<usize> {
    event.value.parse().with_context(|| format!("the value of {event:?}"))
}

/// The most handlers that ran at once in a consumer with the argument `report_starts`. It fails if two shared a partition.
pub(crate) fn most_running(consumer: &Program) -> Result<usize> {
    let (mut busy, mut most) = (BTreeSet::new(), 0);
    for event in consumer.events() {
        if event.event == "started" {
            ensure!(
                busy.insert(event.partition),
                "{event:?} came while the partition's previous handler ran"
            );
            most = most.max(event.running);
        } else if event.event == "handled" || event.event == "failed" {
            busy.remove(&event.partition);
        }
    }
    Ok(most)
}

/// Checks that a reader without a group got exactly these records, and each partition's in order.
pub(crate) fn check_read(reader: &Program, records: &[Stored]) -> Result<()> {
    let mut read = Vec::new();
    for event in reader.all("record") {
        read.push((event.partition, event.offset, number(event)?));
    }
    // This sort is stable, so it hides no wrong order within a partition.
    read.sort_by_key(|(partition, ..)| *partition);
    let mut expected: Vec<_> = records.iter().map(|r| (r.partition, r.offset, r.number)).collect();
    expected.sort_unstable();
    ensure!(read == expected, "it read {read:?} instead of {expected:?}");
    Ok(())
}

/// Waits until a consumer or a worker has handled each of the first `count` records at least once.
pub(crate) fn wait_until_handled(program: &mut Program, count: usize) -> Result<()> {
    until(&format!("{count} records to be handled"), || {
        let numbers: BTreeSet<usize> = handled(program.poll()?)?.into_iter().collect();
        Ok((0..count).all(|number| numbers.contains(&number)))
    })
}

/// Waits until a group's only member has handled the first `count` records, stops it, and checks that it repeated none.
pub(crate) fn finish_exactly_once(
    session: &Session,
    topic: &str,
    mut consumer: Program,
    count: usize,
) -> Result<()> {
    wait_until_handled(&mut consumer, count)?;
    consumer.terminate()?;
    check_exactly_once(session, topic, &[consumer], count)
}

/// Checks that a group's only member reported each record as it is stored, and never went past one that it had not handled.
pub(crate) fn check_at_least_once(consumer: &Program, records: &[Stored]) -> Result<()> {
    let places: BTreeMap<_, _> = records.iter().map(|r| ((r.partition, r.offset), r)).collect();
    let mut next: BTreeMap<u32, i64> = BTreeMap::new();
    for event in consumer.all("handled") {
        let record = places.get(&(event.partition, event.offset));
        let expected = record.map(|record| (record.number, Some(&record.key)));
        ensure!(expected == Some((number(event)?, event.key.as_ref())), "{event:?} is stored as {record:?}");
        let next = next.entry(event.partition).or_default();
        ensure!(event.offset <= *next, "{event:?} was handled before the offset {next}");
        *next = (*next).max(event.offset + 1);
    }
    Ok(())
}

/// Checks that each of the first `count` records was either handled once by the stopped `members`, or is left for the group.
pub(crate) fn check_exactly_once(
    session: &Session,
    topic: &str,
    members: &[Program],
    count: usize,
) -> Result<()> {
    let left = stored(session, &format!("{topic} --group {topic}"))?;
    let mut times = vec![0; count];
    for member in members {
        let mut last = BTreeMap::new();
        for event in member.all("handled") {
            let before = last.insert(event.partition, event.offset);
            ensure!(before < Some(event.offset), "{event:?} was handled after the offset {before:?}");
            times[number(event)?] += 1;
        }
    }
    let repeated = times.iter().filter(|times| **times > 1).count();
    ensure!(repeated == 0, "{repeated} of {count} records were handled more than once");
    let uncommitted = left.iter().filter(|record| times[record.number] > 0).count();
    ensure!(uncommitted == 0, "{uncommitted} records were handled and not committed");
    let skipped = times.iter().filter(|times| **times == 0).count() - left.len();
    ensure!(skipped == 0, "{skipped} records were committed and not handled");
    Ok(())
}
