//! Messages that are sent to a queue at a steady rate, and acknowledged as soon as they arrive.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::future::try_join_all;
use parking_lot::Mutex;
use tidemill_amqp_wire::{Method, methods::BasicAck};
use tidemill_client::{Client, Queues, Settlement, v1};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::{BROKERS, ROUND_TRIP};
use crate::{load::amqp::Connection, settle::PATIENCE};

const MESSAGES_PER_ROUND_TRIP: u32 = 10;
const MESSAGES: u32 = 14 * MESSAGES_PER_ROUND_TRIP;
/// The first of them, which are not measured. They wait for new ledgers.
const WARM_UP: u32 = 8 * MESSAGES_PER_ROUND_TRIP;
/// Workers, and the prefetch of the consumer. It is enough that no message waits for either.
const CAPACITY: u16 = 50;

/// The messages of one queue. The body of each is its number.
struct Load {
    queues: Queues,
    name: &'static str,
    began: Instant,
    latencies: Mutex<Vec<Duration>>,
    /// Cancelled once all measured messages have arrived.
    done: CancellationToken,
}

impl Load {
    async fn create(client: &Client, name: &'static str) -> Result<Self> {
        let queues = client.queues();
        queues
            .create(v1::CreateQueueRequest { name: name.into(), partitions: 1, ..Default::default() })
            .await?;
        // It returns once the coordinator has opened the queue.
        queues.receive(name, 1, Duration::ZERO).await?;
        let (latencies, done) = (Mutex::default(), CancellationToken::new());
        Ok(Self { queues, name, began: Instant::now(), latencies, done })
    }

    fn sent_at(&self, number: u32) -> Instant {
        self.began + ROUND_TRIP / MESSAGES_PER_ROUND_TRIP * number
    }

    async fn send(&self, number: u32) -> Result<()> {
        sleep_until(self.sent_at(number)).await;
        let message = v1::OutgoingMessage { body: number.to_string().into(), ..Default::default() };
        self.queues.send(self.name, vec![message]).await?.pop().context("a response has no result")??;
        Ok(())
    }

    fn arrived(&self, body: &[u8]) -> Result<()> {
        let (number, mut latencies) = (std::str::from_utf8(body)?.parse()?, self.latencies.lock());
        latencies.extend((number >= WARM_UP).then(|| self.sent_at(number).elapsed()));
        if latencies.len() == (MESSAGES - WARM_UP) as usize {
            self.done.cancel();
        }
        Ok(())
    }

    /// Sends all messages while `receiver` runs, and returns their latencies.
    async fn measure(&self, receiver: impl Future<Output = Result<()>>) -> Result<Vec<Duration>> {
        let sender = try_join_all((0..MESSAGES).map(|number| self.send(number)));
        let receiver = async { self.done.run_until_cancelled(receiver).await.transpose() };
        tokio::try_join!(biased; sender, receiver)?;
        Ok(self.latencies.lock().clone())
    }

    async fn work(&self) -> Result<()> {
        while self.began.elapsed() < PATIENCE {
            for message in self.queues.receive(self.name, 1, Duration::from_secs(20)).await?.messages {
                self.arrived(&message.body)?;
                self.queues.settle(self.name, &message.receipt, Settlement::Acknowledge).await?;
            }
        }
        bail!("the workers have not received all messages")
    }

    async fn consume(&self, connection: &mut Connection) -> Result<()> {
        while let Some(command) = connection.next(self.began + PATIENCE).await? {
            let (Method::BasicDeliver(deliver), Some(content)) = (&command.method, &command.content) else {
                bail!("unexpected {command:?}");
            };
            self.arrived(&content.body)?;
            connection.send(BasicAck { delivery_tag: deliver.delivery_tag, multiple: false }.into()).await?;
        }
        bail!("the consumer has not received all messages")
    }
}

/// The latencies from a send to a waiting `Receive`.
pub(super) async fn to_workers(client: &Client) -> Result<Vec<Duration>> {
    let load = Load::create(client, "pulled").await?;
    load.measure(async { try_join_all((0..CAPACITY).map(|_| load.work())).await.map(drop) }).await
}

/// The latencies from a send to an AMQP consumer.
pub(super) async fn to_consumer(client: &Client) -> Result<Vec<Duration>> {
    let mut load = Load::create(client, "pushed").await?;
    let mut connection = Connection::open(BROKERS[0]).await?;
    connection.consume(load.name, CAPACITY).await?;
    load.began = Instant::now();
    load.measure(load.consume(&mut connection)).await
}
