//! What survives the loss of brokers.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

/// Bugs 29, 32, 34, 37 and 38, with real brokers.
#[tokio::test(flavor = "multi_thread")]
async fn leases_counts_acknowledgements_and_delays_survive_a_crash() {
    let p = Pair::start().await;
    p.a.create("q", &[LONG]).await;
    p.a.send("q", &["acknowledged", "leased", "released"]).await;
    p.a.send_all(
        "q",
        vec![OutgoingMessage { delay: Some(Duration::from_secs(3_600)), ..message("delayed") }],
    )
    .await;
    let first = p.b.receive("q", 10).await;
    p.b.settle("q", &first[0], Settlement::Acknowledge).await.unwrap();
    p.b.settle("q", &first[2], RELEASE).await.unwrap();
    p.a.send("q", &["new"]).await;
    let before = p.a.stats("q").await;

    let p = p.crash(1).await;
    assert_eq!(p.a.stats("q").await, before);
    let second = p.b.receive("q", 10).await;
    assert_eq!(
        (bodies(&second), second[0].deliveries, second[1].deliveries),
        (vec!["released", "new"], 2, 1)
    );
    assert_eq!(p.a.settle("q", &first[1], Settlement::Extend { lease: None }).await, Ok(()));
    assert_eq!(p.a.settle("q", &first[2], Settlement::Acknowledge).await, Err(ErrorCode::ReceiptExpired));
    p.stop().await;
}

/// Bugs 31, 36 and 39: sends, deliveries and moves continue while brokers come and go.
#[tokio::test(flavor = "multi_thread")]
async fn bug_39_every_job_ends_done_or_dead_once_while_brokers_are_replaced() {
    const JOBS: usize = 120;
    let Pair { cluster, a, mut b } = Pair::start().await;
    let settings = [LONG, (keys::MAX_DELIVERIES, "3"), (keys::DEAD_LETTER_TOPIC, "dead")];
    a.core
        .queues()
        .admin()
        .create_queue(&ctx(), QueueSpec { partitions: 4, ..spec("jobs", &settings) })
        .await
        .unwrap();
    let is_poison = |body: &str| body.ends_with('0');
    let mut deliveries = BTreeMap::<String, Vec<u32>>::new();
    for round in 0..3 {
        let work = async {
            for job in (0..JOBS / 3).map(|i| (round * JOBS / 3 + i).to_string()) {
                a.send_all("jobs", vec![keyed(&job, &job)]).await;
                for _ in 0..if is_poison(&job) { 3 } else { 1 } {
                    let m = a.next("jobs").await;
                    let body = String::from_utf8(m.body.to_vec()).unwrap();
                    let how = if is_poison(&body) { RELEASE } else { Settlement::Acknowledge };
                    deliveries.entry(body).or_default().push(m.deliveries);
                    // A repeated release can find that the first one has already moved the message.
                    assert!(matches!(
                        a.settle("jobs", &m, how).await,
                        Ok(()) | Err(ErrorCode::ReceiptExpired)
                    ));
                }
            }
        };
        let replace = async {
            match round {
                1 => b.handle.stop().await,
                _ => b.sup.stop().await,
            }
            Node::start(&cluster, &format!("b{round}")).await
        };
        let ((), next) = tokio::join!(work, replace);
        b = next;
    }
    assert_eq!(deliveries.len(), JOBS);
    assert!(
        deliveries.iter().all(|(job, counts)| *counts == [1, 2, 3][..if is_poison(job) { 3 } else { 1 }])
    );
    let stats = b.stats_when("jobs", |s| s.moving == 0).await;
    assert_eq!(stats, QueueStats { acknowledged: 108, dead_lettered: 12, ..QueueStats::default() });
    let dead = b.receive("dead", 1_000).await;
    assert_eq!((dead.len(), bodies(&dead).into_iter().collect::<BTreeSet<_>>().len()), (12, 12));
    Pair { cluster, a, b }.stop().await;
}
