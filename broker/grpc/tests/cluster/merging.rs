//! Small batches are merged for a consumer that asks for it, within its limits, and never with a damaged byte.

use std::collections::HashMap;

use tidemill_broker::BrokerConfig;
use tidemill_broker_core::api::{
    ExpiredProducer, FetchPartition, FetchRequest, FetchedPartition, Payload, ProduceRequest,
};
use tidemill_offload::MemoryStore;
use tidemill_record::{Limits, check_stored, records};
use tidemill_types::{Epoch, Offset};

use crate::{
    harness::{Cluster, batch, eventually, values, within},
    queues::{Node, ctx},
};

const COUNT: usize = 40;

/// A request for one batch with one record.
pub(crate) fn single(topic: &str, partition: u32, value: String) -> ProduceRequest {
    ProduceRequest {
        topic: topic.to_owned(),
        topic_id: None,
        partition: Some(partition),
        epoch: Epoch(0),
        payload: Payload::Batches(batch(&[value], None)),
        expired_producer: ExpiredProducer::Refuse,
        routed_over: 0,
    }
}

/// Creates a topic with [`COUNT`] single records, each in its own entry.
async fn fill(node: &Node, topic: &str) {
    node.core.admin().create_topic(&ctx(), topic, 1, &HashMap::new(), false).await.unwrap();
    served(node, topic, 0).await;
    for value in values(topic, COUNT) {
        node.core.writes().produce(&ctx(), single(topic, 0, value)).await.unwrap();
    }
}

/// Waits until the node serves a topic that ends at `end`, without reading a record.
async fn served(node: &Node, topic: &str, end: usize) {
    eventually("the partition", async || fetch(node, topic, end, 0).await.error.is_none().then_some(()))
        .await;
}

pub(crate) async fn fetch(node: &Node, topic: &str, offset: usize, max_bytes: u32) -> FetchedPartition {
    let offset = Offset(offset as i64);
    let partitions = vec![FetchPartition { topic: topic.into(), offset, max_bytes, ..Default::default() }];
    let request = FetchRequest { partitions, merge_batches: true, ..FetchRequest::default() };
    node.core.reads().fetch(&ctx(), request).await.unwrap().partitions.remove(0)
}

/// The values of batches whose checksums are right.
pub(crate) fn verified(found: &FetchedPartition) -> Vec<String> {
    let mut all = Vec::new();
    for batch in &found.batches {
        check_stored(&batch.bytes, &Limits::DEFAULT).unwrap();
        let values = records(&batch.bytes, &Limits::DEFAULT).unwrap().map(|r| r.unwrap().value.unwrap());
        all.extend(values.map(|value| String::from_utf8_lossy(&value).into_owned()));
    }
    all
}

/// Reads a topic until its end or an error, and returns the values and the number of their batches.
async fn replay(node: &Node, topic: &str) -> (Vec<String>, usize) {
    let mut all = Vec::new();
    let mut batches = 0;
    within("the end of a replay", async {
        while all.len() < COUNT {
            let found = fetch(node, topic, all.len(), 0).await;
            all.extend(verified(&found));
            batches += found.batches.len();
            if found.error.is_some() {
                break;
            }
        }
    })
    .await;
    (all, batches)
}

/// Waits until the whole topic arrives in merged batches.
async fn merged(node: &Node, topic: &str) {
    let found = eventually("merged batches", async || {
        let (found, batches) = replay(node, topic).await;
        (found.len() == COUNT && batches < COUNT / 2).then_some(found)
    });
    assert_eq!(found.await, values(topic, COUNT));
}

/// Replaces a broker by one whose caches are empty.
async fn restart(node: Node, config: BrokerConfig) -> Node {
    within("a drain", node.handle.stop()).await;
    node.kill().await;
    Node::start_with(config).await
}

fn position(bytes: &[u8], value: &str) -> Option<usize> {
    bytes.windows(value.len()).position(|window| window == value.as_bytes())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_fetch_that_asks_for_it_gets_merged_batches_and_a_topic_can_refuse() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    fill(&node, "t").await;
    merged(&node, "t").await;

    let middle = fetch(&node, "t", 7, 0).await;
    assert_eq!((middle.batches.len(), middle.batches[0].base_offset), (1, Offset(7)));
    assert_eq!(verified(&middle), values("t", COUNT)[7..]);
    let small = fetch(&node, "t", 0, 1_500).await;
    assert!(small.batches.len() == 1 && small.batches[0].bytes.len() <= 1_500, "{small:?}");
    assert_eq!(verified(&small), values("t", usize::try_from(small.next_offset.0).unwrap()));
    assert_eq!(verified(&fetch(&node, "t", 3, 1).await), ["t-3"]);

    let partitions = vec![FetchPartition { topic: "t".into(), ..FetchPartition::default() }];
    let request = FetchRequest { partitions, ..FetchRequest::default() };
    let stored = node.core.reads().fetch(&ctx(), request).await.unwrap().partitions.remove(0).batches;
    assert_eq!(stored.len(), COUNT);
    let off = HashMap::from([("fetch.merge.batches".to_owned(), "false".to_owned())]);
    node.core.admin().alter_topic(&ctx(), "t", None, &off).await.unwrap();
    eventually("the stored batches", async || {
        (fetch(&node, "t", 0, 0).await.batches == stored).then_some(())
    })
    .await;
    node.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_bit_in_a_block_from_the_bucket_is_never_merged() {
    let cluster = Cluster::start(3).await;
    let store = MemoryStore::named("merging");
    let config = |name: &str| BrokerConfig {
        offload: Some(store.location().to_string()),
        offload_deletion_lag_ms: 0,
        ..cluster.config(name)
    };
    let node = Node::start_with(config("a")).await;
    fill(&node, "cold").await;
    let tiers = async |upload| node.core.offload().partition_tiers(&ctx(), "cold", 0, upload).await.unwrap();
    tiers(true).await;
    eventually("the bookies to drop the records", async || {
        (tiers(false).await.local_start == COUNT as i64).then_some(())
    })
    .await;
    let node = restart(node, config("b")).await;
    served(&node, "cold", COUNT).await;

    let mut objects = store.objects().into_iter();
    let (at, name, intact) =
        objects.find_map(|(name, bytes)| Some((position(&bytes, "cold-30")?, name, bytes))).unwrap();
    let mut damaged = intact.to_vec();
    damaged[at] ^= 4;
    store.replace(&name, damaged.into());
    let (found, _) = replay(&node, "cold").await;
    assert!(values("cold", 30).starts_with(&found), "{found:?}");

    store.replace(&name, intact);
    merged(&node, "cold").await;
    node.kill().await;
    cluster.stop().await;
}
