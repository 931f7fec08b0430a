//! A coordinator under load.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use tidemill_broker::BrokerConfig;
use tidemill_proto::v1::{self, groups_client::GroupsClient};
use tonic::{Status, transport::Channel};

use crate::harness::{Cluster, within};

/// Clients that commit one offset after the other. Two suffice: while one is served another one comes.
const BUSY: usize = 4;

fn join(member: &str, session_timeout_ms: u32) -> v1::JoinGroupRequest {
    v1::JoinGroupRequest {
        group: "g".into(),
        member: member.into(),
        subscription: Some(v1::Subscription { topics: vec!["t".into()], pattern: String::new() }),
        session_timeout_ms,
        ..v1::JoinGroupRequest::default()
    }
}

async fn commit(mut stub: GroupsClient<Channel>, group: String) -> Result<(), Status> {
    let offsets = vec![v1::OffsetToCommit { topic: "t".into(), ..v1::OffsetToCommit::default() }];
    let request = v1::CommitOffsetsRequest { group, offsets, ..v1::CommitOffsetsRequest::default() };
    stub.commit_offsets(request).await.map(drop)
}

/// There is always another operation that waits: sessions end all the same, and partitions that are added reach members.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_of_commits_keeps_a_coordinator_from_nothing_else() {
    let c = Cluster::start(3).await;
    // All groups have one coordinator.
    let b = c.start_broker(BrokerConfig { internal_partitions: 1, ..c.config("a") }).await;
    within("a broker", b.sup.health().ready()).await;
    b.create("t", 1, &[]).await;
    let stub = GroupsClient::new(b.channel());
    // The first one makes the topic of the coordinators.
    within("a coordinator", async { while commit(stub.clone(), "busy".into()).await.is_err() {} }).await;

    let (stop, commits) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let busy = (0..BUSY).map(|n| {
        let (stub, stop, commits) = (stub.clone(), stop.clone(), commits.clone());
        tokio::spawn(async move {
            while !stop.load(Ordering::Relaxed) {
                commit(stub.clone(), format!("busy-{n}")).await.unwrap();
                commits.fetch_add(1, Ordering::Relaxed);
            }
        })
    });
    let busy: Vec<_> = busy.collect();
    let mut stub = stub;
    let silent = stub.join_group(join("silent", 500)).await.unwrap().into_inner();
    assert_eq!(silent.assigned.len(), 1);
    let mut heir = stub.join_group(join("heir", 600_000)).await.unwrap().into_inner();
    assert!(heir.assigned.is_empty());
    for partitions in 1..4 {
        if partitions > 1 {
            let name = "t".to_owned();
            b.admin()
                .alter_topic(v1::AlterTopicRequest { name, partitions, ..Default::default() })
                .await
                .unwrap();
        }
        within("all partitions", async {
            while heir.assigned.len() < partitions as usize {
                let beat = v1::HeartbeatRequest {
                    group: "g".into(),
                    member: "heir".into(),
                    epoch: heir.epoch,
                    ..v1::HeartbeatRequest::default()
                };
                heir = stub.heartbeat(beat).await.unwrap().into_inner();
            }
        })
        .await;
    }
    assert!(busy.iter().all(|t| !t.is_finished()));
    stop.store(true, Ordering::Relaxed);
    for t in busy {
        t.await.unwrap();
    }
    assert!(commits.load(Ordering::Relaxed) > BUSY as u64);
    b.kill().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_counts_the_partitions_that_have_no_commit() {
    let c = Cluster::start(3).await;
    let b = c.broker("a").await;
    b.create("t", 3, &[]).await;
    for (partition, count) in [(0, 2), (2, 5)] {
        let records = vec![v1::Record::default(); count];
        let request = v1::ProduceRequest {
            topic: "t".into(),
            partition: Some(partition),
            records,
            ..Default::default()
        };
        b.producer().produce(request).await.unwrap();
    }
    let mut stub = GroupsClient::new(b.channel());
    within("a commit", async { while commit(stub.clone(), "g".into()).await.is_err() {} }).await;
    let described =
        stub.describe_group(v1::DescribeGroupRequest { group: "g".into() }).await.unwrap().into_inner();
    let rows: Vec<_> = described.offsets.iter().map(|o| (o.partition, o.committed, o.lag)).collect();
    assert_eq!(rows, [(0, 0, 2), (1, -1, 0), (2, -1, 5)]);
    b.stop().await;
    c.stop().await;
}
