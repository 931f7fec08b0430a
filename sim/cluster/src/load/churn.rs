//! A topic that is grown, reconfigured, deleted and re-created under a running producer and a running consumer.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result, ensure};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_client::{
    Client, Consumer, ConsumerConfig, Event, NotDelivered, Producer, ProducerConfig, SendRecord, Start,
    TopicHandle,
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::trace::Trace;

const NAME: &str = "churned";
/// Partitions of the topic after its last change. Earlier changes stay below that.
const FINAL_PARTITIONS: u32 = 4;
/// How long the clients get to follow the last change, in a healthy cluster.
const PATIENCE: Duration = Duration::from_secs(60);

/// Changes the topic until `stop`, which must come after the cluster has healed, and then checks the clients.
///
/// # Errors
/// The consumer skipped a record, the producer did not follow the topic, or a record that was reported as not written is stored.
pub async fn run(clients: [Client; 3], seed: u64, stop: CancellationToken, trace: Trace) -> Result<()> {
    let [admin, writing, reading] = clients;
    let mut writer = loop {
        match Writer::new(&admin, &writing).await {
            Ok(writer) => break writer,
            Err(e) if stop.is_cancelled() => return Err(e),
            Err(_) => sleep(Duration::from_millis(500)).await,
        }
    };
    let mut reader = Reader::new(&reading)?;
    let write = async {
        while !stop.is_cancelled() {
            writer.send(0).await;
            sleep(Duration::from_millis(150)).await;
        }
    };
    let read = async {
        while !stop.is_cancelled() {
            reader.poll().await?;
        }
        anyhow::Ok(())
    };
    let ((), (), read) = tokio::join!(change(&admin, seed, &stop, &trace), write, read);
    read?;
    // The topic is missing only if its last re-creation failed. Otherwise it may have been changed since.
    match admin.admin().create_topic(NAME, 1, [], true).await {
        Err(e) if e.code != Some(tidemill_types::ErrorCode::TopicExists) => return Err(e.into()),
        _ => {}
    }
    admin.admin().alter_topic(NAME, FINAL_PARTITIONS, []).await?;
    writer.send_until_acknowledged(FINAL_PARTITIONS - 1).await?;
    let last = writer.send_until_acknowledged(0).await?;
    reader.read_until(last).await.context("the running consumer")?;
    let mut fresh = Reader::new(&admin)?;
    fresh.read_until(last).await.context("a new consumer")?;
    let skipped: Vec<_> = fresh.seen.difference(&reader.seen).collect();
    ensure!(skipped.is_empty(), "the running consumer of {NAME} skipped the records {skipped:?}");
    let phantom: Vec<_> = writer.not_written.intersection(&reader.seen).collect();
    ensure!(
        phantom.is_empty(),
        "the records {phantom:?} of {NAME} were reported as not written, and were read"
    );
    writer.producer.close().await;
    Ok(())
}

async fn change(client: &Client, seed: u64, stop: &CancellationToken, trace: &Trace) {
    let (admin, mut rng) = (client.admin(), StdRng::seed_from_u64(seed ^ 0x6368_7572));
    while stop.run_until_cancelled(sleep(Duration::from_millis(rng.random_range(500..4_000)))).await.is_some()
    {
        let (what, result) = match rng.random_range(0..3) {
            0 => ("grown", admin.alter_topic(NAME, rng.random_range(2..FINAL_PARTITIONS), []).await),
            1 => {
                let limit = ("max.message.bytes".to_owned(), rng.random_range(1_024..100_000).to_string());
                ("reconfigured", admin.alter_topic(NAME, 0, [limit]).await)
            }
            _ => {
                if let Err(e) = admin.delete_topic(NAME).await {
                    trace.line(format_args!("client: {NAME} was not deleted: {e}"));
                }
                sleep(Duration::from_millis(rng.random_range(0..1_000))).await;
                ("re-created", admin.create_topic(NAME, 1, [], true).await)
            }
        };
        match result {
            Ok(_) => trace.line(format_args!("fault: topic {what}")),
            Err(e) => trace.line(format_args!("client: {NAME} was not {what}: {e}")),
        }
    }
}

/// Writes consecutive numbers.
struct Writer {
    producer: Producer,
    topic: TopicHandle,
    next: u64,
    not_written: BTreeSet<u64>,
}

impl Writer {
    async fn new(admin: &Client, client: &Client) -> Result<Self> {
        admin.admin().create_topic(NAME, 1, [], true).await?;
        let config = ProducerConfig {
            delivery_timeout: Duration::from_secs(8),
            request_timeout: Duration::from_secs(4),
            outcome_timeout: Duration::from_secs(4),
            ..ProducerConfig::default()
        };
        let producer = client.producer(config).await?;
        let topic = producer.topic(NAME).await?;
        Ok(Self { producer, topic, next: 0, not_written: BTreeSet::new() })
    }

    /// Returns the record's number if it was acknowledged.
    async fn send(&mut self, partition: u32) -> Option<u64> {
        let (number, value) = (self.next, self.next.to_be_bytes());
        self.next += 1;
        let record = SendRecord { partition: Some(partition), ..SendRecord::new(None, Some(&value[..])) };
        let failure = match self.producer.send(&self.topic, record).await {
            Ok(delivery) => delivery.await.err().map(|e| e.kind),
            Err(_) => Some(NotDelivered::NotWritten),
        };
        if failure == Some(NotDelivered::NotWritten) {
            self.not_written.insert(number);
        }
        failure.is_none().then_some(number)
    }

    async fn send_until_acknowledged(&mut self, partition: u32) -> Result<u64> {
        let end = Instant::now() + PATIENCE;
        loop {
            if let Some(number) = self.send(partition).await {
                return Ok(number);
            }
            ensure!(Instant::now() < end, "the running producer cannot write to {NAME}/{partition}");
            sleep(Duration::from_millis(200)).await;
        }
    }
}

/// Reads partition 0.
struct Reader {
    consumer: Consumer,
    seen: BTreeSet<u64>,
}

impl Reader {
    fn new(client: &Client) -> Result<Self> {
        let mut consumer = client.consumer(ConsumerConfig::default());
        consumer.assign([(NAME, 0, Start::Offset(0))])?;
        Ok(Self { consumer, seen: BTreeSet::new() })
    }

    async fn poll(&mut self) -> Result<()> {
        for event in self.consumer.poll(Duration::from_millis(100)).await? {
            match event {
                Event::Batch(batch) => {
                    for record in batch.records {
                        let value = record.value.context("a record without a value")?;
                        self.seen.insert(u64::from_be_bytes(value[..].try_into()?));
                    }
                }
                // The consumer may stop with a reason, such as that the topic is gone. An application then starts again.
                Event::Failed { error, .. } if !error.retryable => {
                    sleep(Duration::from_millis(200)).await;
                    self.consumer.seek(NAME, 0, Start::Offset(0))?;
                }
                Event::Failed { .. } => {}
                other => anyhow::bail!("the consumer of {NAME} got {other:?}"),
            }
        }
        Ok(())
    }

    async fn read_until(&mut self, number: u64) -> Result<()> {
        let end = Instant::now() + PATIENCE;
        while !self.seen.contains(&number) {
            ensure!(Instant::now() < end, "record {number} of {NAME} did not arrive");
            self.poll().await?;
        }
        Ok(())
    }
}
