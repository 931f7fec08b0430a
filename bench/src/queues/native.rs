//! Load on a Tidemill queue through the Rust client.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use tidemill_client::{Client, ClientConfig, Queues, Settlement, v1};
use tokio::{runtime::Handle, sync::mpsc, task::JoinSet};

use super::{IN_FLIGHT, MESSAGE_BYTES, Timing};
use crate::{
    job::PATIENCE,
    outcome::{Latency, Printed, as_f64},
};

pub(super) const QUEUE: &str = "jobs";
const WORKERS: u32 = 8;
const WAIT: Duration = Duration::from_secs(1);

pub(super) async fn connect(address: &str) -> anyhow::Result<Queues> {
    Ok(Client::connect(ClientConfig::new([address])).await?.queues())
}

pub(super) async fn create(queues: &Queues, name: &str, fifo: bool) -> anyhow::Result<()> {
    queues.create(v1::CreateQueueRequest { name: name.to_owned(), fifo, ..Default::default() }).await?;
    Ok(())
}

pub(super) async fn send(queues: &Queues, messages: Vec<v1::OutgoingMessage>) -> anyhow::Result<()> {
    Ok(queues.send(QUEUE, messages).await?.into_iter().try_for_each(|result| result.map(drop))?)
}

async fn acknowledge(queues: &Queues, messages: Vec<v1::QueueMessage>) -> anyhow::Result<()> {
    if messages.is_empty() {
        return Ok(());
    }
    let receipts = messages.into_iter().map(|message| message.receipt).collect();
    let refused = queues.settle_all(QUEUE, receipts, Settlement::Acknowledge).await?;
    refused.into_iter().next().map_or(Ok(()), |(_, error)| Err(error.into()))
}

pub(super) fn message(body: impl Into<Bytes>) -> v1::OutgoingMessage {
    v1::OutgoingMessage { body: body.into(), ..Default::default() }
}

/// Each worker sends its share of the messages in flight as one batch, and then receives and acknowledges as many.
pub(super) async fn throughput(address: &str, timing: Timing) -> anyhow::Result<Printed> {
    let queues = connect(address).await?;
    create(&queues, QUEUE, false).await?;
    let start = Instant::now() + timing.warmup;
    let measured = start..start + timing.measured;
    let mut workers = JoinSet::new();
    for _ in 0..WORKERS {
        let (queues, measured) = (queues.clone(), measured.clone());
        workers.spawn(async move {
            let (mut missing, mut done) = (0, 0);
            while Instant::now() < measured.end {
                if missing == 0 {
                    missing = IN_FLIGHT / WORKERS;
                    send(&queues, vec![message(vec![b'x'; MESSAGE_BYTES]); missing as usize]).await?;
                }
                let messages = queues.receive(QUEUE, missing, WAIT).await?.messages;
                let count = u32::try_from(messages.len())?;
                acknowledge(&queues, messages).await?;
                missing -= count;
                done += if measured.contains(&Instant::now()) { u64::from(count) } else { 0 };
            }
            anyhow::Ok(done)
        });
    }
    let records = workers.join_all().await.into_iter().sum::<anyhow::Result<u64>>()?;
    Ok(Printed { records, seconds: timing.measured.as_secs_f64(), ..Printed::default() })
}

/// Sends single messages at `rate`. A latency lasts from when a message was due until a worker has it.
pub(super) async fn latency(address: &str, rate: u64, timing: Timing) -> anyhow::Result<Printed> {
    let queues = connect(address).await?;
    create(&queues, QUEUE, false).await?;
    let begin = Instant::now();
    let due = move |index: u64| begin + Duration::from_nanos(index * 1_000_000_000 / rate);
    let total = (timing.warmup + timing.measured).as_secs() * rate;
    let (events, mut received) = mpsc::unbounded_channel::<anyhow::Result<(u64, Duration)>>();
    let mut workers = JoinSet::new();
    for _ in 0..WORKERS {
        let (queues, events) = (queues.clone(), events.clone());
        workers.spawn(async move {
            let work = async {
                while !events.is_closed() {
                    let messages = queues.receive(QUEUE, 100, WAIT).await?.messages;
                    for message in &messages {
                        let index =
                            u64::from_be_bytes(*message.body.first_chunk().context("a short message")?);
                        events.send(Ok((index, due(index).elapsed()))).ok();
                    }
                    acknowledge(&queues, messages).await?;
                }
                Ok(())
            };
            work.await.unwrap_or_else(|error| drop(events.send(Err(error))));
        });
    }
    // A thread paces the sends, because tokio's timers would add up to a millisecond to each.
    let runtime = Handle::current();
    std::thread::spawn(move || {
        for index in (0..total).take_while(|_| !events.is_closed()) {
            std::thread::sleep(due(index).saturating_duration_since(Instant::now()));
            let mut body = index.to_be_bytes().to_vec();
            body.resize(MESSAGE_BYTES, b'x');
            let (queues, events) = (queues.clone(), events.clone());
            runtime.spawn(async move {
                send(&queues, vec![message(body)])
                    .await
                    .unwrap_or_else(|error| drop(events.send(Err(error))));
            });
        }
    });
    let mut micros = Vec::new();
    for _ in 0..total {
        let event = tokio::time::timeout(PATIENCE, received.recv()).await.ok().flatten();
        let (index, latency) = event.context("a message was not delivered")??;
        if due(index) >= begin + timing.warmup {
            micros.push(u64::try_from(latency.as_micros())?);
        }
    }
    ensure!(!micros.is_empty(), "no message was measured");
    micros.sort_unstable();
    let at = |permille: usize| as_f64(micros[(micros.len() - 1) * permille / 1_000]);
    let latency = Latency { p50: at(500), p90: at(900), p99: at(990), p999: at(999), max: at(1_000) };
    Ok(Printed { latency_us: Some(latency), ..Printed::default() })
}
