//! Running producers and consumers follow changes of their topic.

use std::time::Duration;

use tidemill_types::ErrorCode;

use super::{
    Cluster, PartitionLog,
    consumer_tests::{fill, read},
    group_tests::{config, poll_until, with},
    within,
};
use crate::{
    ConsumerConfig, Event, GroupConsumer, GroupConsumerConfig, GroupEvent, ProducerConfig, ProducerError,
    SendRecord, Start,
};

fn log() -> PartitionLog {
    PartitionLog { owner: Some(0), epoch: 1, ..PartitionLog::default() }
}

fn recreate(cluster: &Cluster, partitions: usize) {
    let mut world = cluster.world.lock();
    world.topic_id += 1;
    world.topics.insert("t".into(), std::iter::repeat_with(log).take(partitions).collect());
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    within(what, async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn an_idle_producer_learns_of_added_partitions_and_a_new_size_limit() {
    let cluster = Cluster::start(1, 1, 1).await;
    let producer = cluster.client().await.producer(ProducerConfig::default()).await.unwrap();
    let topic = producer.topic("t").await.unwrap();
    for (partitions, limit) in [(2, 2_048), (3, 8_192)] {
        {
            let mut world = cluster.world.lock();
            world.topics.get_mut("t").unwrap().push(log());
            world.max_message_bytes = limit;
        }
        until("the added partition", || topic.partitions() == partitions).await;
        let refused = producer.try_send(&topic, &SendRecord::new(None, Some(&[0; 10_000]))).err();
        assert!(matches!(refused, Some(ProducerError::TooLarge { max, .. }) if max == limit), "{refused:?}");
        for _ in 0..500 {
            drop(producer.send(&topic, SendRecord::new(Some(b"k"), Some(&[0; 100]))).await.unwrap());
        }
        producer.flush().await;
    }
    assert_eq!(producer.counters().acked, 1_000);
}

#[tokio::test]
async fn a_producer_continues_on_a_recreated_topic_with_fewer_partitions() {
    let cluster = Cluster::start(1, 1, 1).await;
    recreate(&cluster, 4);
    let producer = cluster.client().await.producer(ProducerConfig::default()).await.unwrap();
    let topic = producer.topic("t").await.unwrap();
    let write = async |partition| {
        let record = SendRecord { partition, ..SendRecord::new(None, Some(b"v")) };
        producer.send(&topic, record).await.unwrap().await.unwrap()
    };
    write(Some(0)).await;
    recreate(&cluster, 1);
    until("the new topic", || topic.partitions() == 1).await;
    assert_eq!([write(None).await.offset, write(Some(0)).await.offset], [Some(0), Some(1)]);
}

#[tokio::test]
async fn a_consumer_reads_a_recreated_topic_from_the_start_and_says_so() {
    let cluster = Cluster::start(1, 1, 1).await;
    recreate(&cluster, 1);
    fill(&cluster, 0, 2);
    let config = ConsumerConfig { follow_every: Duration::from_millis(10), ..ConsumerConfig::default() };
    let mut consumer = cluster.client().await.consumer(config);
    consumer.assign([("t", 0, Start::Earliest)]).unwrap();
    read(&mut consumer, 20).await;
    // The new topic ends where the old one did, so only its id gives it away.
    recreate(&cluster, 1);
    fill(&cluster, 0, 2);
    let (offsets, others) = read(&mut consumer, 20).await;
    assert_eq!(offsets, Vec::from_iter(0..20));
    let [Event::Failed { error, .. }] = &others[..] else { panic!("{others:?}") };
    assert_eq!((error.code, error.retryable), (Some(ErrorCode::UnknownTopic), true));
}

/// A cluster whose topic "t" has id 1, and whose coordinator assigns nothing yet.
async fn idle_group() -> Cluster {
    let cluster = Cluster::start(1, 1, 1).await;
    recreate(&cluster, 1);
    with(&cluster, |g| g.session_ms = 60_000);
    cluster
}

/// Subscriptions to "t" that start at the end: by name, among other names, and by pattern.
fn subscriptions() -> [GroupConsumerConfig; 3] {
    let latest = GroupConsumerConfig { start: Start::Latest, ..config() };
    [
        GroupConsumerConfig { topics: vec!["other".into(), "t".into()], ..latest.clone() },
        GroupConsumerConfig { topics: Vec::new(), pattern: Some("t.*".into()), ..latest.clone() },
        latest,
    ]
}

/// Writes 20 records and then assigns their partition. Returns the committed start and the number of re-creation notices.
async fn assign_filled(cluster: &Cluster, member: &mut GroupConsumer) -> (i64, usize) {
    fill(cluster, 0, 2);
    let recreations = cluster.world.lock().topic_id - 1;
    with(cluster, |g| {
        g.recreations = recreations;
        g.give(&[0], &[]);
    });
    let events = poll_until(member, "the end", |m, _| m.position("t", 0) == Some(20)).await;
    let notices = events.iter().filter(|event| {
        matches!(event, GroupEvent::Read(Event::Failed { error, .. })
            if error.retryable && error.code == Some(ErrorCode::UnknownTopic))
    });
    (with(cluster, |g| g.committed[&0]), notices.count())
}

#[tokio::test]
async fn an_idle_member_reads_a_recreated_topic_from_the_start_and_says_so() {
    for subscription in subscriptions() {
        let cluster = idle_group().await;
        let mut member = cluster.client().await.group_consumer(subscription.clone()).await.unwrap();
        recreate(&cluster, 1);
        assert_eq!(assign_filled(&cluster, &mut member).await, (0, 1), "{subscription:?}");
    }
}

#[tokio::test]
async fn an_idle_member_starts_at_the_end_of_a_topic_that_was_recreated_before_it_joined() {
    for subscription in subscriptions() {
        let cluster = idle_group().await;
        recreate(&cluster, 1);
        let mut member = cluster.client().await.group_consumer(subscription.clone()).await.unwrap();
        assert_eq!(assign_filled(&cluster, &mut member).await, (20, 0), "{subscription:?}");
    }
}

#[tokio::test]
async fn a_member_skips_nothing_of_a_topic_that_was_created_after_it_joined() {
    for subscription in subscriptions() {
        let cluster = idle_group().await;
        cluster.world.lock().topics.clear();
        let mut member = cluster.client().await.group_consumer(subscription.clone()).await.unwrap();
        recreate(&cluster, 1);
        assert_eq!(assign_filled(&cluster, &mut member).await, (0, 0), "{subscription:?}");
    }
}

/// As a pipeline does after an abort.
#[tokio::test]
async fn a_successor_notices_a_recreation_between_two_memberships() {
    let cluster = idle_group().await;
    let client = cluster.client().await;
    let latest = GroupConsumerConfig { start: Start::Latest, ..config() };
    let first = client.group_consumer(latest.clone()).await.unwrap();
    let topics = first.known_topics();
    first.leave().await;
    recreate(&cluster, 1);
    let mut second = client.join_group(latest, topics, true).await.unwrap();
    assert_eq!(assign_filled(&cluster, &mut second).await, (0, 1));
}
