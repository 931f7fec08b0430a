//! What a broker keeps of deleted queues. It runs alone on the test's thread, so that its tasks and its heap can be counted.

use futures::future::join_all;
use tokio::runtime::{Builder, Runtime};

use super::*;

/// Queues that exist at the same time.
const WAVE: usize = 10;
const WAVES: usize = 20;
/// The list of recent changes to the metadata is bounded, but grows by a few hundred bytes for each queue until it is full.
const MAX_BYTES_PER_QUEUE: i64 = 1_024;

/// Creates, uses and deletes one wave of queues. Each has the name of one in the wave before.
async fn churn(node: &Node) {
    let use_one = async |name: String| {
        node.create(&name, &[LONG, (keys::DEAD_LETTER_TOPIC, "dead"), (keys::MAX_LENGTH, "100")]).await;
        node.send(&name, &["acknowledged", "rejected", "left"]).await;
        for how in [Settlement::Acknowledge, Settlement::Reject { error: None }] {
            node.settle(&name, &node.next(&name).await, how).await.unwrap();
        }
        node.stats_when(&name, |stats| stats.dead_lettered == 1).await;
        node.core.queues().admin().delete_queue(&ctx(), &name).await.unwrap();
    };
    join_all((0..WAVE).map(|n| use_one(format!("q-{n}")))).await;
}

/// The bytes that the broker has allocated and not freed while `work` ran.
fn growth(runtime: &Runtime, work: impl Future<Output = ()>) -> i64 {
    allocation_counter::measure(|| runtime.block_on(Box::pin(work))).bytes_current
}

/// What the broker's caches hold. The dead letters stay in them, because their queue is not deleted.
fn cached(node: &Node) -> i64 {
    let text = node.metrics.encode();
    let caches = text
        .lines()
        .filter(|line| line.starts_with("tidemill_broker_memory_used") && line.contains("_cache\""));
    caches.map(|line| line.rsplit(' ').next().unwrap().parse::<i64>().unwrap()).sum()
}

#[test]
fn deleted_queues_leave_no_tasks_and_no_memory() {
    let others = Runtime::new().unwrap();
    let cluster = others.block_on(Cluster::start(3));
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let node = runtime.block_on(Box::pin(Node::start(&cluster, "a")));
    runtime.block_on(node.create("dead", &[]));
    // Buffers and connections reach their final size in these waves.
    (0..WAVES).for_each(|_| runtime.block_on(Box::pin(churn(&node))));
    let (tasks_before, cached_before) = (runtime.metrics().num_alive_tasks(), cached(&node));

    let mut bytes: i64 = (0..WAVES).map(|_| growth(&runtime, churn(&node))).sum();
    let queues = i64::try_from(WAVES * WAVE).unwrap();
    // Sweeps free some of it a few seconds later.
    for waited in 0.. {
        let tasks = runtime.metrics().num_alive_tasks().saturating_sub(tasks_before);
        let left = bytes - (cached(&node) - cached_before);
        if tasks < 4 * WAVE && left < queues * MAX_BYTES_PER_QUEUE {
            break;
        }
        assert!(waited < 600, "{queues} deleted queues have left {tasks} tasks and {left} bytes");
        bytes += growth(&runtime, async { tokio::time::sleep(Duration::from_millis(100)).await });
    }
    runtime.block_on(node.kill());
    others.block_on(cluster.stop());
}
