//! The journal of SNS's FIFO topics, the positions of their messages in queues, and subscriptions without a queue.
//!
//! The first set is in the journal's snapshot, and the second in the records after it. Deduplication IDs expire after five
//! minutes, so the check only shows that they are read: a journal with an unreadable record delivers nothing.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tidemill_e2e::security::SecureCluster;

use super::{FIXTURE, IN_SNAPSHOT};
use crate::upgrade::{data, https::Request, set::Set, wait_until};

const TOPIC: &str = "arn:aws:sns:us-east-1:000000000000";
const QUEUE: &str = "arn:aws:sqs:us-east-1:000000000000";
/// The queues that need every bookie.
const HELD: [&str; 2] = ["@waiting", "@diverted"];

/// Starts an action of SNS. `@` stands for the prefix of the set.
fn send(set: &Set<'_>, action: &str) -> Result<Request> {
    let action = action.replace('@', &format!("{}-", set.prefix));
    let body = format!("Version=2010-03-31&ContentType=JSON&Action={action}");
    Request::send(set.secure, set.secure.sqs, "POST /", &body)
}

fn publish(set: &Set<'_>, topic: &str, id: &str, message: &str) -> Result<Request> {
    let fields = format!("MessageGroupId=g&MessageDeduplicationId={id}&Message={message}");
    send(set, &format!("Publish&TopicArn={TOPIC}:{topic}.fifo&{fields}"))
}

/// A message in the topic of a queue.
#[derive(Debug)]
struct Delivered {
    text: String,
    /// The two parts of its position.
    lane: String,
    sequence: u64,
}

fn delivered(set: &Set<'_>, queue: &str) -> Result<Vec<Delivered>> {
    let parse = |record: &Value| {
        let envelope: Value = serde_json::from_str(record["value"].as_str()?).ok()?;
        let position = record["headers"].as_array()?.iter().find(|h| h["key"] == "tidemill-position")?;
        let (lane, sequence) = position["value"].as_str()?.split_once(' ')?;
        let (text, sequence) = (envelope["Message"].as_str()?.to_owned(), sequence.parse::<u64>().ok()?);
        let has_number = envelope["SequenceNumber"] == format!("1{sequence:019}");
        has_number.then(|| Delivered { text, lane: lane.to_owned(), sequence })
    };
    let records = data::json_lines(&set.run(&format!("consume {queue} --until-end -o json"))?)?;
    records.iter().map(|record| parse(record).with_context(|| record.to_string())).collect()
}

/// A delivered message does not come again, a waiting one arrives, and a new one continues their order.
pub(super) fn check(set: &Set<'_>) -> Result<()> {
    set.run("queue create @returning")?;
    for name in ["@delivered", "@waiting"] {
        publish(set, name, "new", "new")?.json()?;
        let messages = delivered(set, name)?;
        let continues = matches!(&messages[..], [old, new]
            if old.text == "old" && new.text == "new" && old.lane == new.lane && old.sequence < new.sequence);
        assert!(continues, "{name} of {}: {messages:?}", set.prefix);
    }
    let messages = delivered(set, "@returning")?;
    assert!(matches!(&messages[..], [only] if only.text == "new"), "{messages:?}");

    // The queue takes messages again, so only the journal tells that the old one belongs to its dead-letter queue.
    let messages = delivered(set, "@refusing")?;
    assert!(matches!(&messages[..], [only] if only.text == "new"), "{messages:?}");
    let diverted: Value = serde_json::from_str(&set.run("consume @diverted --until-end")?)?;
    assert_eq!(diverted["Message"], "old");
    Ok(())
}

pub(super) fn create(set: &Set<'_>) -> Result<()> {
    set.create("@delivered", " --fifo")?;
    set.create("@refusing", "")?;
    for queue in HELD {
        set.run(&format!("topic create {queue} --retention unlimited --config ackQuorum=3"))?;
        set.run(&format!("queue create {queue} --topic {queue}"))?;
    }
    set.run("queue create @returning")?;
    for topic in ["@delivered", "@waiting", "@filler"] {
        let fifo = "Attributes.entry.1.key=FifoTopic&Attributes.entry.1.value=true";
        send(set, &format!("CreateTopic&Name={topic}.fifo&{fifo}"))?.json()?;
    }
    let policy = format!(r#"{{"deadLetterTargetArn":"{QUEUE}:@diverted"}}"#);
    let redrive = format!("&Attributes.entry.1.key=RedrivePolicy&Attributes.entry.1.value={policy}");
    for (topic, queue, attributes) in [
        ("@delivered", "@delivered", ""),
        ("@delivered", "@returning", ""),
        ("@waiting", "@waiting", ""),
        ("@waiting", "@refusing", redrive.as_str()),
    ] {
        let ends = format!("TopicArn={TOPIC}:{topic}.fifo&Protocol=sqs&Endpoint={QUEUE}:{queue}");
        send(set, &format!("Subscribe&{ends}{attributes}"))?.json()?;
    }
    set.run("topic alter @refusing --config read.only=true")?;
    set.run("queue delete @returning --yes").map(drop)
}

/// The first offset of the journal, and the one after its last.
fn journal_range(set: &Set<'_>) -> Result<(u64, u64)> {
    let topic = set.json("topic describe __fifo_topics")?;
    let [start, end] = ["logStart", "logEnd"].map(|key| topic["partitions"][0][key].as_u64());
    start.zip(end).with_context(|| format!("no offsets in {topic}"))
}

/// A snapshot starts after 4 MiB of records. These compress well.
fn force_snapshot(set: &Set<'_>) -> Result<()> {
    let (message, mut count) = ("x".repeat(200_000), 0_u32);
    wait_until("a snapshot of the journal", || {
        count += 1;
        publish(set, "@filler", &count.to_string(), &message)?.json()?;
        Ok(journal_range(set)?.0 > 0)
    })
}

/// Stops a bookie, so that a message of each set waits in the journal until the cluster is killed.
pub(super) fn record(secure: &SecureCluster) -> Result<()> {
    let bookie = secure.cluster.pid("bookie-2")?;
    secure.cluster.terminate("bookie-2")?;
    secure.cluster.ended(bookie)?;
    for set in FIXTURE.sets(secure) {
        publish(&set, "@delivered", "old", "old")?.json()?;
        let (start, end) = journal_range(&set)?;
        let _unanswered = publish(&set, "@waiting", "old", "old")?;
        wait_until("the message and its diversion in the journal", || Ok(journal_range(&set)?.1 >= end + 2))?;
        set.run("topic alter @refusing --config read.only=false")?;
        ensure!(journal_range(&set)?.0 == start, "a snapshot has replaced the records");
        if set.prefix == IN_SNAPSHOT {
            force_snapshot(&set)?;
        }
        for queue in HELD {
            let partition = set.json(&format!("admin partition describe {queue} 0"))?;
            let has_none = partition["chain"].as_array().is_some_and(Vec::is_empty);
            ensure!(has_none, "the queue may have the message; record again: {partition}");
        }
    }
    Ok(())
}
