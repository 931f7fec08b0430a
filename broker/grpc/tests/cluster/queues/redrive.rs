//! A redrive returns a message as it was first sent, and stays within the length limit of its destination.

use tidemill_broker_core::api::{BrowseQueueRequest, SkipReason};

use super::*;
use crate::merging;

const REJECT: Settlement = Settlement::Reject { error: None };

impl Node {
    async fn redrive(&self, queue: &str, to: Option<&str>) -> u64 {
        self.core.queues().admin().redrive_queue(&ctx(), queue, to, None).await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_gets_its_key_back_after_several_exchanges() {
    let p = Pair::start().await;
    let to = |queue| [LONG, (keys::DEAD_LETTER_EXCHANGE, ""), (keys::DEAD_LETTER_KEY, queue)];
    p.a.create("last", &[LONG]).await;
    p.a.create("second", &to("last")).await;
    p.a.create("first", &to("second")).await;
    let keys = [Some(&b"order-7"[..]), Some(b"\xff"), None];
    let sent = keys.map(|key| OutgoingMessage { key: key.map(Into::into), priority: 2, ..message("job") });
    p.a.send_all("first", sent.into()).await;
    let originals = p.b.receive("first", 3).await;
    p.b.settle_all("first", &originals, REJECT).await;
    p.a.stats_when("second", |s| s.available == 3).await;
    p.b.settle_all("second", &p.b.receive("second", 3).await, REJECT).await;
    p.a.stats_when("last", |s| s.available == 3).await;

    assert_eq!(p.b.redrive("last", None).await, 3);
    let visible = |m: &ReceivedMessage| {
        (m.id.clone(), m.key.clone(), m.headers.clone(), m.priority, m.sent_ms, m.dead_letter.clone())
    };
    let back = p.a.receive("second", 3).await;
    assert_eq!(
        back.iter().map(visible).collect::<Vec<_>>(),
        originals.iter().map(visible).collect::<Vec<_>>()
    );
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redriven_message_stays_hidden_between_merged_batches() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    node.create("jobs", &[LONG, (keys::DEAD_LETTER_TOPIC, "dead")]).await;
    let sent = crate::harness::values("job", 20);
    for (n, body) in sent.iter().enumerate() {
        node.send("jobs", &[body]).await;
        if n == 9 {
            node.settle("jobs", &node.next("jobs").await, REJECT).await.unwrap();
            node.stats_when("dead", |s| s.available == 1).await;
            assert_eq!(node.redrive("dead", None).await, 1);
        }
    }
    let found = eventually("merged batches", async || {
        Some(merging::fetch(&node, "jobs", 0, 0).await).filter(|found| found.batches.len() < sent.len())
    });
    let found = found.await;
    assert_eq!(merging::verified(&found), sent);
    assert_eq!(found.batches.iter().map(|batch| batch.base_offset.0).collect::<Vec<_>>(), [0, 11]);
    node.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_leaves_what_its_destination_has_no_room_for() {
    let p = Pair::start().await;
    let limits: [&[(&str, &str)]; 4] = [
        &[(keys::MAX_LENGTH, "5")],
        &[(keys::MAX_LENGTH_BYTES, "5")],
        &[(keys::MAX_LENGTH, "5"), (keys::OVERFLOW, "reject-publish")],
        &[(keys::MAX_LENGTH, "5"), (keys::OVERFLOW, "reject-publish-dlx")],
    ];
    for (i, limit) in limits.into_iter().enumerate() {
        let (jobs, dead) = (&format!("jobs-{i}"), &format!("dead-{i}"));
        p.a.create(jobs, &[&[LONG, (keys::DEAD_LETTER_TOPIC, dead.as_str())], limit].concat()).await;
        for part in [["a", "b", "c", "d"], ["e", "f", "g", "h"], ["i", "j", "k", "l"]] {
            p.a.send(jobs, &part).await;
            p.a.settle_all(jobs, &p.a.receive(jobs, 4).await, REJECT).await;
        }
        p.a.stats_when(dead, |s| s.available == 12).await;
        p.a.send(jobs, &["w"]).await;

        let (one, other) = tokio::join!(p.a.redrive(dead, None), p.b.redrive(dead, None));
        assert_eq!((one + other, p.b.redrive(dead, Some(jobs)).await), (4, 0), "{limit:?}");
        assert_eq!(p.a.core.queues().admin().count_remaining(&ctx(), dead).await, Some(8));
        assert_eq!(bodies(&p.a.receive(jobs, 10).await), ["w", "a", "b", "c", "d"]);

        let request = BrowseQueueRequest { queue: dead.clone(), from: None, max_messages: 6, max_bytes: 0 };
        let page = p.a.core.queues().consumers().browse_queue(&ctx(), request).await.unwrap();
        let positions: Vec<String> = page.messages.into_iter().map(|m| m.position).collect();
        let moved = p.b.core.queues().admin().redrive_messages(&ctx(), dead, &positions, None).await.unwrap();
        assert_eq!(moved, [&[Ok(()); 5][..], &[Err(SkipReason::NoDestination)]].concat());
        assert_eq!(bodies(&p.a.receive(jobs, 10).await), ["e", "f", "g", "h", "i"]);
        let stats = p.a.stats(jobs).await;
        assert_eq!((stats.dead_lettered, stats.dropped), (12, 0));
    }
    p.stop().await;
}
