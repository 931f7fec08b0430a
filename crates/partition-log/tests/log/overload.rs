//! Slow bookies delay reads and takeovers, but none is thrown away or done twice.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use tidemill_partition_log::{LogState, PartitionLog};
use tidemill_types::{Offset, TopicConfig};

use crate::cluster::{Broker, Cluster, batch, settle};

const VALUE_BYTES: usize = 100 << 10;
const BATCHES: i32 = 40;
const LOG_BYTES: usize = VALUE_BYTES * BATCHES as usize;

/// A log with 4 MB of one idempotent producer after its snapshot.
async fn written(c: &Cluster) -> Arc<PartitionLog> {
    let (log, value) = (c.serve(&c.broker(1)).await, "v".repeat(VALUE_BYTES));
    for sequence in 0..BATCHES {
        log.produce(vec![batch(&[&value], Some((7, 0, sequence)))]).await.unwrap();
    }
    log
}

/// The same after a crash, with its ledger recovered by the broker that this returns.
async fn recovered(c: &Cluster) -> Broker {
    written(c).await.abandon();
    let next = c.broker(2);
    c.serve(&next).await.abandon();
    next
}

/// Starts another takeover of the closed ledger. Each stands for a partition of its own.
fn reopen(c: &Cluster, broker: &Broker) -> Arc<PartitionLog> {
    let view = c.quorum.view(c.partition);
    let epoch = view.partition.epoch;
    PartitionLog::open(broker.ctx.clone(), view, epoch, Arc::new(TopicConfig::default()))
}

async fn assert_knows_the_producer(log: &Arc<PartitionLog>) {
    let again = log.produce(vec![batch(&["v"], Some((7, 0, BATCHES - 1)))]).await.unwrap();
    assert_eq!((again.base_offset, again.duplicate), (Offset((BATCHES - 1).into()), true));
}

#[tokio::test(start_paused = true)]
async fn reads_that_queue_for_a_minute_all_finish_and_few_are_duplicated() {
    let c = Cluster::with(|c| c.read_ahead_bytes = 0);
    let log = written(&c).await;
    log.release().await;
    let log = c.serve(&c.broker(2)).await;
    c.network.slow_down_reads(Duration::from_millis(600));
    let before = c.network.reads();
    let reads = join_all((0..100).map(|_| log.read(Offset(0), 256 << 10))).await;
    assert!(reads.iter().all(|read| read.as_ref().is_ok_and(|read| !read.batches.is_empty())));
    let served = c.network.reads() - before;
    assert!((100..=150).contains(&served), "{served} reads");
}

#[tokio::test(start_paused = true)]
async fn a_takeover_finishes_although_each_read_takes_ten_seconds() {
    let c = Cluster::new();
    written(&c).await.abandon();
    c.network.slow_down_reads(Duration::from_secs(10));
    let log = c.own(&c.broker(2));
    log.first_attempt().await;
    assert_eq!(log.state(), LogState::Serving);
    assert_knows_the_producer(&log).await;
}

#[tokio::test(start_paused = true)]
async fn after_an_orderly_release_the_next_owner_reads_no_records() {
    let c = Cluster::new();
    assert_eq!(written(&c).await.release().await, LogState::Closed);
    let log = c.serve(&c.broker(2)).await;
    assert!(c.network.sent() < VALUE_BYTES, "{} bytes", c.network.sent());
    assert_knows_the_producer(&log).await;
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_replay_continues_where_it_stopped() {
    let c = Cluster::new();
    let broker = recovered(&c).await;
    let before = c.network.sent();
    // The last entry, and three quarters of the replay.
    c.network.fail_reads_after(4);
    let log = reopen(&c, &broker);
    log.first_attempt().await;
    assert_eq!(log.state(), LogState::Recovering);
    c.network.fail_reads_after(usize::MAX);
    assert_eq!(log.ready().await, LogState::Serving);
    let read = c.network.sent() - before;
    assert!(read < LOG_BYTES + 3 * VALUE_BYTES, "{read} bytes");
    assert_knows_the_producer(&log).await;
}

#[tokio::test(start_paused = true)]
async fn a_takeover_that_a_client_waits_for_goes_before_those_that_began_earlier() {
    let c = Cluster::with(|c| c.takeover_bytes = 1 << 20);
    let broker = recovered(&c).await;
    c.network.slow_down_reads(Duration::from_millis(5));
    let logs: Vec<_> = (0..10).map(|_| reopen(&c, &broker)).collect();
    let finish = |(n, log): (usize, Arc<PartitionLog>)| async move {
        assert_eq!(if n == 9 { log.ready().await } else { log.taken_over().await }, LogState::Serving);
        n
    };
    let finishing: FuturesUnordered<_> = logs.into_iter().enumerate().map(finish).collect();
    let order: Vec<usize> = finishing.collect().await;
    // Some have finished, or are running or first in line, before it has read its last entry.
    assert!(order[..5].contains(&9), "{order:?}");
}

#[tokio::test(start_paused = true)]
async fn a_takeover_stops_reading_when_its_partition_is_given_up() {
    let c = Cluster::new();
    let broker = recovered(&c).await;
    c.network.slow_down_reads(Duration::from_secs(1));
    let before = c.network.reads();
    let log = reopen(&c, &broker);
    settle().await;
    log.abandon();
    // The clock is paused, so this returns once nothing else is left to do.
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(c.network.reads(), before);
}
