//! How often maintenance visits a log that nobody uses.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_partition_log::PartitionLog;
use tidemill_types::Offset;

use crate::cluster::{Broker, Cluster, NOW_MS, batch, produce, settle, tick_until, until};

const SECOND: Duration = Duration::from_secs(1);
const WEEK_MS: i64 = 7 * 86_400_000;

async fn visits(b: &Broker, log: &Arc<PartitionLog>, seconds: usize) -> usize {
    let mut count = 0;
    for _ in 0..seconds {
        if b.visit(log, SECOND) {
            count += 1;
            settle().await;
        }
    }
    count
}

#[tokio::test(start_paused = true)]
async fn an_empty_log_is_visited_every_ten_minutes_and_after_each_change() {
    let c = Cluster::new();
    let b = c.broker(1);
    let log = c.serve(&b).await;
    settle().await;
    assert_eq!(visits(&b, &log, 2).await, 2);
    assert_eq!(visits(&b, &log, 3_600).await, 6);

    log.set_config(crate::retention::config(None, None));
    assert_eq!(visits(&b, &log, 5).await, 1);
    c.bookies_leave(1);
    assert_eq!(visits(&b, &log, 5).await, 1);
    log.abandon();
    assert!(b.visit(&log, SECOND));
}

#[tokio::test(start_paused = true)]
async fn an_open_ledger_is_visited_only_to_check_its_placement_and_to_close_it() {
    let c = Cluster::new();
    let b = c.broker(1);
    let log = c.serve(&b).await;
    log.produce(vec![batch(&["a"], Some((7, 0, 0)))]).await.unwrap();
    settle().await;
    assert_eq!(visits(&b, &log, 59).await, 2);
    // One at the age of a minute, and then one in each round of 30 seconds.
    assert!((18..=19).contains(&visits(&b, &log, 540).await));
    assert!(log.describe().open_ledger.is_some());
    assert!(b.visit(&log, SECOND));
    until(&log, "the idle close", || log.describe().open_ledger.is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn a_closed_log_rests_until_the_confirmed_time_reaches_its_retention() {
    let c = Cluster::new();
    let b = c.broker(1);
    let log = c.serve(&b).await;
    b.meta.confirmed.store(NOW_MS, Ordering::SeqCst);
    produce(&log, "a").await;
    tick_until(&b, &log, "the idle close", || log.describe().open_ledger.is_none()).await;
    for _ in 0..10 {
        b.tick(&log, SECOND);
        tokio::time::sleep(SECOND).await;
    }
    b.meta.confirmed.store(NOW_MS + WEEK_MS - 1, Ordering::SeqCst);
    assert_eq!(visits(&b, &log, 300).await, 0);
    b.meta.confirmed.store(NOW_MS + WEEK_MS + 60_000, Ordering::SeqCst);
    assert!(b.visit(&log, SECOND));
    tick_until(&b, &log, "retention", || log.log_start() == Offset(1)).await;
}
