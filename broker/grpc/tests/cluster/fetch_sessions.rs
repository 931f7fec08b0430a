//! A fetch in a session costs what it returns.

use std::collections::HashMap;

use allocation_counter::measure;
use tidemill_broker_core::{
    FetchSession, ReadPosition, SessionTopic,
    api::{ExpiredProducer, FetchRequest, Payload, ProduceRequest},
};
use tidemill_types::{Epoch, Offset};

use crate::{
    harness::{Cluster, batch, eventually, values},
    queues::{Node, ctx},
};

fn seek(session: &mut FetchSession, topic: &str, partition: u32, offset: i64) {
    let position = ReadPosition { epoch: Epoch(0), offset: Offset(offset), max_bytes: 0 };
    session.set((SessionTopic::Name(topic.into()), partition), topic, position);
}

/// The partitions of the response, and the number of their batches.
async fn fetch(node: &Node, session: &mut FetchSession) -> Vec<(u32, usize)> {
    let (found, _) =
        node.core.reads().fetch_in_session(&ctx(), session, FetchRequest::default(), None).await.unwrap();
    found.iter().map(|(key, found)| (key.1, found.batches.len())).collect()
}

/// A session at the start of a new topic, once all of its partitions are idle.
async fn idle_session(node: &Node, topic: &str, partitions: u32) -> FetchSession {
    node.core.admin().create_topic(&ctx(), topic, partitions, &HashMap::new(), false).await.unwrap();
    let mut session = node.core.reads().new_session(&ctx());
    (0..partitions).for_each(|partition| seek(&mut session, topic, partition, 0));
    assert!(session.reserve());
    eventually("all partitions to be idle", async || {
        fetch(node, &mut session).await.is_empty().then_some(())
    })
    .await;
    session
}

#[test]
fn idle_partitions_cost_a_fetch_no_allocations() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let cluster = runtime.block_on(Cluster::start(3));
    let node = runtime.block_on(Node::start(&cluster, "broker-0"));
    let [one, many] = [("narrow", 1), ("wide", 1_000)].map(|(topic, partitions)| {
        let mut session = runtime.block_on(idle_session(&node, topic, partitions));
        let write = ProduceRequest {
            topic: topic.to_owned(),
            topic_id: None,
            partition: Some(0),
            epoch: Epoch(0),
            payload: Payload::Batches(batch(&values("v", 1), None)),
            expired_producer: ExpiredProducer::Refuse,
            routed_over: 0,
        };
        let allocations = (0..20).map(|offset| {
            seek(&mut session, topic, 0, offset);
            assert_eq!(runtime.block_on(fetch(&node, &mut session)), []);
            runtime.block_on(node.core.writes().produce(&ctx(), write.clone())).unwrap();
            measure(|| assert_eq!(runtime.block_on(fetch(&node, &mut session)), [(0, 1)])).count_total
        });
        // The others include background work, or the periodic read of all partitions.
        allocations.min().unwrap()
    });
    assert!(many <= 2 * one, "{many} allocations with 1,000 partitions, and {one} with one");
    runtime.block_on(async {
        node.handle.stop().await;
        cluster.stop().await;
    });
}
