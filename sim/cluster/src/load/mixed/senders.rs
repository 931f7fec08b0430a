//! Senders to the queues, and a transactional producer that writes to their topics.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::Result;
use rand::{RngExt, rngs::StdRng};
use tidemill_client::{SendRecord, TopicHandle, TransactionError, TransactionalProducer, v1};

use super::{
    Run,
    history::{Change, History, Outcome, Violation},
    queue::{ORDERS, PRICES, Queue, REGIONS},
};
use crate::load::transactions::{config, retried};

/// Few, so that order and compaction matter.
const KEYS: u32 = 4;

/// Sends until the faults are over. The client retries, but the sender does not.
pub(super) async fn send(run: Arc<Run>, queue: Queue, mut rng: StdRng) {
    let mut reused = BTreeSet::new();
    while run.pause(&mut rng, 300..1_300).await {
        let region = region(&run.history.lock());
        if queue == Queue::Routed && rng.random_bool(0.05) {
            send_undeliverable(&run, region).await;
            continue;
        }
        let purged =
            if queue == Queue::Payments { purged_message(&run.history.lock(), &reused) } else { None };
        let (keys, dedup_id): (Vec<String>, _) = match purged {
            Some((index, key)) => (vec![key], Some(index)),
            None => {
                let first = rng.random_range(0..KEYS);
                let numbers = first..first + rng.random_range(1..KEYS);
                (numbers.map(|n| format!("{region}.{}", n % KEYS)).collect(), None)
            }
        };
        let (mut indexes, mut messages) = (Vec::new(), Vec::new());
        for key in keys {
            let (index, body) = run.history.lock().begin_send(queue.topic(), &key);
            let mut message =
                v1::OutgoingMessage { body: body.into(), key: Some(key.into()), ..Default::default() };
            if queue == Queue::Payments {
                message.dedup_id = dedup_id.unwrap_or(index).to_string();
            }
            if let Some(original) = dedup_id {
                reused.extend([original, index]);
                run.trace
                    .line(format_args!("mixed: message {index} reuses the ID of purged message {original}"));
            }
            indexes.push(index);
            messages.push(message);
        }
        let (span, results) = run.timed(run.queues.send(queue.name(), messages)).await;
        let mut history = run.history.lock();
        for (index, result) in indexes.into_iter().zip(results.unwrap_or_default()) {
            let Ok(sent) = result else { continue };
            let message = &mut history.messages[index];
            message.sent = span;
            message.outcome = Outcome::Stored;
            message.position = Some((sent.partition, sent.offset));
        }
    }
}

/// The region that the filter probably matches.
fn region(history: &History) -> &'static str {
    let last = history.operations.iter().rev().find_map(|op| match op.change {
        Change::Filter(region) if op.succeeded => Some(region),
        _ => None,
    });
    last.unwrap_or(REGIONS[0])
}

/// The index and key of a message whose deduplication ID the last purge has freed. Each purge frees one.
fn purged_message(history: &History, reused: &BTreeSet<usize>) -> Option<(usize, String)> {
    let purge = history.requests(Queue::Payments, Change::Purge).last()?;
    if !purge.is_certain() || purge.span.horizon() >= crate::now() {
        return None;
    }
    let stored = history.stored(Queue::Payments.topic());
    let (index, message) = stored.into_iter().rfind(|(_, m)| m.sent.horizon() < purge.span.began)?;
    (!reused.contains(&index)).then(|| (index, message.key.clone()))
}

async fn send_undeliverable(run: &Run, region: &str) {
    let key = format!("{region}.0");
    let (index, body) = run.history.lock().begin_send(Queue::Routed.topic(), &key);
    let message = v1::OutgoingMessage {
        body: body.into(),
        key: Some(key.into()),
        delay_ms: Some(2_000),
        ttl_ms: 1_000,
        ..Default::default()
    };
    let results = run.attempt(run.queues.send(Queue::Routed.name(), vec![message])).await;
    if results.is_some_and(|results| results.iter().any(Result::is_ok)) {
        let detail = format!("routed accepted message {index} with a delay of 2 s and a time to live of 1 s");
        run.report(Violation::Undeliverable, detail);
    }
}

/// Commits and aborts transactions until the faults are over, and leaves none open.
pub(super) async fn transact(run: &Run, mut rng: StdRng) -> Result<()> {
    let (mut producer, mut topics) = take_over(run).await?;
    // One commit in the healed cluster, so that every run has a stored message.
    let mut has_ended = false;
    while !has_ended {
        let is_last = !run.pause(&mut rng, 300..1_500).await;
        let (began, mut indexes, mut commits) = (crate::now(), Vec::new(), is_last || rng.random_bool(0.7));
        for (name, topic) in &topics {
            for _ in 0..rng.random_range(1..=2_u32) {
                let key = format!("{}.{}", REGIONS[0], rng.random_range(0..KEYS));
                let (index, body) = run.history.lock().begin_send(name, &key);
                let record = SendRecord::new(Some(key.as_bytes()), Some(body.as_bytes()));
                commits &= producer.send(topic, record).await.is_ok();
                indexes.push(index);
            }
        }
        // Some stay open for longer than a purge waits.
        let open_ms = if rng.random_bool(0.15) { 5_500..7_000 } else { 20..1_500 };
        run.pause(&mut rng, open_ms).await;
        let result = if commits { producer.commit().await } else { producer.abort().await };
        let outcome = match &result {
            _ if !commits => Outcome::Aborted,
            Ok(()) => Outcome::Stored,
            Err(TransactionError::Aborted(_)) => Outcome::Aborted,
            Err(_) => Outcome::Unknown,
        };
        run.trace.line(format_args!("mixed: the transaction of {indexes:?} is {outcome:?}"));
        record_outcome(run, &indexes, began, outcome);
        has_ended = is_last && outcome == Outcome::Stored;
        if result.is_err() {
            (producer, topics) = take_over(run).await?;
        }
    }
    Ok(())
}

fn record_outcome(run: &Run, indexes: &[usize], began: Duration, outcome: Outcome) {
    let (span, mut history) = (run.disturbances.span(began, crate::now()), run.history.lock());
    for index in indexes {
        let message = &mut history.messages[*index];
        (message.sent, message.outcome) = (span, outcome);
    }
}

/// Ends the transaction of the previous producer.
async fn take_over(run: &Run) -> Result<(TransactionalProducer, [(&'static str, TopicHandle); 2])> {
    let producer = retried(|| run.client.transactional_producer(config("mixed"))).await?;
    let orders = retried(|| producer.topic(ORDERS)).await?;
    let prices = retried(|| producer.topic(PRICES)).await?;
    Ok((producer, [(ORDERS, orders), (PRICES, prices)]))
}
