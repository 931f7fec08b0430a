//! The Rust client keeps each key in order while its topic gains partitions.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tidemill_client::{
    Client, ConsumerConfig, Delivery, Event, GroupConsumerConfig, GroupEvent, Producer, ProducerConfig,
    SendRecord, Start, TopicHandle, TransactionConfig, TransactionalProducer,
};
use tidemill_e2e::{Cluster, Options, client};

const TOPIC: &str = "t";
const LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

/// The numbers of each key, in order.
type Keys = BTreeMap<String, Vec<usize>>;

enum Sender {
    Plain(Box<Producer>),
    Transactional(Box<TransactionalProducer>),
}

/// Four producers with their own keys.
struct Writers {
    senders: Vec<(Sender, TopicHandle)>,
    deliveries: Vec<Delivery>,
    /// The records that each producer has sent.
    count: usize,
    sent: Keys,
}

impl Writers {
    async fn start(client: &Client, transactional: usize) -> Result<Self> {
        let mut senders = Vec::new();
        for index in 0..4 {
            senders.push(if index < transactional {
                let config = TransactionConfig::new(format!("writer-{index}"));
                let producer = client.transactional_producer(config).await?;
                let topic = producer.topic(TOPIC).await?;
                (Sender::Transactional(Box::new(producer)), topic)
            } else {
                let producer = client.producer(ProducerConfig::default()).await?;
                let topic = producer.topic(TOPIC).await?;
                (Sender::Plain(Box::new(producer)), topic)
            });
        }
        Ok(Self { senders, deliveries: Vec::new(), count: 0, sent: Keys::new() })
    }

    /// Gives each producer 100 records, without waiting for them.
    async fn send(&mut self) -> Result<()> {
        for number in self.count..self.count + 100 {
            for (index, (sender, topic)) in self.senders.iter_mut().enumerate() {
                let (key, value) = (format!("{index}-{}", number % 25), number.to_string());
                let record = SendRecord::new(Some(key.as_bytes()), Some(value.as_bytes()));
                self.deliveries.push(match sender {
                    Sender::Plain(producer) => producer.send(topic, record).await?,
                    Sender::Transactional(producer) => producer.send(topic, record).await?,
                });
                self.sent.entry(key).or_default().push(number);
            }
        }
        self.count += 100;
        Ok(())
    }

    /// Commits the transactions, and fails unless every record is written.
    async fn finish_round(&mut self) -> Result<()> {
        for (sender, _) in &mut self.senders {
            if let Sender::Transactional(producer) = sender {
                producer.commit().await?;
            }
        }
        for delivery in self.deliveries.drain(..) {
            delivery.await?;
        }
        Ok(())
    }
}

/// Polls until it has as many records as were sent, and compares them with those.
async fn check(sent: &Keys, mut poll: impl AsyncFnMut() -> Result<Vec<Event>>) -> Result<()> {
    let count = |keys: &Keys| keys.values().map(Vec::len).sum::<usize>();
    let (mut read, end) = (Keys::new(), Instant::now() + LIMIT);
    while count(&read) < count(sent) {
        ensure!(Instant::now() < end, "only {} of {} records have arrived", count(&read), count(sent));
        for event in poll().await? {
            let Event::Batch(batch) = event else { continue };
            for record in batch.records.iter() {
                let key = std::str::from_utf8(record.key.context("no key")?)?;
                let value = std::str::from_utf8(record.value.context("no value")?)?;
                read.entry(key.to_owned()).or_default().push(value.parse()?);
            }
        }
    }
    ensure!(read == *sent, "it read {read:?} instead of {sent:?}");
    Ok(())
}

/// Grows the topic twice amid writes and open transactions. `victim` is killed right after the first growth.
async fn grow_twice(options: Options, transactional: usize, victim: Option<&str>) -> Result<()> {
    let mut cluster = tokio::task::spawn_blocking(move || Cluster::start(options)).await??;
    let client = client(&cluster.server()).await?;
    client.admin().create_topic(TOPIC, 2, [], false).await?;
    let mut writers = Writers::start(&client, transactional).await?;
    writers.send().await?;
    writers.finish_round().await?;

    writers.send().await?;
    client.admin().alter_topic(TOPIC, 3, []).await?;
    writers.send().await?;
    if let Some(name) = victim {
        let killed = cluster.pid(name)?;
        cluster.kill(name)?;
        writers.send().await?;
        cluster.restarted(name, killed)?;
    }
    writers.finish_round().await?;

    // The member lags, because it is polled only at the end.
    let mut member = client.group_consumer(GroupConsumerConfig::new("g", [TOPIC])).await?;
    writers.send().await?;
    client.admin().alter_topic(TOPIC, 5, []).await?;
    writers.send().await?;
    writers.finish_round().await?;

    let records = |event: GroupEvent| if let GroupEvent::Read(event) = event { Some(event) } else { None };
    let poll = async || -> Result<Vec<Event>> {
        Ok(member.poll(POLL).await?.into_iter().filter_map(records).collect())
    };
    check(&writers.sent, poll).await.context("in a group")?;
    member.close().await?;

    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topics([(TOPIC, Start::Earliest)]).await?;
    let poll = async || -> Result<Vec<Event>> { Ok(consumer.poll(POLL).await?) };
    check(&writers.sent, poll).await.context("without a group")?;
    cluster.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_and_transactions_keep_each_key_in_order_through_two_growths() -> Result<()> {
    Box::pin(grow_twice(Options { processes: false, ..Options::default() }, 2, None)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_keep_each_key_in_order_through_two_growths_and_a_killed_broker() -> Result<()> {
    Box::pin(grow_twice(Options { brokers: 2, ..Options::default() }, 0, Some("broker-1"))).await
}
