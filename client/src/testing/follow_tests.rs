//! Running producers and consumers follow changes of their topic.

use std::time::Duration;

use tidemill_types::ErrorCode;

use super::{
    Cluster, PartitionLog,
    consumer_tests::{fill, read},
    within,
};
use crate::{ConsumerConfig, Event, ProducerConfig, ProducerError, SendRecord, Start};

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
