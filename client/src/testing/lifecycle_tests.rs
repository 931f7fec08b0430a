//! Starting before a topic exists, a topic that is stuck, renewed connections, and closing.

use std::{fmt, pin::pin, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_types::ErrorCode;
use tracing::{Event, Metadata, Subscriber, field::Field, span};

use super::{Cluster, Fault, LIMIT, PartitionLog, group_tests, within};
use crate::{
    GroupConsumerConfig, GroupEvent, NotDelivered, ProducerConfig, ProducerError, SendRecord, Start,
};

/// The warnings of this thread.
#[derive(Clone, Default)]
struct Warnings(Arc<Mutex<String>>);

impl Warnings {
    /// Collects them until the guard is dropped.
    fn capture() -> (Self, impl Sized) {
        let warnings = Self::default();
        // While only one subscriber exists, a test on another thread can disable a log line for all threads.
        let second = tracing::Dispatch::new(Self::default());
        (warnings.clone(), (second, tracing::subscriber::set_default(warnings)))
    }
}

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() == tracing::Level::WARN
    }
    fn event(&self, event: &Event<'_>) {
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            self.0.lock().extend([field.name(), "=", &format!("{value:?}"), " "]);
        });
    }
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

fn add_topic(cluster: &Cluster, name: &str, owner: Option<usize>) {
    let log = PartitionLog { owner, epoch: 1, ..PartitionLog::default() };
    cluster.world.lock().topics.insert(name.to_owned(), vec![log]);
}

async fn until(what: &str, is_done: impl Fn() -> bool) {
    let wait = async {
        while !is_done() {
            tokio::task::yield_now().await;
        }
    };
    within(what, wait).await;
}

#[tokio::test]
async fn a_client_waits_for_a_topic_and_says_so() {
    let (warnings, _guard) = Warnings::capture();
    let cluster = Cluster::start(1, 1, 1).await;
    let client = cluster.client().await;
    let create = async {
        until("a warning", || warnings.0.lock().contains("waiting for topic late")).await;
        add_topic(&cluster, "late", Some(0));
    };
    let (waited, ()) = tokio::join!(within("the topic", client.wait_for_topic("late")), create);
    waited.unwrap();
    assert_eq!(client.partitions("late").await.unwrap(), 1);
}

#[tokio::test]
async fn a_stuck_topic_leaves_room_for_the_others() {
    let cluster = Cluster::start(1, 1, 1).await;
    add_topic(&cluster, "stuck", None);
    let config = ProducerConfig { memory_bytes: 64 << 10, batch_bytes: 1 << 10, ..ProducerConfig::default() };
    let producer = cluster.client().await.producer(config).await.unwrap();
    let (stuck, healthy) = (producer.topic("stuck").await.unwrap(), producer.topic("t").await.unwrap());
    let record = || SendRecord::new(None, Some(&[7; 800]));
    while producer.try_send(&stuck, &record()).is_ok() {}
    let mut waiting = pin!(producer.send(&stuck, record()));
    assert!(futures::poll!(waiting.as_mut()).is_pending());

    // More than the whole bound, so the healthy topic must wait for its own memory many times.
    let mut deliveries = Vec::new();
    for _ in 0..100 {
        deliveries.push(within("room", producer.send(&healthy, record())).await.unwrap());
    }
    for (offset, delivery) in (0..).zip(deliveries) {
        assert_eq!(delivery.await.unwrap().offset, Some(offset));
    }
    assert!(futures::poll!(waiting.as_mut()).is_pending());
    producer.close_within(Duration::ZERO).await.unwrap_err();
    assert!(matches!(waiting.await, Err(ProducerError::Closed { .. })));
    assert_eq!(producer.shared_free(), 64 << 10);
}

#[tokio::test]
async fn a_goaway_fails_no_call_repeats_no_batch_and_moves_no_partition() {
    let cluster = group_tests::cluster(2).await;
    let client = cluster.client().await;
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    let topic = producer.topic("t").await.unwrap();
    let config = GroupConsumerConfig { start: Start::Earliest, ..group_tests::config() };
    let mut member = client.group_consumer(config).await.unwrap();
    group_tests::poll_until(&mut member, "both partitions", |member, _| member.assignment().len() == 2).await;
    for offset in 0..10 {
        let record = SendRecord { partition: Some(0), ..SendRecord::new(None, Some(b"v")) };
        assert_eq!(producer.send(&topic, record).await.unwrap().await.unwrap().offset, Some(offset));
        let events = group_tests::poll_until(&mut member, "the record", |_, all| !all.is_empty()).await;
        let [GroupEvent::Read(crate::Event::Batch(batch))] = &events[..] else { panic!("{events:?}") };
        assert_eq!((batch.records.len(), batch.records.get(0).unwrap().offset), (1, offset));
        cluster.goaway.send_replace(());
        member.commit().await.unwrap();
    }
    assert_eq!(producer.counters().batch_retries, 0);
}

#[tokio::test]
async fn closing_with_a_limit_gives_every_record_an_outcome() {
    let cluster = Cluster::start(1, 1, 1).await;
    add_topic(&cluster, "stuck", None);
    let client = cluster.client().await;
    let record = || SendRecord::new(None, Some(b"v"));
    let in_time = client.producer(ProducerConfig::default()).await.unwrap();
    let written = in_time.send(&in_time.topic("t").await.unwrap(), record()).await.unwrap();
    in_time.close_within(LIMIT).await.unwrap();
    written.try_get().unwrap().unwrap();

    cluster.world.lock().always = Fault::Silent;
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    let mut deliveries = Vec::new();
    for name in ["t", "stuck", "stuck"] {
        deliveries.push(producer.send(&producer.topic(name).await.unwrap(), record()).await.unwrap());
    }
    until("a batch in flight", || cluster.world.lock().silent > 0).await;
    let error = within("close", producer.close_within(Duration::from_millis(10))).await.unwrap_err();
    assert_eq!(error.code, Some(ErrorCode::DeadlineExceeded));
    assert!(error.message.ends_with("not written: 2, with an unknown outcome: 1"), "{error}");
    let kinds = [NotDelivered::Unknown, NotDelivered::NotWritten, NotDelivered::NotWritten];
    for (delivery, kind) in deliveries.iter().zip(kinds) {
        let error = delivery.try_get().unwrap().unwrap_err();
        assert_eq!((error.kind, error.code), (kind, Some(ErrorCode::DeadlineExceeded)));
    }
}

#[tokio::test]
async fn dropping_the_last_clone_with_unconfirmed_records_logs_a_warning() {
    let (warnings, _guard) = Warnings::capture();
    let cluster = Cluster::start(1, 1, 1).await;
    let producer = cluster.client().await.producer(ProducerConfig::default()).await.unwrap();
    let topic = producer.topic("t").await.unwrap();
    let delivery = producer.try_send(&topic, &SendRecord::new(None, None)).unwrap();
    drop(producer.clone());
    assert_eq!(*warnings.0.lock(), "");
    drop(producer);
    assert!(warnings.0.lock().contains("records=1"));
    delivery.await.unwrap();
}
