//! Refusals and size limits.

use std::time::Duration;

use tidemill_record::{BatchBuilder, Compression, Limits};
use tidemill_types::ErrorCode;

use super::{Cluster, Dice, Fault, LIMIT};
use crate::{ConsumerConfig, Event, NotDelivered, ProducerConfig, SendRecord, Start};

#[tokio::test]
async fn a_definite_refusal_is_reported_as_not_written() {
    let cluster = Cluster::start(1, 1, 1).await;
    let client = cluster.client().await;
    // A duplicate counts as written.
    for &code in ErrorCode::ALL.iter().filter(|c| !c.retryable() && **c != ErrorCode::DuplicateSequence) {
        cluster.world.lock().always = Fault::Refused(code);
        let producer = client.producer(ProducerConfig::default()).await.unwrap();
        let topic = producer.topic("t").await.unwrap();
        let error = producer.send(&topic, SendRecord::new(None, None)).await.unwrap().await.unwrap_err();
        let kind = if code == ErrorCode::Internal { NotDelivered::Unknown } else { NotDelivered::NotWritten };
        assert_eq!((error.kind, error.code), (kind, Some(code)));
    }
}

#[tokio::test]
async fn compression_never_pushes_a_batch_over_the_limit() {
    const MAX: usize = 4 << 10;
    let mut dice = Dice(1);
    let noise: Vec<u8> = (0..MAX).map(|_| dice.below(256).to_le_bytes()[0]).collect();
    for compression in Compression::ALL {
        let cluster = Cluster::start(1, 1, 1).await;
        cluster.world.lock().max_message_bytes = MAX;
        let config = ProducerConfig { compression, linger: LIMIT, ..ProducerConfig::default() };
        let producer = cluster.client().await.producer(config).await.unwrap();
        let topic = producer.topic("t").await.unwrap();
        // Pairs of records whose batches end at every size just below the limit.
        for second in 1_950..2_030 {
            for value in [&noise[..2_000], &noise[2_000..][..second]] {
                drop(producer.send(&topic, SendRecord::new(None, Some(value))).await.unwrap());
            }
            producer.flush().await;
        }
        drop(producer.send(&topic, SendRecord::new(None, Some(&[0; 3_000]))).await.unwrap());
        producer.flush().await;
        assert_eq!(producer.counters().acked, 161, "{compression}");
        let last = cluster.world.lock().topics["t"][0].entries.last().unwrap().1.len();
        assert_eq!(last < 1_000, compression != Compression::None, "{compression} still compresses");
    }
}

#[tokio::test]
async fn decompressed_records_that_wait_for_a_poll_are_bounded() {
    const BATCH: usize = 600 << 10;
    const PARTITIONS: u32 = 32;
    let cluster = Cluster::start(2, PARTITIONS as usize, 1).await;
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    builder.append(1, None, Some(&vec![0; BATCH]), &[]).unwrap();
    let batch = builder.finish(Compression::Zstd, None).unwrap();
    for log in cluster.world.lock().topics.get_mut("t").unwrap() {
        (0..3).for_each(|_| assert!(log.append(&batch).is_ok()));
    }
    let max_wait = Duration::from_millis(20);
    let config = ConsumerConfig {
        max_inflated_bytes: 1 << 20,
        fetch_bytes: 1 << 20,
        max_wait,
        ..ConsumerConfig::default()
    };
    let mut consumer = cluster.client().await.consumer(config);
    consumer.assign((0..PARTITIONS).map(|p| ("t", p, Start::Offset(0)))).unwrap();
    let mut next = [0; PARTITIONS as usize];
    while next != [3; PARTITIONS as usize] {
        let events = consumer.poll(LIMIT).await.unwrap();
        assert!((1..=4).contains(&events.len()), "{} batches were decompressed at once", events.len());
        for event in events {
            let Event::Batch(batch) = event else { panic!("{event:?}") };
            let next = &mut next[batch.source.partition as usize];
            assert_eq!(batch.records.get(0).unwrap().offset, *next);
            *next += 1;
        }
    }
}
