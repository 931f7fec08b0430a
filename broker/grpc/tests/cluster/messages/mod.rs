//! The Messages service with three brokers.

mod bad_input;
mod consume;
mod cuts;
mod dead_letters;
mod failover;
mod filter;
mod growth;
mod keyless;
mod membership;
mod pattern;
mod pause;
mod pipelined;
mod publish;
mod publisher;
mod rebalance;
mod redrive;
mod renewal;
mod replay;
mod resumption;
mod retries;
mod session;
mod streams;
mod transactions;
mod transform;
mod usage;
mod window;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidemill_broker::BrokerConfig;
use tidemill_proto::v1::{self, groups_client::GroupsClient, messages_client::MessagesClient};
use tonic::{Streaming, transport::Channel};

use self::session::{Session, acting, processed, streamed, streamed_batches};
use crate::harness::{Broker, Cluster, eventually, within};

const TOPIC: &str = "t";
const GROUP: &str = "g";
const PARTITIONS: u32 = 6;

type Stream = Streaming<v1::ConsumeResponse>;

/// Three brokers that each own two partitions of [`TOPIC`].
struct Three {
    cluster: Cluster,
    brokers: Vec<Broker>,
}

impl Three {
    async fn start() -> Self {
        let cluster = Cluster::start(3).await;
        let mut brokers = Vec::new();
        for name in ["a", "b", "c"] {
            let b =
                cluster.start_broker(BrokerConfig { internal_partitions: 1, ..cluster.config(name) }).await;
            within("a broker", b.sup.health().ready()).await;
            brokers.push(b);
        }
        brokers[0].create(TOPIC, PARTITIONS, &[]).await;
        let even = |owners: &[String]| {
            brokers.iter().all(|b| owners.iter().filter(|o| **o == b.address).count() == 2)
        };
        for b in &brokers {
            b.owners_when(TOPIC, even).await;
        }
        Self { cluster, brokers }
    }

    /// Removes the group's coordinator from `brokers`.
    async fn take_coordinator(&mut self) -> Broker {
        let address = coordinator(&self.brokers[0]).await;
        let index = self.brokers.iter().position(|b| b.address == address).unwrap();
        self.brokers.remove(index)
    }

    async fn stop(self) {
        for b in self.brokers {
            b.kill().await;
        }
        self.cluster.stop().await;
    }
}

fn stub(b: &Broker) -> MessagesClient<Channel> {
    MessagesClient::new(b.channel())
}

fn record(key: impl Into<Bytes>, value: impl Into<Bytes>) -> v1::Record {
    v1::Record { key: Some(key.into()), value: Some(value.into()), ..Default::default() }
}

/// Records whose values are the numbers of `range`, over 50 keys.
fn numbered(range: std::ops::Range<usize>) -> Vec<v1::Record> {
    range.map(|n| record(format!("key-{}", n % 50), n.to_string())).collect()
}

fn to_topic(topic: &str, records: Vec<v1::Record>) -> v1::PublishRequest {
    v1::PublishRequest { topic: topic.into(), records, ..Default::default() }
}

async fn publish(b: &Broker, records: Vec<v1::Record>) -> Vec<v1::PublishResult> {
    let response = stub(b).publish(to_topic(TOPIC, records)).await.unwrap().into_inner();
    assert_eq!(response.failed, 0, "{response:?}");
    response.results
}

fn alone() -> v1::ConsumeRequest {
    v1::ConsumeRequest { topics: vec![TOPIC.into()], ..Default::default() }
}

fn in_group() -> v1::ConsumeRequest {
    v1::ConsumeRequest { group: GROUP.into(), ..alone() }
}

async fn consume(b: &Broker, request: v1::ConsumeRequest) -> Stream {
    stub(b).consume(request).await.unwrap().into_inner()
}

async fn next(stream: &mut Stream) -> v1::ConsumeResponse {
    within("a response", stream.message()).await.unwrap().unwrap()
}

/// The next `count` records, and the token that commits them.
async fn receive(stream: &mut Stream, count: usize) -> (Vec<v1::ConsumedRecord>, Vec<u8>) {
    let (mut records, mut token) = (Vec::new(), Vec::new());
    while records.len() < count {
        let response = next(stream).await;
        records.extend(response.records);
        token = response.token;
    }
    assert_eq!(records.len(), count);
    (records, token)
}

async fn commit(b: &Broker, token: Vec<u8>) -> Vec<v1::RefusedPartition> {
    stub(b).commit(v1::CommitRequest { token }).await.unwrap().into_inner().refused
}

fn number(r: &v1::ConsumedRecord) -> usize {
    std::str::from_utf8(r.value.as_ref().unwrap()).unwrap().parse().unwrap()
}

/// Asserts that `records` are exactly those of [`numbered`], each key in order.
#[track_caller]
fn assert_numbered(records: &[v1::ConsumedRecord], range: std::ops::Range<usize>) {
    let mut last = BTreeMap::new();
    for r in records {
        assert!(last.insert(r.key.clone(), number(r)) < Some(number(r)), "out of order: {r:?}");
    }
    assert_eq!(records.iter().map(number).collect::<BTreeSet<_>>(), range.collect());
}

async fn coordinator(b: &Broker) -> String {
    let request = v1::FindCoordinatorRequest { group: GROUP.into() };
    eventually("a coordinator", async || {
        GroupsClient::new(b.channel()).find_coordinator(request.clone()).await.ok()
    })
    .await
    .into_inner()
    .address
}

/// The group's description, once it `fits`.
async fn group_when(
    b: &Broker,
    fits: impl Fn(&v1::DescribeGroupResponse) -> bool,
) -> v1::DescribeGroupResponse {
    eventually("the group", async || {
        let endpoint = tidemill_runtime::net::endpoint(&coordinator(b).await).unwrap();
        let mut groups = GroupsClient::new(tidemill_runtime::net::lazy(&endpoint));
        let described = groups.describe_group(v1::DescribeGroupRequest { group: GROUP.into() }).await.ok()?;
        Some(described.into_inner()).filter(&fits)
    })
    .await
}

async fn stable_with(b: &Broker, members: usize) -> v1::DescribeGroupResponse {
    group_when(b, |g| g.members.len() == members && g.summary.as_ref().unwrap().state == "stable").await
}
