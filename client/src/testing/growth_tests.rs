//! Each key keeps its order while its topic grows.

use std::{collections::BTreeMap, time::Duration};

use super::{
    Cluster, LIMIT,
    consumer_tests::{consumer, fill},
    group_tests::{self, config, poll_until, with},
    within,
};
use crate::{
    CommitMode, Compression, Consumer, Event, GroupConsumerConfig, ProducerConfig, SendRecord, Start,
    TopicPartition,
};

#[tokio::test]
async fn p4_records_are_written_once_and_in_order_across_two_growths_and_faults() {
    const RECORDS: u32 = 3_000;
    let cluster = Cluster::start(2, 2, 7).await;
    cluster.world.lock().fault_every = 8;
    let config =
        ProducerConfig { batch_bytes: 1 << 10, compression: Compression::Lz4, ..ProducerConfig::default() };
    let producer = cluster.client().await.producer(config).await.unwrap();
    let topic = producer.topic("t").await.unwrap();
    let mut deliveries = Vec::new();
    for n in 0..RECORDS {
        if n == 1_000 || n == 2_000 {
            // Some batches are written by now, and later ones are in flight or in doubt.
            let earlier: &crate::Delivery = &deliveries[n as usize - 500];
            within("an earlier record", earlier.another()).await.unwrap();
            cluster.world.lock().grow(if n == 1_000 { 3 } else { 5 });
        }
        let (key, value) = ((n % 20).to_string(), n.to_string());
        // Key 0 names its partition.
        let partition = (key == "0").then_some(1);
        let record =
            SendRecord { partition, ..SendRecord::new(Some(key.as_bytes()), Some(value.as_bytes())) };
        deliveries.push(producer.send(&topic, record).await.unwrap());
    }
    within("the flush", producer.flush()).await;

    let world = cluster.world.lock();
    let logs: Vec<_> = (0..5).map(|index| world.values("t", index)).collect();
    assert_eq!(logs.iter().map(Vec::len).sum::<usize>(), RECORDS as usize);
    let mut latest = BTreeMap::new();
    for (delivery, n) in deliveries.iter().zip(0_u32..) {
        let written = delivery.try_get().unwrap().unwrap();
        let (partition, offset) = (written.partition as usize, written.offset.unwrap());
        assert_eq!(logs[partition][usize::try_from(offset).unwrap()], n.to_string());
        let growths = world
            .growths
            .iter()
            .filter(|g| g.marks.get(partition).is_none_or(|mark| offset >= *mark))
            .count();
        let key = n % 20;
        let count = std::num::NonZeroU32::new([2, 3, 5][growths]).unwrap();
        let by_key = tidemill_record::partition_for_key(key.to_string().as_bytes(), count);
        assert_eq!(written.partition, if key == 0 { 1 } else { by_key }, "record {n}");
        assert!(latest.insert(key, (growths, offset)) < Some((growths, offset)), "record {n}");
    }
    let counters = producer.counters();
    assert_eq!([counters.sent, counters.acked], [u64::from(RECORDS); 2]);
    assert_eq!(producer.shared_free(), ProducerConfig::default().memory_bytes);
}

/// Grows the topic from 2 to 3 partitions, with marks at 10 and 50, and writes ten more records to each.
fn grow(cluster: &Cluster) {
    fill(cluster, 0, 1);
    fill(cluster, 1, 5);
    cluster.world.lock().grow(3);
    (0..3).for_each(|partition| fill(cluster, partition, 1));
}

/// For each of the next `count` records, whether it was written after [`grow`] added a partition.
async fn are_later(consumer: &mut Consumer, count: usize) -> Vec<bool> {
    let mut all = Vec::new();
    while all.len() < count {
        let events = consumer.poll(LIMIT).await.unwrap();
        assert!(!events.is_empty(), "{all:?}");
        for event in events {
            let Event::Batch(batch) = event else { panic!("{event:?}") };
            let mark = [10, 50, 0][batch.source.partition as usize];
            all.extend(batch.records.iter().map(|record| record.offset >= mark));
        }
    }
    all
}

#[tokio::test]
async fn p5_p6_a_reader_of_a_topic_waits_at_marks_that_it_did_not_know_and_again_after_a_seek() {
    let cluster = Cluster::start(2, 2, 1).await;
    let mut reader = consumer(&cluster.client().await);
    reader.assign_topics([("t", Start::Earliest)]).await.unwrap();
    grow(&cluster);
    assert_eq!(are_later(&mut reader, 90).await, [vec![false; 60], vec![true; 30]].concat());
    reader.seek("t", 1, Start::Earliest).unwrap();
    reader.seek("t", 2, Start::Offset(0)).unwrap();
    assert_eq!(are_later(&mut reader, 70).await, [vec![false; 50], vec![true; 20]].concat());
}

#[tokio::test]
async fn named_partitions_and_those_at_their_end_hold_nobody() {
    let cluster = Cluster::start(1, 2, 1).await;
    grow(&cluster);
    let mut reader = consumer(&cluster.client().await);
    for end in [None, Some(20)] {
        reader.assign([("t", 1, Start::Offset(20)), ("t", 2, Start::Earliest)]).unwrap();
        if let Some(end) = end {
            reader.keep_key_order([(TopicPartition { topic: "t".into(), partition: 1 }, end)]);
        }
        reader.pause("t", 1).unwrap();
        assert_eq!(are_later(&mut reader, 10).await, [true; 10]);
    }
}

#[tokio::test]
async fn p5_a_member_commits_at_its_mark_and_waits_for_the_others() {
    let cluster = group_tests::cluster(2).await;
    grow(&cluster);
    with(&cluster, |g| g.give(&[0, 2], &[]));
    let commit = CommitMode::Auto { every: Duration::from_secs(3_600) };
    let client = cluster.client().await;
    let mut member = client.group_consumer(GroupConsumerConfig { commit, ..config() }).await.unwrap();
    poll_until(&mut member, "the commit and its report", |_, _| {
        with(&cluster, |g| g.committed.get(&0) == Some(&10) && g.reached.get(&0) == Some(&10))
    })
    .await;
    assert_eq!([member.position("t", 0), member.position("t", 2)], [Some(10), Some(0)]);
    with(&cluster, |g| g.committed.insert(1, 50));
    poll_until(&mut member, "the later records", |m, _| {
        [m.position("t", 0), m.position("t", 2)] == [Some(20), Some(10)]
    })
    .await;
}

#[tokio::test]
async fn a_member_with_all_partitions_passes_the_marks_without_a_commit() {
    let cluster = group_tests::cluster(2).await;
    grow(&cluster);
    with(&cluster, |g| g.give(&[0, 1, 2], &[]));
    let mut member = cluster.client().await.group_consumer(config()).await.unwrap();
    poll_until(&mut member, "the new partition", |m, _| m.position("t", 2) == Some(10)).await;
    assert!(member.position("t", 0) >= Some(10) && member.position("t", 1) >= Some(50));
    assert!(with(&cluster, |g| g.committed.is_empty()));
}
