//! Reads across manifests, objects and bookies.

use tidemill_offload::Operation;
use tidemill_partition_log::{FetchError, OffsetSpec};
use tidemill_types::{CleanupPolicy, Offset};

use super::*;
use crate::{
    cluster::{batch, produce},
    compaction::{keyed, passes},
};

/// Offsets 0 to 17 are in a manifest, 18 to 29 in objects, 30 to 41 in sealed ledgers that are not uploaded yet.
async fn all_tiers(t: &Tiered) -> (Broker, Arc<PartitionLog>) {
    let (b, log) = t.serve(1, topic(&[])).await;
    t.fill(&log, 5).await;
    t.drain(&b, &log).await;
    t.fill(&log, 2).await;
    assert!(t.has_manifest());
    (b, log)
}

async fn at_time(log: &Arc<PartitionLog>, ms: i64) -> Result<Option<i64>, FetchError> {
    Ok(log.list_offset(OffsetSpec::Timestamp(ms)).await?.map(|found| found.offset.0))
}

#[tokio::test(start_paused = true)]
async fn every_offset_and_time_is_found_in_both_directions() {
    let t = Tiered::new();
    all_tiers(&t).await;
    let (_b, log) = t.serve(2, topic(&[])).await;
    for n in (0..42).rev().chain(0..42) {
        let read = log.read(Offset(n), 1).await.unwrap();
        assert_eq!((read.batches[0].base_offset, read.gap), (Offset(n), None));
        assert_eq!(at_time(&log, NOW_MS + n).await, Ok(Some(n)));
    }
    assert_eq!((at_time(&log, 0).await, at_time(&log, NOW_MS + 42).await), (Ok(Some(0)), Ok(None)));
    log.delete_records(Offset(8), crate::permit()).await.unwrap();
    assert_eq!(at_time(&log, 0).await, Ok(Some(8)));
    assert_eq!(t.cluster.dump(&log).await, expected(8..42));
}

#[tokio::test(start_paused = true)]
async fn a_repeated_lookup_by_time_asks_neither_the_quorum_nor_the_bucket() {
    let t = Tiered::new();
    let (b, log) = all_tiers(&t).await;
    for n in [2, 20, 32] {
        assert_eq!(at_time(&log, NOW_MS + n).await, Ok(Some(n)));
        let gets = t.store.requests(Operation::Get);
        b.meta.offline.store(true, Ordering::SeqCst);
        assert_eq!(at_time(&log, NOW_MS + n + 1).await, Ok(Some(n + 1)));
        b.meta.offline.store(false, Ordering::SeqCst);
        assert_eq!(t.store.requests(Operation::Get), gets);
    }
}

#[tokio::test(start_paused = true)]
async fn takeovers_writes_and_hot_reads_do_not_need_the_bucket() {
    let t = Tiered::new();
    all_tiers(&t).await;
    t.set_down(true);
    let (b, log) = t.serve(2, topic(&[])).await;
    assert_eq!(produce(&log, "new").await, Offset(42));
    idle(&b, &log, 5).await;
    assert_eq!(log.read(Offset(30), 1).await.unwrap().batches[0].base_offset, Offset(30));
    assert_eq!(at_time(&log, NOW_MS + 31).await, Ok(Some(31)));
    for cold in [0, 25] {
        let error = log.read(Offset(cold), 1).await.unwrap_err();
        assert!(
            matches!(&error, FetchError::Unavailable(why) if why.contains("injected failure")),
            "{error}"
        );
    }
    assert!(b.ctx.tier.counters().read_failures.load(Ordering::Relaxed) > 0);
    assert!(log.tier_status().await.unwrap().error.is_some());
    assert_eq!(t.local(), 2);

    t.set_down(false);
    t.drain(&b, &log).await;
    assert_eq!(log.tier_status().await.unwrap().error, None);
    assert_eq!(t.cluster.dump(&log).await[..42], expected(0..42));
}

#[tokio::test(start_paused = true)]
async fn pulsar_17516_21737_a_cached_handle_follows_its_ledger_into_an_object_and_a_manifest() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[])).await;
    t.fill(&log, 3).await;
    // These open handles on the bookies and read nothing ahead.
    for n in [1, 7, 13] {
        assert_eq!(at_time(&log, NOW_MS + n).await, Ok(Some(n)));
    }
    t.drain(&b, &log).await;
    assert_eq!(log.read(Offset(7), 1).await.unwrap().batches[0].base_offset, Offset(7));
    t.fill(&log, 1).await;
    t.drain(&b, &log).await;
    assert!(t.has_manifest());
    assert_eq!(t.cluster.dump(&log).await, expected(0..24));
}

#[tokio::test(start_paused = true)]
async fn kafka_14727_an_object_is_not_read_before_its_upload_is_recorded() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[])).await;
    t.fill(&log, 1).await;
    t.store.set_faults(Faults { lose_response_permille: 1_000, ..Faults::default() });
    tick_until(&b, &log, "a failed upload", || failures(&b) > 0).await;
    let gets = t.store.requests(Operation::Get);
    assert_eq!(t.cluster.dump(&log).await, expected(0..6));
    assert_eq!((t.store.requests(Operation::Get), t.local()), (gets, 1));
}

#[tokio::test(start_paused = true)]
async fn a_sequential_reader_prefetches_the_next_ledger() {
    let t = Tiered::new();
    all_tiers(&t).await;
    let (b, log) = t.serve(2, topic(&[("offload.enabled", "false")])).await;
    log.read(Offset(0), 1 << 20).await.unwrap();
    idle(&b, &log, 1).await;
    t.set_down(true);
    assert_eq!(log.read(Offset(6), 1 << 20).await.unwrap().next_offset, Offset(12));
}

#[tokio::test(start_paused = true)]
async fn automq_205_the_producer_state_survives_when_all_records_have_left_the_bookies() {
    let t = Tiered::new();
    let (_b, log) = t.serve(1, topic(&[])).await;
    let retry = || vec![batch(&["once"], Some((7, 0, 0)))];
    log.produce(retry()).await.unwrap();
    let (b, log) = t.serve(2, topic(&[])).await;
    t.drain(&b, &log).await;
    t.set_down(true);
    let (_b, log) = t.serve(3, topic(&[])).await;
    let again = log.produce(retry()).await.unwrap();
    assert_eq!((again.base_offset, again.duplicate), (Offset(0), true));
}

#[tokio::test(start_paused = true)]
async fn a_chain_that_is_only_in_the_bucket_opens_and_continues() {
    let t = Tiered::new();
    let (_b, log) = all_tiers(&t).await;
    log.abandon();
    t.cluster.quorum.state.lock().keep_only_offloaded();
    let (b, log) = t.serve(2, topic(&[])).await;
    assert_eq!(log.high_watermark(), Offset(30));
    t.fill(&log, 1).await;
    t.drain(&b, &log).await;
    assert_eq!(t.cluster.dump(&log).await, expected(0..36));
}

#[tokio::test(start_paused = true)]
async fn a_broker_without_the_bucket_says_so() {
    let t = Tiered::new();
    all_tiers(&t).await;
    let log = t.cluster.serve(&t.cluster.broker(2)).await;
    for cold in [0, 25] {
        let error = log.read(Offset(cold), 1).await.unwrap_err();
        assert!(matches!(&error, FetchError::Unavailable(why) if why.contains("--offload")), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn pulsar_11211_compaction_rewrites_manifests_and_objects_and_keeps_every_key() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[])).await;
    for ledger in 0..6 {
        for (key, n) in [(format!("own-{ledger}"), 2 * ledger), ("shared".to_owned(), 2 * ledger + 1)] {
            log.produce(vec![keyed(&[(&key, Some(&n.to_string()))], None)]).await.unwrap();
        }
        t.seal(&log).await;
    }
    t.drain(&b, &log).await;
    assert!(t.has_manifest());
    let mut compacted = topic(&[]);
    compacted.cleanup.policy = CleanupPolicy::Compact;
    log.set_config(Arc::new(compacted.clone()));
    b.ctx.tier.hold_compaction(true);
    idle(&b, &log, 5).await;
    assert!(t.has_manifest(), "compaction waits for a catalog");
    b.ctx.tier.hold_compaction(false);
    passes(&b, &log, 1).await;
    t.drain(&b, &log).await;
    t.clean(&b).await;
    assert_eq!(t.objects(), (1, 0));
    let (_b, log) = t.serve(2, compacted).await;
    assert_eq!(t.cluster.dump(&log).await, [0, 2, 4, 6, 8, 10, 11].map(|n| (n, n.to_string())));
}

#[tokio::test(start_paused = true)]
async fn a_compaction_whose_keys_run_out_inside_a_manifest_replaces_all_of_it() {
    let mut t = Tiered::new();
    // 56 keys fit at once.
    t.cluster.config.compaction_keys_bytes = 1;
    let (b, log) = t.serve(1, topic(&[])).await;
    for n in 0..160 {
        log.produce(vec![keyed(&[(&format!("key-{}", n % 100), Some(&n.to_string()))], None)]).await.unwrap();
        if n % 20 == 19 {
            t.seal(&log).await;
        }
    }
    t.drain(&b, &log).await;
    let mut compacted = topic(&[]);
    compacted.cleanup.policy = CleanupPolicy::Compact;
    compacted.cleanup.min_dirty_permille = Some(0);
    log.set_config(Arc::new(compacted));
    let is_clean = || log.describe().compaction.is_some_and(|c| c.clean_to == Offset(160));
    tick_until(&b, &log, "a clean log", is_clean).await;
    t.drain(&b, &log).await;
    assert!(!t.has_manifest());
    assert_eq!(t.cluster.dump(&log).await, (60..160).map(|n| (n, n.to_string())).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_ledger_of_several_parts_and_blocks_reads_back_from_any_offset() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[])).await;
    let mut written = Vec::new();
    for n in 0..36 {
        let batch = batch(&[&format!("{n:08}").repeat(64 << 10)], None);
        written.push(batch.bytes.clone());
        log.produce(vec![batch]).await.unwrap();
    }
    t.seal(&log).await;
    t.drain(&b, &log).await;
    assert!(t.record().segments[0].object.size > 16 << 20);
    for n in [35, 17, 0].into_iter().chain(0..36) {
        let read = log.read(Offset(n), 1).await.unwrap();
        assert!(read.batches[0].bytes == written[usize::try_from(n).unwrap()], "offset {n}");
    }
}
