//! A log reports what keeps failing, for exactly as long as it fails.

use tidemill_partition_log::Activity;
use tidemill_types::Offset;

use super::*;
use crate::cluster::{batch, produce, submit};

fn lasting(b: &Broker) -> Vec<(Activity, String)> {
    b.ctx.failures.lasting(Duration::from_secs(10)).into_iter().map(|f| (f.activity, f.error)).collect()
}

async fn reported(b: &Broker, log: &Arc<PartitionLog>) -> (Activity, String) {
    tick_until(b, log, "a failure", || !lasting(b).is_empty()).await;
    lasting(b).remove(0)
}

async fn cured(b: &Broker, log: &Arc<PartitionLog>) {
    tick_until(b, log, "the end of the failure", || b.ctx.failures.lasting(Duration::ZERO).is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn uploads_fail_until_the_store_is_back() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[])).await;
    t.fill(&log, 1).await;
    t.set_down(true);
    assert_eq!(reported(&b, &log).await.0, Activity::Upload);
    t.set_down(false);
    cured(&b, &log).await;
}

/// A log whose first record was read once, in vain.
async fn with_failed_read(t: &Tiered) -> (Broker, Arc<PartitionLog>) {
    let (b, log) = t.serve(1, topic(&[])).await;
    t.fill(&log, 2).await;
    t.drain(&b, &log).await;
    log.abandon();
    // A new broker has nothing cached.
    let (b, log) = t.serve(2, topic(&[])).await;
    idle(&b, &log, 3).await;
    t.set_down(true);
    log.read(Offset(0), 1).await.unwrap_err();
    assert!(lasting(&b).is_empty(), "one failure is not reported");
    let (activity, error) = reported(&b, &log).await;
    assert_eq!(activity, Activity::Read);
    assert!(error.starts_with("offset 0: "), "{error}");
    (b, log)
}

#[tokio::test(start_paused = true)]
async fn a_failed_read_is_reported_and_cured_without_another_reader() {
    let t = Tiered::new();
    let (b, log) = with_failed_read(&t).await;
    t.set_down(false);
    cured(&b, &log).await;
}

#[tokio::test(start_paused = true)]
async fn deleting_the_unreadable_records_ends_the_failure() {
    let t = Tiered::new();
    let (b, log) = with_failed_read(&t).await;
    log.advance_log_start(Offset(PER_LEDGER), crate::permit()).await.unwrap();
    let reads_fail = || lasting(&b).iter().any(|(activity, _)| *activity == Activity::Read);
    tick_until(&b, &log, "the end of the failure", || !reads_fail()).await;
}

#[tokio::test(start_paused = true)]
async fn a_write_that_no_bookie_confirms_is_reported_until_it_is_acknowledged() {
    let cluster = Cluster::new();
    let b = cluster.broker(1);
    let log = cluster.serve(&b).await;
    produce(&log, "first").await;
    cluster.hold_adds(true);
    let pending = submit(&log, batch(&["second"], None)).await;
    assert_eq!(reported(&b, &log).await.0, Activity::Write);
    cluster.hold_adds(false);
    assert_eq!(pending.await.unwrap().base_offset, Offset(1));
    cured(&b, &log).await;
}
