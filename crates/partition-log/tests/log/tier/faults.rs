//! The bucket and the broker fail.

use tidemill_partition_log::{FetchError, ForceCloseError, force_close};
use tidemill_types::Offset;

use super::*;
use crate::quorum::Fault;

/// A new owner finishes the work, reads everything, and leaves exactly the objects that are needed.
async fn recovers(t: &Tiered, ledgers: usize) {
    t.set_down(false);
    let (b, log) = t.serve(9, topic(&[])).await;
    t.drain(&b, &log).await;
    idle(&b, &log, 100).await;
    t.clean(&b).await;
    // A second upload of a ledger can fail before its first object passes a check after all. The metadata then still names the
    // second one, until the partition's next upload makes it garbage.
    let record = t.record();
    let second = record.upload.filter(|key| key.ledger.is_some_and(|l| record.segment(l).is_some()));
    let is_second = |key: &ObjectKey| matches!(key, ObjectKey::Ledger { attempt, .. } if second.is_some_and(|s| s.id == *attempt));
    assert_eq!(t.objects(), (ledgers + t.store.keys().into_iter().filter(is_second).count(), 1));
    assert_eq!(t.cluster.dump(&log).await, expected(0..PER_LEDGER * i64::try_from(ledgers).unwrap()));
}

#[tokio::test(start_paused = true)]
async fn the_broker_is_killed_before_each_command() {
    // Three commands for each ledger, and two for the manifest.
    for commands in 0..14 {
        let t = Tiered::new();
        let (b, log) = t.serve(1, topic(&[])).await;
        t.fill(&log, 4).await;
        b.meta.left.store(commands, Ordering::SeqCst);
        tick_until(&b, &log, "the kill", || b.meta.offline.load(Ordering::SeqCst)).await;
        log.abandon();
        recovers(&t, 4).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_command_loses_its_response_or_never_arrives() {
    for fault in [Fault::AppliedUnheard, Fault::Lost] {
        for n in 0..14 {
            let t = Tiered::new();
            let (b, log) = t.serve(1, topic(&[])).await;
            t.fill(&log, 4).await;
            // The fault is armed once the command before it has been applied.
            let (meta, collect) = (b.meta.clone(), t.cluster.quorum.watcher.lock().take().unwrap());
            let armed = std::sync::Once::new();
            let arm = move || {
                if meta.sent.lock().iter().filter(|kind| **kind == "tier").count() == n {
                    armed.call_once(|| meta.fault("tier", fault));
                }
            };
            arm();
            *t.cluster.quorum.watcher.lock() = Some(Box::new(move |state| {
                collect(state);
                arm();
            }));
            t.drain(&b, &log).await;
            assert_eq!(failures(&b), 1, "{fault:?} at command {n}");
            recovers(&t, 4).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn ownership_moves_during_an_upload() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[])).await;
    t.fill(&log, 4).await;
    t.store.set_faults(Faults { latency: Duration::from_secs(60), ..Faults::default() });
    tick_until(&b, &log, "an upload", || t.record().upload.is_some()).await;
    let stale = t.record().upload.unwrap().id;
    // The old owner's PUT completes while the new one is at work.
    recovers(&t, 4).await;
    assert!(
        t.store
            .keys()
            .iter()
            .all(|key| !matches!(key, ObjectKey::Ledger { attempt, .. } if *attempt == stale))
    );
    assert_eq!(log.state(), tidemill_partition_log::LogState::Dropped);
}

#[tokio::test(start_paused = true)]
async fn a_bucket_that_throttles_damages_and_loses_responses_never_returns_wrong_records() {
    for seed in 0..4 {
        let t = Tiered::new();
        let (b, log) = t.serve(1, topic(&[])).await;
        t.store.set_faults(Faults {
            latency: Duration::from_millis(50),
            fail_permille: 150,
            lose_response_permille: 150,
            corrupt_permille: 100,
            truncate_permille: 100,
            seed,
            ..Faults::default()
        });
        t.fill(&log, 8).await;
        t.drain(&b, &log).await;
        assert!(failures(&b) > 0);
        for (n, value) in expected(0..48) {
            let read = loop {
                match log.read(Offset(n), 1).await {
                    Err(FetchError::Unavailable(_)) => {}
                    result => break result.unwrap(),
                }
            };
            assert!(read.gap.is_none() && read.batches[0].bytes.windows(40).any(|w| w == value.as_bytes()));
        }
        recovers(&t, 8).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_object_that_was_damaged_since_its_upload_is_replaced_before_the_bookies_drop_it() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[("local.retention.ms", "-1")])).await;
    t.fill(&log, 4).await;
    idle(&b, &log, 3).await;
    let old = t.record().segments;
    let objects = t.store.objects().into_iter().filter(|(name, _)| name.starts_with("data/"));
    for (n, (name, bytes)) in objects.enumerate() {
        // Half are truncated. The others have an intact footer and a flipped bit in a record.
        let mut bytes = bytes.to_vec();
        if n % 2 == 0 {
            bytes.pop();
        } else {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
        }
        t.store.replace(&name, bytes.into());
    }
    log.set_config(Arc::new(topic(&[])));
    tick_until(&b, &log, "new uploads", || failures(&b) > 0).await;
    assert!(t.record().segments.iter().zip(&old).all(|(new, old)| new.object.id != old.object.id));
    recovers(&t, 4).await;
}

#[tokio::test(start_paused = true)]
async fn an_offloaded_ledger_outlives_its_bookies_and_a_lost_one_does_not_block_the_others() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[("local.retention.ms", "-1")])).await;
    t.fill(&log, 1).await;
    idle(&b, &log, 3).await;
    t.fill(&log, 2).await;
    for ledger in &t.ledgers()[..2] {
        t.cluster.network.bookies.iter().for_each(|bookie| bookie.collect(ledger.id));
    }
    idle(&b, &log, 3).await;
    assert_eq!(log.read(Offset(0), 1 << 20).await.unwrap().next_offset, Offset(6));
    let status = log.tier_status().await.unwrap();
    assert_eq!((status.offloaded_end, status.pending_ledgers, t.objects()), (Offset(6), 1, (2, 0)));
    assert!(status.error.unwrap().contains("cannot upload ledger"));
}

#[tokio::test(start_paused = true)]
async fn an_offloaded_ledger_cannot_be_declared_lost() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[("local.retention.ms", "-1")])).await;
    t.fill(&log, 1).await;
    for local in [1, 0] {
        idle(&b, &log, 3).await;
        assert_eq!(t.local(), local);
        let (view, ledger) = (t.cluster.quorum.view(t.cluster.partition), t.ledgers()[0].id);
        assert_eq!(force_close(&b.ctx, &view, ledger).await, Err(ForceCloseError::Offloaded(ledger)));
        log.set_config(Arc::new(topic(&[])));
    }
}
