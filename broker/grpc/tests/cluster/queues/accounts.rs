//! Every message is accounted for, and a command that succeeds has done all of its work.

use std::collections::HashMap;

use tidemill_broker_core::api::{
    DeletedTopic, DeletionSpec, FetchPartition, FetchRequest, QueueAccounts, QueueTally, Record,
};
use tidemill_client::{Client, ClientConfig, SendRecord, TransactionConfig};
use tidemill_types::Offset;

use super::*;

impl Node {
    async fn accounts(&self, queue: &str) -> QueueAccounts {
        self.core.queues().admin().queue_accounts(&ctx(), queue).await.unwrap().1
    }

    async fn publish(&self, topic: &str, keys: &[&str]) {
        let record = |key: &&str| Record { key: Some((*key).to_owned().into()), ..Record::default() };
        let published = self.core.messages().publish(&ctx(), topic, keys.iter().map(record).collect()).await;
        assert!(published.unwrap().iter().all(|record| record.offset.is_ok()));
    }

    async fn truncate(&self, topic: &str) {
        self.core.admin().delete_records(&ctx(), topic, 0, None).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_topic_deletes_is_counted_whether_or_not_the_queue_has_read_it() {
    let p = Pair::start().await;
    p.a.core.admin().create_topic(&ctx(), "events", 1, &HashMap::new(), false).await.unwrap();
    p.a.create("early", &[(keys::TOPICS, "events")]).await;
    p.a.publish("events", &["a", "a", "a"]).await;
    p.a.truncate("events").await;
    p.a.create("late", &[(keys::TOPICS, "events"), (keys::FILTER_KEY, "a")]).await;
    p.a.publish("events", &["a", "a", "b"]).await;
    assert_eq!(p.b.core.queues().admin().purge_queue(&ctx(), "late").await.unwrap(), 2);
    let late = QueueTally { accepted: 3, filtered: 1, purged: 2, ..QueueTally::default() };
    assert_eq!(p.a.accounts("late").await, QueueAccounts { tally: late, ..QueueAccounts::default() });
    let early = p.b.accounts("early").await;
    assert_eq!(
        (early.accepted(), early.stats.available, early.stats.dropped, early.tally.deleted),
        (6, 3, 3, 3)
    );

    p.a.core.admin().delete_topic(&ctx(), "events").await.unwrap();
    p.a.stats_when("early", |s| s.dropped == 6).await;
    let p = p.crash(1).await;
    let early = p.b.accounts("early").await;
    assert_eq!((early.accepted(), early.stats.available, early.tally.deleted), (6, 0, 6));
    assert_eq!(p.a.accounts("late").await.tally, late);
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_delays_later_messages_and_stops_a_purge() {
    let p = Pair::start().await;
    p.a.create("q", &[LONG]).await;
    let client = Client::connect(ClientConfig::new([p.a.handle.addr().to_string()])).await.unwrap();
    let mut transaction = client.transactional_producer(TransactionConfig::new("t")).await.unwrap();
    let topic = transaction.producer().topic("q").await.unwrap();
    let record = SendRecord::new(None, Some(b"in a transaction"));
    transaction.producer().send(&topic, record).await.unwrap().await.unwrap();
    p.a.send("q", &["ordinary"]).await;
    let open = p.b.accounts("q").await;
    assert_eq!((open.accepted(), open.stats.available, open.stats.delayed, open.blocked), (2, 0, 2, 2));

    let impatient = ctx().with_deadline(Deadline::within(Duration::from_secs(4)));
    assert_eq!(
        refusal(p.b.core.queues().admin().purge_queue(&impatient, "q").await).0,
        ErrorCode::WrongState
    );
    transaction.abort().await.unwrap();
    assert_eq!(p.b.core.queues().admin().purge_queue(&ctx(), "q").await.unwrap(), 1);
    // Neither the aborted record nor the marker is a message.
    let tally = QueueTally { accepted: 1, purged: 1, ..QueueTally::default() };
    assert_eq!(p.a.accounts("q").await, QueueAccounts { tally, ..QueueAccounts::default() });
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_is_there_at_once_and_its_redrive_is_hidden_from_other_readers() {
    let p = Pair::start().await;
    let settings = [LONG, (keys::TOPICS, "orders"), (keys::DEAD_LETTER_TOPIC, "dead")];
    p.a.core.admin().create_topic(&ctx(), "orders", 1, &HashMap::new(), false).await.unwrap();
    p.a.create("mail", &settings).await;
    p.a.send("mail", &["order"]).await;
    assert_eq!(p.a.receive("dead", 1).await, []);
    p.a.settle("mail", &p.a.next("mail").await, Settlement::Reject { error: None }).await.unwrap();
    assert_eq!(p.b.stats("dead").await.available, 1);
    assert_eq!(p.b.core.queues().admin().redrive_queue(&ctx(), "dead", None, None).await.unwrap(), 1);
    assert_eq!(p.b.next("mail").await.offset, Offset(1));
    let dead = p.b.accounts("dead").await;
    assert_eq!((dead.accepted(), dead.tally.redriven), (1, 1));

    let mut fetched = Vec::new();
    for node in [&p.a, &p.b] {
        let browsed =
            node.core.reads().browse_records(&ctx(), "orders", 0, Offset(0), 1 << 20).await.unwrap();
        assert_eq!((browsed.records.len(), browsed.next_offset), (1, Offset(2)));
        for ctx in [ctx(), forwarded_ctx()] {
            let partitions = vec![FetchPartition { topic: "orders".into(), ..FetchPartition::default() }];
            let response =
                node.core.reads().fetch(&ctx, FetchRequest { partitions, ..FetchRequest::default() }).await;
            let served = response.unwrap().partitions.into_iter().filter(|found| found.error.is_none());
            fetched.extend(served.map(|found| (found.batches.len(), found.next_offset.0)));
        }
    }
    assert_eq!(fetched, [(1, 2), (2, 2)], "the owner shows the second batch only to another broker");

    p.a.core.queues().admin().delete_queue(&ctx(), "mail").await.unwrap();
    p.a.create("mail", &settings).await;
    let again = p.b.accounts("mail").await;
    assert_eq!((again.accepted(), again.stats.available), (1, 1));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_counts_what_was_sent_just_before_its_topic_is_deleted() {
    let p = Pair::start().await;
    for (topic, queue) in [("removed", "q"), ("restorable", "r")] {
        p.a.core.admin().create_topic(&ctx(), topic, 1, &HashMap::new(), false).await.unwrap();
        p.a.create(queue, &[(keys::TOPICS, topic)]).await;
    }
    p.a.send("q", &["1", "2", "3"]).await;
    p.b.core.queues().admin().delete_topic(&ctx(), "removed").await.unwrap();
    assert_eq!(p.a.accounts("q").await.accepted(), 3);
    p.a.stats_when("q", |s| s.dropped == 3).await;

    p.a.send("r", &["1", "2"]).await;
    let deletion = DeletionSpec {
        name: "restorable".into(),
        claim_uid: None,
        purge_after_ms: 3_600_000,
        only_if_empty: false,
        protect_queue: None,
    };
    // The quorum refuses this until it knows the time.
    let deleted = eventually("the deletion", async || {
        p.b.core
            .queues()
            .admin()
            .delete_topics(&ctx(), vec![deletion.clone()], false)
            .await
            .unwrap()
            .remove(0)
            .ok()
    })
    .await;
    assert!(matches!(deleted, DeletedTopic::Deleted(_)));
    let kept = p.a.accounts("r").await;
    assert_eq!((kept.accepted(), kept.stats.available), (2, 2));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_a_queue_cannot_read_count_as_dropped_with_their_topic() {
    // With a second broker, the deletion can make the coordinator move, which may leave these records uncounted.
    let cluster = Cluster::start(3).await;
    let a = Node::start(&cluster, "a").await;
    a.core.admin().create_topic(&ctx(), "events", 1, &HashMap::new(), false).await.unwrap();
    a.create("q", &[(keys::TOPICS, "events")]).await;
    a.send("q", &["read"]).await;
    let client = Client::connect(ClientConfig::new([a.handle.addr().to_string()])).await.unwrap();
    let transaction = client.transactional_producer(TransactionConfig::new("t")).await.unwrap();
    let topic = transaction.producer().topic("events").await.unwrap();
    let record = SendRecord::new(None, Some(b"in a transaction"));
    transaction.producer().send(&topic, record).await.unwrap().await.unwrap();
    a.send("q", &["blocked", "blocked"]).await;

    a.core.queues().admin().delete_topic(&ctx(), "events").await.unwrap();
    a.stats_when("q", |s| s.dropped > 0).await;
    let all = a.accounts("q").await;
    assert_eq!((all.accepted(), all.stats.dropped, all.tally.deleted), (4, 4, 4));
    a.kill().await;
    cluster.stop().await;
}
