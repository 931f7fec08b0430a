//! Load on a Tidemill queue through the Rust client.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use tidemill_client::{Client, ClientConfig, Queues, Settlement, v1};
use tokio::{runtime::Handle, sync::mpsc, task::JoinSet};

use crate::{
    machine::job::PATIENCE,
    outcome::{Latency, Printed},
};

pub(super) const MESSAGE_BYTES: usize = 1 << 10;
/// Messages that are sent and not yet received, in the throughput case.
pub(super) const IN_FLIGHT: u32 = 4_000;
const QUEUE: &str = "jobs";
const WORKERS: u32 = 8;
const WAIT: Duration = Duration::from_secs(1);
/// Tasks that create queues at the same time.
const CREATORS: u32 = 20;

/// How long a load runs before it is measured, and how long it is measured.
#[derive(Clone, Copy)]
pub(super) struct Timing {
    pub(super) warmup: Duration,
    pub(super) measured: Duration,
}

async fn connect(address: &str) -> anyhow::Result<Queues> {
    let config = ClientConfig { timeout: PATIENCE, ..ClientConfig::new([address]) };
    Ok(Client::connect(config).await?.queues())
}

async fn create(queues: &Queues, name: &str) -> anyhow::Result<()> {
    queues.create(v1::CreateQueueRequest { name: name.to_owned(), ..Default::default() }).await?;
    Ok(())
}

async fn send(queues: &Queues, name: &str, messages: Vec<v1::OutgoingMessage>) -> anyhow::Result<()> {
    Ok(queues.send(name, messages).await?.into_iter().try_for_each(|result| result.map(drop))?)
}

async fn acknowledge(queues: &Queues, name: &str, messages: Vec<v1::QueueMessage>) -> anyhow::Result<()> {
    if messages.is_empty() {
        return Ok(());
    }
    let receipts = messages.into_iter().map(|message| message.receipt).collect();
    let refused = queues.settle_all(name, receipts, Settlement::Acknowledge).await?;
    refused.into_iter().next().map_or(Ok(()), |(_, error)| Err(error.into()))
}

fn message(body: impl Into<Bytes>) -> v1::OutgoingMessage {
    v1::OutgoingMessage { body: body.into(), ..Default::default() }
}

/// Creates queues, and passes one message through each.
pub(super) async fn create_and_use(address: &str, count: u32) -> anyhow::Result<()> {
    let queues = connect(address).await?;
    let mut creators = JoinSet::new();
    for creator in 0..CREATORS {
        let queues = queues.clone();
        creators.spawn(async move {
            for index in (creator..count).step_by(CREATORS as usize) {
                let name = format!("idle-{index}");
                create(&queues, &name).await?;
                send(&queues, &name, vec![message("one")]).await?;
                let messages = queues.receive(&name, 1, 20 * WAIT).await?.messages;
                ensure!(!messages.is_empty(), "queue {name} did not deliver its message");
                acknowledge(&queues, &name, messages).await?;
            }
            anyhow::Ok(())
        });
    }
    creators.join_all().await.into_iter().collect()
}

/// Each worker sends its share of the messages in flight as one batch, and then receives and acknowledges as many.
pub(super) async fn throughput(address: &str, timing: Timing) -> anyhow::Result<Printed> {
    let queues = connect(address).await?;
    create(&queues, QUEUE).await?;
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
                    send(&queues, QUEUE, vec![message(vec![b'x'; MESSAGE_BYTES]); missing as usize]).await?;
                }
                let messages = queues.receive(QUEUE, missing, WAIT).await?.messages;
                let count = u32::try_from(messages.len())?;
                acknowledge(&queues, QUEUE, messages).await?;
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
    create(&queues, QUEUE).await?;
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
                    acknowledge(&queues, QUEUE, messages).await?;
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
                send(&queues, QUEUE, vec![message(body)])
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
    Ok(Printed { latency_us: Some(Latency::of(micros)?), ..Printed::default() })
}
