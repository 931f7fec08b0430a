//! Producers that number their records, and note what becomes of each.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, bail};
use tidemill_client::{
    Client, Compression, HeaderRef, NotDelivered, Producer, ProducerConfig, ProducerError, SendRecord,
    TopicHandle,
};
use tidemill_history::{Id, Outcome, Sent};
use tokio::{task::JoinSet, time::Instant};
use tokio_util::sync::CancellationToken;

use super::{Topic, Written, ns, record};
use crate::trace::Trace;

/// Records of one producer that are under way at once.
const UNDER_WAY: usize = 32;

/// How a producer works.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Between two records.
    pub pause: Duration,
    /// How long it tries before it gives a record up.
    pub patience: Duration,
    /// Whether it compresses the batches of odd partitions with lz4.
    pub compresses: bool,
}

/// How a producer tries; the outcome of what it gives up it asks for half as long.
fn trying(patience: Duration) -> ProducerConfig {
    ProducerConfig {
        delivery_timeout: patience,
        request_timeout: (patience / 2).min(Duration::from_secs(4)),
        outcome_timeout: patience / 2,
        ..ProducerConfig::default()
    }
}

/// Of whoever must get through.
const PATIENT: Duration = Duration::from_secs(20);

/// Who writes where.
struct Writer<'a> {
    producer: Arc<Producer>,
    handle: TopicHandle,
    topic: &'a Topic,
    written: Written,
    trace: Trace,
}

/// Sends numbered records until `stop`, and notes what becomes of each. Returns when all are decided.
///
/// # Errors
/// The producer was not made in time.
pub async fn produce(
    client: Client,
    (topic, index): (Topic, u32),
    pace: Pace,
    stop: CancellationToken,
    written: Written,
    trace: Trace,
) -> Result<()> {
    let (plain, mut writers) = (trying(pace.patience), Vec::new());
    let compressed =
        pace.compresses.then(|| ProducerConfig { compression: Compression::Lz4, ..trying(pace.patience) });
    for config in [plain].into_iter().chain(compressed) {
        let producer = Arc::new(client.producer(config).await?);
        let handle = producer.topic(topic.name).await?;
        writers.push(Writer {
            producer,
            handle,
            topic: &topic,
            written: written.clone(),
            trace: trace.clone(),
        });
    }
    let mut open = JoinSet::new();
    for sequence in 0u32.. {
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            () = tokio::time::sleep(pace.pause) => {}
        }
        while open.len() >= UNDER_WAY {
            open.join_next().await;
        }
        let id = Id { producer: index, sequence };
        let turn = if topic.keys > 0 {
            record::update(id, topic.keys).key
        } else {
            sequence.wrapping_add(index).into()
        };
        let partition = u32::try_from(turn % u64::from(topic.partitions)).unwrap_or(0);
        let writer = &writers[partition as usize % writers.len()];
        writer.written.lock().push(Sent { partition, sent_ns: ns(), outcome: Outcome::Unknown });
        if !writer.send(id, partition, &mut open).await {
            break;
        }
    }
    while open.join_next().await.is_some() {}
    for writer in &writers {
        writer.producer.close().await;
    }
    Ok(())
}

impl Writer<'_> {
    /// False when the producer cannot go on.
    async fn send(&self, id: Id, partition: u32, open: &mut JoinSet<()>) -> bool {
        let (value, writer) = (record::padded(id, self.topic.padding), record::writer(id));
        let headers = [HeaderRef { key: record::WRITER, value: Some(&writer) }];
        let update = record::update(id, self.topic.keys);
        let key = update.key.to_be_bytes();
        let mut record =
            SendRecord { partition: Some(partition), ..SendRecord::new(None, Some(value.as_slice())) };
        if self.topic.keys > 0 {
            record.key = Some(&key);
            if update.removes {
                (record.value, record.headers) = (None, &headers);
            }
        }
        let (slot, name) = (id.sequence as usize, self.topic.name);
        match self.producer.send(&self.handle, record).await {
            Ok(delivery) => {
                let (written, trace) = (self.written.clone(), self.trace.clone());
                open.spawn(async move {
                    let outcome = match delivery.await {
                        Ok(meta) => {
                            Outcome::Acked { partition: meta.partition, offset: meta.offset, at_ns: ns() }
                        }
                        Err(e) => match e.kind {
                            NotDelivered::NotWritten => Outcome::NotWritten,
                            NotDelivered::Unknown => Outcome::Unknown,
                        },
                    };
                    trace.line(format_args!("client: {name}: {id} is {outcome:?}"));
                    if let Some(sent) = written.lock().get_mut(slot) {
                        sent.outcome = outcome;
                    }
                });
                true
            }
            Err(e) => {
                // What was not taken is not sent.
                self.trace.line(format_args!("client: {name}: {id} was not taken: {e}"));
                if let Some(sent) = self.written.lock().get_mut(slot) {
                    sent.outcome = Outcome::NotWritten;
                }
                matches!(e, ProducerError::TimedOut { .. })
            }
        }
    }
}

/// A record to each partition must be acknowledged within `limit`: the topic is alive.
///
/// # Errors
/// It is not.
pub async fn probe(
    client: &Client,
    topic: &Topic,
    written: &Written,
    limit: Duration,
    trace: &Trace,
) -> Result<()> {
    let end = Instant::now() + limit;
    let producer = Arc::new(client.producer(trying(PATIENT)).await?);
    let handle = producer.topic(topic.name).await?;
    let writer = Writer { producer, handle, topic, written: written.clone(), trace: trace.clone() };
    for partition in 0..topic.partitions {
        loop {
            let sequence = u32::try_from(written.lock().len()).unwrap_or(u32::MAX);
            let id = Id { producer: topic.producers, sequence };
            written.lock().push(Sent { partition, sent_ns: ns(), outcome: Outcome::Unknown });
            let mut open = JoinSet::new();
            let taken = writer.send(id, partition, &mut open).await;
            while open.join_next().await.is_some() {}
            let last = written.lock().last().map(|s| s.outcome);
            if taken && matches!(last, Some(Outcome::Acked { .. })) {
                break;
            }
            if Instant::now() >= end {
                bail!(
                    "no record to {}/{partition} was acknowledged within {limit:?} of the healing: {last:?}",
                    topic.name
                );
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    writer.producer.close().await;
    Ok(())
}
