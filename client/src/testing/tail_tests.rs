//! Records that come one by one: over a stream, and the same records whatever becomes of it.

use std::time::Duration;

use super::{
    Cluster, LIMIT,
    consumer_tests::{consumer, fill, read},
    world::Streams,
};
use crate::{Consumer, ConsumerConfig, Start};

/// Two partitions of one line.
const BOTH: [u32; 2] = [0, 4];

/// Its streams never end for silence, so one that lacks credit is a hang.
async fn patient(cluster: &Cluster) -> Consumer {
    let config = ConsumerConfig { max_wait: 2 * LIMIT, ..ConsumerConfig::default() };
    let mut c = cluster.client().await.consumer(config);
    c.assign(BOTH.map(|p| ("t", p, Start::Offset(0)))).unwrap();
    c
}

/// Writes a batch to each partition in turn, and reads it before the next.
async fn trickle(cluster: &Cluster, c: &mut Consumer, partitions: &[u32], batches: usize) {
    for partition in partitions.iter().cycle().take(batches) {
        let from = c.position("t", *partition).unwrap();
        fill(cluster, *partition, 1);
        assert_eq!(read(c, 10).await, ((from..from + 10).collect(), vec![]));
    }
}

#[tokio::test]
async fn a_stream_takes_the_place_of_calls_and_outlasts_its_first_credit() {
    let cluster = Cluster::start(1, 5, 1).await;
    let mut c = patient(&cluster).await;
    trickle(&cluster, &mut c, &BOTH, 3_000).await;
    let streamed = cluster.world.lock().streamed;
    assert!((2_980..3_000).contains(&streamed), "{streamed}");
}

#[tokio::test]
async fn a_seek_and_another_owner_end_the_stream_and_nothing_is_skipped() {
    let cluster = Cluster::start(2, 5, 1).await;
    let mut c = patient(&cluster).await;
    let streamed = || cluster.world.lock().streamed;
    trickle(&cluster, &mut c, &BOTH, 100).await;
    c.seek("t", 4, Start::Offset(485)).unwrap();
    assert_eq!(read(&mut c, 15).await, ((485..500).collect(), vec![]));
    trickle(&cluster, &mut c, &BOTH, 100).await;
    let before = streamed();
    assert!(before > 150, "{before}");
    for partition in BOTH {
        cluster.world.lock().move_away("t", partition);
    }
    trickle(&cluster, &mut c, &BOTH, 100).await;
    assert!(streamed() > before + 50, "a stream is opened to the next owner");
}

#[tokio::test]
async fn calls_go_on_where_streams_are_refused_or_silent() {
    for streams in [Streams::Refused, Streams::Silent] {
        let cluster = Cluster::start(1, 1, 1).await;
        cluster.world.lock().streams = streams;
        let mut c = consumer(&cluster.client().await);
        c.assign([("t", 0, Start::Offset(0))]).unwrap();
        trickle(&cluster, &mut c, &[0], 40).await;
        assert_eq!(c.poll(Duration::from_millis(50)).await.unwrap(), []);
    }
}

#[tokio::test]
async fn streams_that_do_not_last_are_asked_for_less_and_less() {
    let cluster = Cluster::start(1, 5, 1).await;
    cluster.world.lock().streams = Streams::Refused;
    let mut c = patient(&cluster).await;
    trickle(&cluster, &mut c, &BOTH, 200).await;
    // After 8, 16, 32 and 64 answers.
    assert_eq!(cluster.world.lock().streams_asked, 4);
}
