//! The partitions of a consumer that is behind take turns, and those at the tail are in every response.

use std::collections::HashMap;

use tidemill_broker_core::{
    Rotation,
    api::{FetchPartition, FetchRequest},
};

use crate::{
    harness::{Cluster, eventually},
    merging::single,
    queues::{Node, ctx},
};

/// The partitions before this one have 2 MB each.
const TAIL: u32 = 6;

/// A fetch from the start of all partitions.
fn request(min_bytes: u32, max_bytes: u32) -> FetchRequest {
    let partition = |partition| FetchPartition { topic: "t".into(), partition, ..FetchPartition::default() };
    let partitions = (0..=TAIL).map(partition).collect();
    FetchRequest { partitions, min_bytes, max_bytes, ..FetchRequest::default() }
}

/// The number of batches of each partition.
async fn fetch(node: &Node, request: FetchRequest, rotation: Option<&Rotation>) -> Vec<usize> {
    let response = node.core.reads().fetch_in_turn(&ctx(), request, rotation).await.unwrap();
    response.partitions.iter().map(|found| found.batches.len()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_has_full_reads_of_a_few_partitions_within_the_limits_of_its_fetch() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    node.core.admin().create_topic(&ctx(), "t", TAIL + 1, &HashMap::new(), false).await.unwrap();
    eventually("all partitions", async || {
        let response = node.core.reads().fetch(&ctx(), request(0, 0)).await.unwrap();
        response.partitions.iter().all(|found| found.error.is_none()).then_some(())
    })
    .await;
    for partition in (0..TAIL).cycle().take(16 * TAIL as usize) {
        node.core.writes().produce(&ctx(), single("t", partition, "v".repeat(128_000))).await.unwrap();
    }
    node.core.writes().produce(&ctx(), single("t", TAIL, "new".into())).await.unwrap();

    let rotation = Rotation::default();
    let in_turn =
        async |min_bytes, max_bytes| fetch(&node, request(min_bytes, max_bytes), Some(&rotation)).await;
    assert_eq!(in_turn(1, 50 << 20).await, [8, 8, 8, 8, 0, 0, 1]);
    assert_eq!(in_turn(1, 50 << 20).await, [8, 8, 0, 0, 8, 8, 1]);
    assert_eq!(in_turn(1, 300_000).await, [0, 0, 2, 0, 0, 0, 1]);
    // A batch that does not fit beside those of the tail comes first in the next response.
    assert_eq!(in_turn(1, 1_000).await, [0, 0, 0, 0, 0, 0, 1]);
    assert_eq!(in_turn(1, 1_000).await, [0, 0, 0, 1, 0, 0, 0]);
    assert_eq!(in_turn(5_000_000, 50 << 20).await, [8, 8, 8, 0, 8, 8, 1]);
    assert_eq!(fetch(&node, request(1, 50 << 20), None).await, [8, 8, 8, 8, 8, 8, 1]);
    node.kill().await;
    cluster.stop().await;
}
