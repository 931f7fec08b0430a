//! Space comes back in the state topic and in topics that delete on acknowledgement.

use tidemill_broker_core::api::{CommitRequest, Isolation, LedgerQuery, OffsetQuery, PartitionRef};
use tidemill_group::Committed;
use tidemill_partition_log::OffsetSpec;
use tidemill_types::{Epoch, GroupName};

use super::*;

async fn log_start(p: &Pair, topic: &str) -> Option<i64> {
    let (spec, isolation) = (OffsetSpec::Earliest, Isolation::default());
    let query =
        OffsetQuery { topic: topic.into(), topic_id: None, partition: 0, epoch: Epoch(0), spec, isolation };
    for node in [&p.a, &p.b] {
        if let Ok(found) =
            node.core.reads().list_offsets(&ctx(), vec![query.clone()]).await.unwrap().remove(0)
        {
            return found.offset.map(|offset| offset.0);
        }
    }
    None
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_replaces_the_events_before_it() {
    let p = Pair::start().await;
    p.a.create("q", &[LONG]).await;
    p.a.send("q", &["job"; 100]).await;
    // Each release stores its error, which fills the state topic quickly.
    let release = Settlement::Release { delay: None, error: Some("e".repeat(1_000)), not_started: false };
    for _ in 0..45 {
        p.a.settle_all("q", &p.a.receive("q", 100).await, release.clone()).await;
    }
    let leased = p.a.receive("q", 40).await;
    eventually("a snapshot", async || log_start(&p, "__queue_state").await.filter(|start| *start > 0)).await;
    p.a.settle_all("q", &leased[..10], Settlement::Acknowledge).await;

    let p = p.crash(1).await;
    let stats = p.b.stats("q").await;
    assert_eq!((stats.available, stats.in_flight, stats.acknowledged), (60, 30, 10));
    assert!(p.b.receive("q", 100).await.iter().all(|m| m.deliveries == 46));
    p.b.settle_all("q", &leased[10..], Settlement::Extend { lease: None }).await;
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_records_are_deleted_also_after_a_stuck_message() {
    let p = Pair::start().await;
    let topic_config = [("roll.bytes".to_owned(), "1048576".to_owned())].into();
    p.a.core
        .queues()
        .admin()
        .create_queue(&ctx(), QueueSpec { topic_config, ..spec("q", &[LONG]) })
        .await
        .unwrap();
    p.a.create("slow", &[LONG, (keys::TOPICS, "q"), (keys::FILTER_KEY, "slow")]).await;
    p.a.send("q", &["done"]).await;
    p.a.send_all("q", vec![keyed("slow", "stuck")]).await;
    p.a.settle_all("q", &p.a.receive("q", 10).await, Settlement::Acknowledge).await;
    let large = "x".repeat(600 << 10);
    for _ in 0..20 {
        p.a.send("q", &[&large]).await;
        p.b.settle("q", &p.b.next("q").await, Settlement::Acknowledge).await.unwrap();
    }
    eventually("the first record to go", async || log_start(&p, "q").await.filter(|start| *start == 1)).await;
    let stored = async || {
        let query =
            LedgerQuery { ledger: None, topic: Some("q".into()), partition: None, after: None, limit: 0 };
        let ledgers = p.a.core.admin().list_ledgers(&ctx(), &query).await.unwrap();
        ledgers.iter().filter_map(|ledger| ledger.length).sum::<u64>()
    };
    eventually("less than a ledger to be left", async || (stored().await < 1 << 20).then_some(())).await;

    let p = p.crash(1).await;
    let stuck = p.a.receive("slow", 10).await;
    assert_eq!((bodies(&stuck), stuck[0].offset.0), (vec!["stuck"], 1));
    assert_eq!(p.a.receive("q", 10).await, []);
    p.a.settle_all("slow", &stuck, Settlement::Acknowledge).await;
    eventually("the rest to go", async || log_start(&p, "q").await.filter(|start| *start > 1)).await;
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_records_stay_until_a_group_has_read_them() {
    let p = Pair::start().await;
    let topic_config = [("roll.bytes".to_owned(), "1048576".to_owned())].into();
    let queue = QueueSpec { topic_config, ..spec("q", &[LONG]) };
    p.a.core.queues().admin().create_queue(&ctx(), queue).await.unwrap();
    let large = "x".repeat(600 << 10);
    for _ in 0..6 {
        p.a.send("q", &[&large]).await;
    }
    let commit = async |offset| {
        let partition = PartitionRef { topic: "q".into(), topic_id: None, partition: 0 };
        let offsets = vec![(partition, Committed { offset, ..Committed::default() })];
        let request = CommitRequest { group: GroupName::new("g").unwrap(), member: None, number: 0, offsets };
        eventually("a commit", async || {
            for node in [&p.a, &p.b] {
                if let Ok([Ok(_)]) =
                    node.core.groups().commit_offsets(&ctx(), request.clone()).await.as_deref()
                {
                    return Some(());
                }
            }
            None
        })
        .await;
    };
    commit(1).await;
    let mut messages = Vec::new();
    for _ in 0..6 {
        messages.push(p.b.next("q").await);
    }
    p.b.settle_all("q", &messages, Settlement::Acknowledge).await;
    let start_after = async |old| {
        eventually("records to go", async || log_start(&p, "q").await.filter(|start| *start > old)).await
    };
    assert_eq!(start_after(0).await, 1);
    commit(2).await;
    assert_eq!(start_after(1).await, 2);
    p.stop().await;
}
