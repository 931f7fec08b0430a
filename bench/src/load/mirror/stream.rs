//! Numbered records that are written to one cluster at a fixed rate, and read from the other.

use std::time::Duration;

use anyhow::{Context, ensure};
use tidemill_client::{Client, ConsumerConfig, Event, ProducerConfig, SendRecord, Start};
use tokio::time::{Instant, sleep_until};

use crate::machine::job::PATIENCE;

pub(super) const TOPIC: &str = "mirrored";
pub(super) const PARTITIONS: u32 = 8;
const RECORD_BYTES: usize = 100;

pub(super) struct Stream {
    begin: Instant,
    interval: Duration,
    records: u32,
}

impl Stream {
    /// It begins now.
    pub(super) fn new(rate: u32, time: Duration) -> Self {
        let seconds = u32::try_from(time.as_secs()).unwrap_or(u32::MAX);
        Self {
            begin: Instant::now(),
            interval: Duration::from_secs(1) / rate,
            records: rate.saturating_mul(seconds),
        }
    }

    pub(super) fn due(&self, index: u32) -> Instant {
        self.begin + self.interval * index
    }

    /// The number of the first record that is due at least so long after the beginning.
    pub(super) fn first_after(&self, time: Duration) -> usize {
        usize::try_from(time.as_nanos().div_ceil(self.interval.as_nanos())).unwrap_or(usize::MAX)
    }

    /// Consecutive records go to consecutive partitions.
    pub(super) async fn write(&self, client: &Client) -> anyhow::Result<()> {
        let producer = client.producer(ProducerConfig::default()).await?;
        let (topic, mut value) = (producer.topic(TOPIC).await?, [b'x'; RECORD_BYTES]);
        for index in 0..self.records {
            if self.due(index) > Instant::now() {
                sleep_until(self.due(index)).await;
            }
            value[..4].copy_from_slice(&index.to_be_bytes());
            let record =
                SendRecord { partition: Some(index % PARTITIONS), ..SendRecord::new(None, Some(&value)) };
            drop(producer.send(&topic, record).await?);
        }
        producer.close().await;
        let acked = producer.counters().acked;
        ensure!(acked == u64::from(self.records), "{acked} of {} records were acknowledged", self.records);
        Ok(())
    }

    /// When each record arrived. It fails if one is missing or repeated.
    pub(super) async fn read(&self, client: &Client) -> anyhow::Result<Vec<Instant>> {
        let mut consumer = client.consumer(ConsumerConfig::default());
        consumer.assign((0..PARTITIONS).map(|partition| (TOPIC, partition, Start::Earliest)))?;
        let (mut arrivals, mut missing) = (vec![None::<Instant>; self.records as usize], self.records);
        while missing > 0 {
            ensure!(Instant::now() < self.due(self.records) + PATIENCE, "{missing} records were not copied");
            for event in consumer.poll(Duration::from_secs(1)).await? {
                let Event::Batch(batch) = event else { continue };
                let now = Instant::now();
                for record in batch.records.iter() {
                    let number = record.value.and_then(<[u8]>::first_chunk::<4>).context("a short record")?;
                    let index = u32::from_be_bytes(*number);
                    let arrival = arrivals.get_mut(index as usize).context("a record that was not sent")?;
                    ensure!(arrival.replace(now).is_none(), "record {index} was repeated");
                    missing -= 1;
                }
            }
        }
        Ok(arrivals.into_iter().flatten().collect())
    }
}
