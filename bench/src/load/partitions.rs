//! Writes one record to each partition of a topic, which gives each an open ledger.

use std::time::{Duration, Instant};

use anyhow::Context;
use tidemill_client::{Client, ClientConfig, ProducerConfig, SendRecord};

/// Partitions that get their first record together.
const WINDOW: usize = 500;

/// `timeout` applies to each request and each window, so the whole takes as long as it makes progress. Returns the time of the slowest window.
pub(crate) async fn write_to_each(address: &str, topic: &str, timeout: Duration) -> anyhow::Result<Duration> {
    let client = Client::connect(ClientConfig { timeout, ..ClientConfig::new([address]) }).await?;
    let config = ProducerConfig { delivery_timeout: timeout, ..ProducerConfig::default() };
    let producer = client.producer(config).await?;
    let topic = producer.topic(topic).await?;
    let mut slowest = Duration::ZERO;
    for window in (0..topic.partitions()).collect::<Vec<u32>>().chunks(WINDOW) {
        let begin = Instant::now();
        let mut deliveries = Vec::new();
        for &index in window {
            let record = SendRecord { partition: Some(index), ..SendRecord::new(None, Some(&[b'0'; 100])) };
            deliveries.push((index, producer.send(&topic, record).await?));
        }
        for (index, delivery) in deliveries {
            delivery.await.with_context(|| format!("cannot write to partition {index}"))?;
        }
        slowest = slowest.max(begin.elapsed());
    }
    producer.close().await;
    Ok(slowest)
}
