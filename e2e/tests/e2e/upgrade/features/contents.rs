//! Reads what `features.jsonl.gz` records, as pairs of a label and a value.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
};

use anyhow::{Context, Result};
use bytes::{Buf, BufMut};
use serde_json::{Map, Value, json};
use tidemill_e2e::Cluster;

use super::cli;
use crate::upgrade::{LIMIT, data};

// Only these fields are compared, so that a later version may add others.
const RECORD: &str = "partition offset key value headers timestamp";
const QUEUE: &str = "fifo topics leaseMs maxDeliveries deadLetterTopic available inFlight delayed moving \
                     acknowledged deadLettered dropped";
const MESSAGE: &str = "id body key headers deliveries priority sentMs deadLetter.queue deadLetter.deliveries \
                       deadLetter.reason deadLetter.error";
const USER: &str = "name identities credentialId grants quotas.bytesInPerSecond quotas.bytesOutPerSecond \
                    quotas.requestsPerSecond quotas.connections";

const KAFKA_GROUPS: [&str; 2] = ["kafka-classic", "kafka-modern"];

/// Reads everything. This empties the queues, and acknowledges the leased messages with `receipts`, lines of a queue and a receipt.
pub(super) fn read(cluster: &Cluster, kafka: SocketAddr, receipts: &str) -> Result<Vec<Value>> {
    let mut lines = records(cluster, "offloaded", "tiered")?;
    for isolation in ["read_committed", "read_uncommitted"] {
        lines.extend(records(cluster, isolation, &format!("transfers --isolation {isolation}"))?);
    }
    lines.extend(records(cluster, "copied", "copied")?);
    for group in ["archiver", "copier"].into_iter().chain(KAFKA_GROUPS) {
        lines.push(json!([format!("offsets of {group}"), data::offsets(cluster, group)?]));
    }
    for group in KAFKA_GROUPS {
        lines.extend(kafka_offsets(kafka, group)?);
    }
    for queue in ["jobs", "payments.fifo", "dead"] {
        lines.push(counts(cluster, queue)?);
        lines.extend(drain(cluster, queue)?);
    }
    for line in receipts.lines() {
        // In a FIFO queue, this releases the rest of the message's group.
        let (queue, receipt) = line.split_once(' ').context("a queue and a receipt")?;
        cli(cluster, &format!("queue ack {queue} {receipt}"), "")?;
        lines.extend(drain(cluster, queue)?);
        lines.push(counts(cluster, queue)?);
    }
    for user in cli(cluster, "user list -o name", "")?.lines() {
        lines.push(describe(cluster, "user", &format!("user describe {user}"), USER)?);
    }
    Ok(lines)
}

/// The records that `consume` prints with `args`, by partition and offset.
pub(super) fn records(cluster: &Cluster, label: &str, args: &str) -> Result<Vec<Value>> {
    let mut records = data::json_lines(&cli(cluster, &format!("consume {args} --until-end -o json"), "")?)?;
    records.sort_by_key(|r| (r["partition"].as_u64(), r["offset"].as_u64()));
    Ok(records.iter().map(|record| select(label, record, RECORD)).collect())
}

fn select(label: &str, value: &Value, fields: &str) -> Value {
    let field = |path: &str| path.split('.').fold(value, |value, name| &value[name]).clone();
    let fields: Map<_, _> = fields.split(' ').map(|path| (path.to_owned(), field(path))).collect();
    json!([label, fields])
}

fn describe(cluster: &Cluster, label: &str, command: &str, fields: &str) -> Result<Value> {
    Ok(select(label, &serde_json::from_str(&cli(cluster, &format!("{command} -o json"), "")?)?, fields))
}

fn counts(cluster: &Cluster, queue: &str) -> Result<Value> {
    describe(cluster, &format!("queue {queue}"), &format!("queue describe {queue}"), QUEUE)
}

fn drain(cluster: &Cluster, queue: &str) -> Result<Vec<Value>> {
    let (label, receive) = (format!("message of {queue}"), format!("queue receive {queue} --ack -o json"));
    let mut messages = Vec::new();
    while let Some(message) = data::json_lines(&cli(cluster, &receive, "")?)?.pop() {
        messages.push(select(&label, &message, MESSAGE));
    }
    Ok(messages)
}

/// The group's offsets in the four partitions of `orders`, from version 1 of Kafka's OffsetFetch.
fn kafka_offsets(kafka: SocketAddr, group: &str) -> Result<Vec<Value>> {
    const TOPIC: &str = "orders";
    let string =
        |text: &str| anyhow::Ok([&u16::try_from(text.len())?.to_be_bytes(), text.as_bytes()].concat());
    let mut request = Vec::new();
    request.put_i16(9); // API key
    request.put_i16(1); // version
    request.put_i32(1); // correlation id
    request.extend(string("contents")?); // client id
    request.extend(string(group)?);
    request.put_i32(1);
    request.extend(string(TOPIC)?);
    request.put_i32(4);
    (0..4).for_each(|partition| request.put_i32(partition));

    let mut stream = TcpStream::connect(kafka)?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.write_all(&[&u32::try_from(request.len())?.to_be_bytes(), request.as_slice()].concat())?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length).try_into()?];
    stream.read_exact(&mut frame)?;

    // The correlation id, the number of topics, the topic and the number of partitions come first.
    let mut response = frame.get(4 + 4 + 2 + TOPIC.len() + 4..).context("a short response")?;
    let mut lines = Vec::new();
    for _ in 0..4 {
        let (partition, offset) = (response.try_get_i32()?, response.try_get_i64()?);
        let mut metadata = vec![0; response.try_get_i16()?.max(0).try_into()?];
        response.try_copy_to_slice(&mut metadata)?;
        let value = json!([partition, offset, String::from_utf8(metadata)?, response.try_get_i16()?]);
        lines.push(json!([format!("Kafka offset of {group}"), value]));
    }
    Ok(lines)
}
