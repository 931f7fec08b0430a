//! Writes through every protocol to a queue with a setting, and follows each message.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};

use super::{
    Check,
    decisions::{Effect, Probe, QUEUE, TOPIC, Worker},
    protocols::{EXCHANGE, Protocol},
    server::{Server, settings},
};

/// A count that is not reached by then never will be.
const PATIENCE: Duration = Duration::from_secs(60);

/// Creates the topic, the queue and the exchanges that the decisions name.
pub(super) fn prepare(server: &Server) -> Result<()> {
    server.call("Admin/CreateTopic", &json!({ "name": "source", "partitions": 1 }))?;
    server.call("Queues/CreateQueue", &json!({ "name": "letters" }))?;
    for (name, kind) in [(EXCHANGE, "direct"), ("dead", "fanout")] {
        server
            .manage(&format!("PUT /api/exchanges/%2F/{name}"), &json!({ "type": kind, "durable": true }))?;
    }
    server.manage("POST /api/bindings/%2F/e/dead/q/letters", &json!({})).map(drop)
}

pub(super) fn checks(server: &Server) -> Vec<Check<'_>> {
    let mut checks: Vec<Check<'_>> = Vec::new();
    for decision in TOPIC.iter().chain(QUEUE) {
        let Effect::Probed(probes) = decision.effect else { continue };
        for (index, probe) in probes.iter().enumerate() {
            let name = format!("{}-{index}", decision.key.replace('.', "-"));
            checks.push(Box::new(move || run(server, &name, probe).context(name)));
        }
    }
    checks
}

fn run(server: &Server, name: &str, probe: &Probe) -> Result<()> {
    let mut own = settings("queue.", probe.settings);
    if probe.is_shared {
        server.call("Admin/CreateTopic", &json!({ "name": name, "partitions": 1 }))?;
        own.insert("queue.topics".to_owned(), name.to_owned());
    }
    let queue = json!({ "name": name, "settings": own, "topicConfig": settings("", probe.topic) });
    server.call("Queues/CreateQueue", &queue)?;
    server
        .manage(&format!("POST /api/bindings/%2F/e/{EXCHANGE}/q/{name}"), &json!({ "routing_key": name }))?;
    let topic = format!("to-{name}");
    server.sns(&topic, &format!("CreateTopic&Name={topic}"))?;
    let raw = "Attributes.entry.1.key=RawMessageDelivery&Attributes.entry.1.value=true";
    let endpoint = format!("arn:aws:sqs:us-east-1:000000000000:{name}");
    server.sns(&topic, &format!("Subscribe&Protocol=sqs&Endpoint={endpoint}&{raw}"))?;

    let mut removed = 0;
    for protocol in Protocol::ALL {
        follow(server, name, probe, protocol, &mut removed).with_context(|| format!("{protocol:?}"))?;
    }
    if probe.is_shared {
        let stored = server.cli(&format!("consume {name} --until-end"), "")?.lines().count();
        // A send is meant for the queue alone, so its duplicate is not stored.
        let sends = [Protocol::Send, Protocol::ShortSend, Protocol::Sqs].len();
        let expected = probe.delivered.len() * sends + probe.sent.len() * (Protocol::ALL.len() - sends);
        ensure!(stored == expected, "the topic has {stored} records instead of {expected}");
    }
    Ok(())
}

/// `removed` is the value of the probe's counter.
fn follow(server: &Server, name: &str, probe: &Probe, protocol: Protocol, removed: &mut usize) -> Result<()> {
    let body = |letter: char| format!("{letter}{:02}", protocol as u8);
    let (mut accepted, may_refuse) = (0, probe.refused_by.contains(&protocol));
    for body in probe.sent.chars().map(body) {
        match protocol.write(server, name, &body, probe.has_key.then_some(&body), may_refuse) {
            Ok(()) => accepted += 1,
            Err(_) if may_refuse => {}
            Err(error) => return Err(error),
        }
    }
    let letters = match probe.ignored_by.contains(&protocol) {
        _ if accepted == 0 => "",
        true => probe.sent,
        false => probe.delivered,
    };
    let expected: Vec<String> = letters.chars().map(body).collect();
    // SNS prescribes that a publish succeeds although a subscribed queue refuses it.
    let is_accounted_for = probe.counter.is_some() || !expected.is_empty() || protocol == Protocol::Sns;
    ensure!(accepted == 0 || is_accounted_for, "a message was confirmed instead of refused");

    *removed += accepted - expected.len();
    wait_for_count(server, name, probe, *removed)?;
    let received = server.call("Queues/Receive", &json!({ "queue": name, "maxMessages": 10 }))?;
    let messages = received["messages"].as_array().context("no messages")?;
    let text = |message: &Value| {
        anyhow::Ok(String::from_utf8(BASE64_STANDARD.decode(message["body"].as_str().context("no body")?)?)?)
    };
    let delivered = messages.iter().map(text).collect::<Result<Vec<_>>>()?;
    ensure!(delivered == expected, "delivered {delivered:?} instead of {expected:?}");
    if messages.is_empty() {
        return Ok(());
    }
    let (method, given_up) = match probe.worker {
        Worker::Acknowledges => ("Queues/Acknowledge", 0),
        Worker::Releases => ("Queues/Release", messages.len()),
        Worker::Rejects => ("Queues/Reject", messages.len()),
    };
    let receipts: Vec<&Value> = messages.iter().map(|message| &message["receipt"]).collect();
    server.call(method, &json!({ "queue": name, "receipts": receipts }))?;
    *removed += given_up;
    wait_for_count(server, name, probe, *removed)
}

/// Also makes the queue read its topic.
fn wait_for_count(server: &Server, name: &str, probe: &Probe, expected: usize) -> Result<()> {
    let (end, expected) = (Instant::now() + PATIENCE, expected.to_string());
    loop {
        let counts = &server.queue(name)?["counts"];
        let Some(counter) = probe.counter.filter(|counter| counts[counter] != expected) else {
            return Ok(());
        };
        ensure!(Instant::now() < end, "{counter} is not {expected}: {counts}");
        thread::park_timeout(Duration::from_millis(50));
    }
}
