//! The writes of one request share their topic, their grant and their memory.

use std::collections::HashMap;

use allocation_counter::measure;
use tidemill_broker_core::{PendingWrite, api::Flow};

use crate::{
    harness::{Cluster, eventually},
    merging::single,
    queues::{Node, ctx},
};

const PARTITIONS: u32 = 64;

/// Submits one small batch to every partition. Returns `None` until the node serves them all.
async fn submit(node: &Node, is_group: bool) -> Option<Vec<PendingWrite>> {
    let writes = node.core.writes();
    let group = writes.new_group((0..PARTITIONS).map(|_| 100));
    let ctx = ctx();
    let mut pending = Vec::new();
    for partition in 0..PARTITIONS {
        let request = single("t", partition, "value".to_owned());
        let submitted = if is_group {
            writes.submit_in_group(&ctx, &group, request, Flow::Implicit)
        } else {
            writes.submit_produce(&ctx, request, Flow::Implicit)
        };
        pending.push(submitted.await.ok()?);
    }
    Some(pending)
}

async fn finish(node: &Node, pending: Vec<PendingWrite>) {
    for write in pending {
        node.core.writes().finish_produce(write).await.unwrap();
    }
}

#[test]
fn a_request_locks_the_memory_budget_and_looks_its_topic_up_once_for_all_its_batches() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let cluster = runtime.block_on(Cluster::start(3));
    let node = runtime.block_on(Node::start(&cluster, "a"));
    runtime.block_on(async {
        node.core.admin().create_topic(&ctx(), "t", PARTITIONS, &HashMap::new(), false).await.unwrap();
        finish(&node, eventually("all partitions", async || submit(&node, true).await).await).await;
    });
    // The lowest count of several requests is the one without background work.
    let [(single_locks, single_allocations), (locks, allocations)] = [false, true].map(|is_group| {
        let mut lowest = (u64::MAX, u64::MAX);
        for _ in 0..20 {
            let before = node.core.memory().locks();
            let mut pending = None;
            let allocations = measure(|| pending = runtime.block_on(submit(&node, is_group))).count_total;
            runtime.block_on(finish(&node, pending.unwrap()));
            lowest = (lowest.0.min(node.core.memory().locks() - before), lowest.1.min(allocations));
        }
        lowest
    });
    let batches = u64::from(PARTITIONS);
    assert!(locks <= batches / 10 && single_locks >= 2 * batches, "{locks} locks, and {single_locks} alone");
    // Each lookup copies the topic's name at least once.
    assert!(allocations + batches <= single_allocations, "{allocations}, and {single_allocations} alone");
    runtime.block_on(async {
        node.kill().await;
        cluster.stop().await;
    });
}
