//! A bucket that is silent or slow holds up only the records that are in it.

use tidemill_broker_core::api::{FetchPartition, FetchRequest};
use tidemill_offload::{Faults, MemoryStore};

use super::*;

const SILENT: Duration = Duration::from_secs(3_600);

/// The topic `cold` has one record that is only in the bucket, and `hot` is empty. The queue `read` on both has read that
/// record, and the queue `unread` has not.
struct Tiered {
    cluster: Cluster,
    node: Node,
    store: MemoryStore,
}

impl Tiered {
    async fn start(name: &str) -> Self {
        let (cluster, store) = (Cluster::start(3).await, MemoryStore::named(name));
        let config = |name: &str| BrokerConfig {
            offload: Some(store.location().to_string()),
            offload_deletion_lag_ms: 0,
            ..cluster.config(name)
        };
        let first = Node::start_with(config("a")).await;
        first.create("cold", &[]).await;
        first.create("hot", &[]).await;
        first.create("read", &[LONG, (keys::TOPICS, "cold,hot")]).await;
        first.send("cold", &["old"]).await;
        first.stats_when("read", |stats| stats.available == 1).await;
        let tiers = async |upload| first.core.offload().partition_tiers(&ctx(), "cold", 0, upload).await;
        tiers(true).await.unwrap();
        eventually("the bookies to drop the record", async || {
            (tiers(false).await.unwrap().local_start == 1).then_some(())
        })
        .await;
        within("a drain", first.handle.stop()).await;
        first.kill().await;
        // Its caches are empty.
        let node = Node::start_with(config("b")).await;
        node.stats("read").await;
        Self { cluster, node, store }
    }

    fn set_latency(&self, latency: Duration) {
        self.store.set_faults(Faults { latency, ..Faults::default() });
    }

    /// The number of batches from the start of `cold` and of `hot`.
    async fn fetch(&self) -> Vec<usize> {
        let partition = |topic: &str| FetchPartition { topic: topic.into(), ..FetchPartition::default() };
        let partitions = vec![partition("cold"), partition("hot")];
        let request = FetchRequest { partitions, max_wait_ms: 60_000, ..FetchRequest::default() };
        let found = self.node.core.reads().fetch(&ctx(), request).await.unwrap().partitions;
        assert!(found.iter().all(|p| p.error.is_none()));
        found.iter().map(|p| p.batches.len()).collect()
    }

    async fn stop(self) {
        self.node.kill().await;
        self.cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn recent_records_reach_fetches_and_queues_while_the_bucket_is_silent() {
    let t = Tiered::start("silent").await;
    t.set_latency(SILENT);
    t.node.create("unread", &[LONG, (keys::TOPICS, "cold,hot")]).await;
    let (fetched, _) = tokio::join!(t.fetch(), t.node.send("hot", &["new"]));
    assert_eq!(fetched, [0, 1]);
    for queue in ["read", "unread"] {
        assert_eq!(t.node.next(queue).await.body, "new");
    }

    // Only the offloaded message is left. An error at the deadline would not reach the caller.
    eventually("a receive to name the bucket in time", async || {
        let ctx = ctx().with_deadline(Deadline::within(Duration::from_secs(1)));
        let request = ReceiveRequest { queue: "read".into(), ..ReceiveRequest::default() };
        let error = t.node.core.queues().consumers().receive_messages(&ctx, request).await.err()?;
        (error.to_string().contains("waiting for object storage") && !ctx.deadline.passed()).then_some(())
    })
    .await;
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offloaded_records_arrive_from_a_slow_bucket_although_every_fetch_finds_recent_ones() {
    let t = Tiered::start("slow").await;
    t.set_latency(Duration::from_millis(300));
    t.node.send("hot", &["new"]).await;
    eventually("the offloaded record", async || (t.fetch().await == [1, 1]).then_some(())).await;
    let mut received = [t.node.next("read").await.body, t.node.next("read").await.body];
    received.sort();
    assert_eq!(received, ["new", "old"]);
    t.stop().await;
}
