//! Retention, truncation and topic deletion delete objects, and the cleaner removes orphans.

use tidemill_offload::Operation;
use tidemill_partition_log::GapKind;
use tidemill_types::Offset;

use super::*;

/// Six ledgers in a manifest, and two more in the chain.
async fn offloaded(t: &Tiered) -> (Broker, Arc<PartitionLog>) {
    let (b, log) = t.serve(1, topic(&[])).await;
    t.fill(&log, 8).await;
    t.drain(&b, &log).await;
    t.clean(&b).await;
    assert_eq!(t.objects(), (8, 1));
    (b, log)
}

#[tokio::test(start_paused = true)]
async fn redpanda_27952_a_truncation_inside_a_manifest_deletes_its_ledgers_and_stays() {
    let t = Tiered::new();
    let (b, log) = offloaded(&t).await;
    log.delete_records(Offset(15), crate::permit()).await.unwrap();
    idle(&b, &log, 3).await;
    t.clean(&b).await;
    assert_eq!(t.objects(), (6, 1));
    t.fill(&log, 4).await;
    t.drain(&b, &log).await;
    let (_b, log) = t.serve(2, topic(&[])).await;
    let gap = log.read(Offset(0), 1).await.unwrap().gap.unwrap();
    assert_eq!((gap.kind, gap.to), (GapKind::Trimmed, Offset(15)));
    assert_eq!(t.cluster.dump(&log).await, expected(15..72));
}

#[tokio::test(start_paused = true)]
async fn retention_by_size_and_time_counts_the_ledgers_of_a_manifest() {
    let t = Tiered::new();
    let (b, log) = offloaded(&t).await;
    let last = t.record().segments[1];
    log.set_config(Arc::new(TopicConfig { retention_bytes: Some(3 * last.length), ..topic(&[]) }));
    idle(&b, &log, 5).await;
    t.clean(&b).await;
    assert_eq!((log.log_start(), t.objects()), (Offset(30), (3, 1)));
    assert_eq!(t.cluster.dump(&log).await, expected(30..48));

    log.set_config(Arc::new(TopicConfig { retention_ms: Some(1_000), ..topic(&[]) }));
    b.meta.confirmed.store(last.last_append_ms + 1_000, Ordering::SeqCst);
    idle(&b, &log, 5).await;
    t.clean(&b).await;
    assert_eq!((log.log_start(), t.objects()), (Offset(48), (0, 0)));
}

#[tokio::test(start_paused = true)]
async fn pulsar_13526_a_deletion_that_fails_is_not_forgotten() {
    let t = Tiered::new();
    let (b, log) = offloaded(&t).await;
    log.abandon();
    b.meta.send(crate::permit().delete_topic(t.cluster.partition.topic)).unwrap();
    let left = b.ctx.tier.leftover().await.unwrap();
    assert!(left.objects == 3 && left.bytes > 0, "{left:?}");
    for faults in [
        Faults { down: true, ..Faults::default() },
        Faults { lose_response_permille: 1_000, ..Faults::default() },
    ] {
        t.store.set_faults(faults);
        b.ctx.tier.delete_garbage(Revision(u64::MAX), crate::permit()).await.unwrap_err();
        assert_eq!(b.ctx.tier.leftover().await.unwrap(), left);
    }
    t.set_down(false);
    t.clean(&b).await;
    assert_eq!(t.objects(), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn an_object_stays_while_the_newest_catalog_names_it() {
    let t = Tiered::new();
    let (b, log) = offloaded(&t).await;
    let catalog = t.cluster.quorum.state.lock().revision();
    log.delete_records(Offset(42), crate::permit()).await.unwrap();
    b.ctx.tier.delete_garbage(catalog, crate::permit()).await.unwrap();
    assert_eq!(t.objects(), (8, 1));
    let newer = t.cluster.quorum.state.lock().revision();
    b.ctx.tier.delete_garbage(newer, crate::permit()).await.unwrap();
    assert_eq!(t.objects(), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn kafka_15817_the_orphan_scan_deletes_only_old_objects_that_nothing_names() {
    let t = Tiered::new();
    let (b, log) = offloaded(&t).await;
    // The first ledger's upload completes once more after it was deleted.
    let before = t.store.objects();
    log.delete_records(Offset(6), crate::permit()).await.unwrap();
    idle(&b, &log, 3).await;
    t.clean(&b).await;
    let needed = t.store.objects();
    before.into_iter().for_each(|(name, bytes)| t.store.replace(&name, bytes));
    assert_eq!(t.objects(), (8, 2));

    b.meta.confirmed.store(1, Ordering::SeqCst);
    b.ctx.tier.delete_orphans(|_| false, b.ctx.tier.permit_sweep(false).unwrap()).await.unwrap();
    b.meta.confirmed.store(i64::MAX, Ordering::SeqCst);
    b.ctx.tier.delete_orphans(|_| true, b.ctx.tier.permit_sweep(false).unwrap()).await.unwrap();
    assert_eq!(t.objects(), (8, 2), "too young, then protected");
    b.ctx.tier.delete_orphans(|_| false, b.ctx.tier.permit_sweep(false).unwrap()).await.unwrap();
    assert_eq!(t.store.objects(), needed);
}

#[tokio::test(start_paused = true)]
async fn pulsar_13219_a_truncation_during_an_upload_leaves_no_object_and_no_failure() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[])).await;
    t.fill(&log, 2).await;
    t.store.set_faults(Faults { latency: Duration::from_secs(2), ..Faults::default() });
    tick_until(&b, &log, "an upload", || t.record().upload.is_some()).await;
    log.delete_records(Offset(6), crate::permit()).await.unwrap();
    t.drain(&b, &log).await;
    t.clean(&b).await;
    assert_eq!((t.objects(), failures(&b)), ((1, 0), 0));
    assert_eq!(t.cluster.dump(&log).await, expected(6..12));
}

#[tokio::test(start_paused = true)]
async fn restate_5054_a_read_whose_object_is_deleted_under_it_ends_with_a_gap() {
    let t = Tiered::new();
    offloaded(&t).await;
    let (b, log) = t.serve(2, topic(&[])).await;
    let gets = t.store.requests(Operation::Get);
    t.store.set_faults(Faults { latency: Duration::from_secs(60), ..Faults::default() });
    let read = tokio::spawn({
        let log = log.clone();
        async move { log.read(Offset(0), 1).await }
    });
    // The manifest has arrived, and the first ledger is requested.
    crate::cluster::until(&log, "the manifest", || t.store.requests(Operation::Get) > gets).await;
    t.set_down(false);
    log.delete_records(Offset(42), crate::permit()).await.unwrap();
    t.clean(&b).await;
    let read = read.await.unwrap().unwrap();
    assert_eq!(read.gap.map(|gap| (gap.kind, gap.to)), Some((GapKind::Trimmed, Offset(42))));
}
