//! Any broker shows the sizes, lag, connections and workers of the whole cluster.

use std::sync::Arc;

use tidemill_broker::BrokerConfig;
use tidemill_meta_client::{RenewalReport, ReportSource};
use tidemill_proto::v1::{self, groups_client::GroupsClient, queues_client::QueuesClient};
use tidemill_types::{Endpoint, ErrorCode, Incarnation, MemberId, MemberRole, meta::MemberSpec};
use tonic::transport::Channel;
use uuid::Uuid;

use crate::harness::{Broker, Cluster, code, eventually, field, values, within};

async fn broker(c: &Cluster, name: &str) -> Broker {
    let b = c.start_broker(BrokerConfig { internal_partitions: 1, ..c.config(name) }).await;
    within("a broker", b.sup.health().ready()).await;
    b
}

fn sorted(column: &str, limit: u32) -> v1::ListQuery {
    v1::ListQuery { sort_by: column.into(), limit, ..v1::ListQuery::default() }
}

/// Writes to whichever broker owns the partition.
async fn write(brokers: &[Broker], topic: &str, partition: u32, records: usize) {
    eventually("a write", async || {
        for b in brokers {
            match b.produce(topic, partition, &values("v", records)).await {
                Ok(_) => return Some(()),
                // A repeated write would change the expected figures.
                Err(status) => assert_ne!(code(&status), ErrorCode::OutcomeUnknown),
            }
        }
        None
    })
    .await;
}

async fn commit(brokers: &[Broker], group: &str, topic: &str, offset: i64) {
    eventually("a commit", async || {
        for b in brokers {
            let offsets = vec![v1::OffsetToCommit { topic: topic.into(), offset, ..Default::default() }];
            let request = v1::CommitOffsetsRequest { group: group.into(), offsets, ..Default::default() };
            if let Ok(response) = GroupsClient::new(b.channel()).commit_offsets(request).await
                && response.get_ref().results[0].error.is_none()
            {
                return Some(());
            }
        }
        None
    })
    .await;
}

/// The topics from the largest to the smallest, once `count` of them are fully measured.
async fn by_size(b: &Broker, count: usize) -> Vec<v1::TopicStatistics> {
    eventually("all sizes", async || {
        let request = v1::ListTopicStatisticsRequest { query: Some(sorted("size", 0)) };
        let topics = b.admin().list_topic_statistics(request).await.unwrap().into_inner().topics;
        let is_measured = topics.iter().all(|t| t.measured_partitions == t.partitions);
        (topics.len() == count && is_measured).then_some(topics)
    })
    .await
}

async fn expect_lags(b: &Broker, topic: &str, expected: &[(&str, u64)]) {
    eventually("the lags", async || {
        let request = v1::ListGroupStatisticsRequest { query: Some(sorted("lag", 0)), topic: topic.into() };
        let groups = b.admin().list_group_statistics(request).await.ok()?.into_inner().groups;
        let found = groups.iter().map(|g| (g.name.as_str(), g.lag));
        let is_expected = found.eq(expected.iter().map(|&(name, lag)| (name, Some(lag))));
        is_expected.then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_are_sorted_by_size_and_groups_by_lag_on_every_broker() {
    let c = Cluster::start(3).await;
    let brokers = [broker(&c, "broker-0").await, broker(&c, "broker-1").await];
    for (topic, partitions) in [("empty", 1), ("large", 2), ("few", 1)] {
        brokers[0].create(topic, partitions, &[]).await;
    }
    for (topic, partition, records) in [("large", 0, 1_000), ("large", 1, 1_000), ("few", 0, 100)] {
        write(&brokers, topic, partition, records).await;
    }
    commit(&brokers, "a", "few", 40).await;
    commit(&brokers, "b", "few", 99).await;
    commit(&brokers, "b", "large", 700).await;
    for b in &brokers {
        let topics = by_size(b, 3).await;
        assert_eq!(topics.iter().map(|t| t.name.as_str()).collect::<Vec<_>>(), ["large", "few", "empty"]);
        assert!(topics[0].stored_bytes > 10_000, "{topics:?}");
        assert_eq!(topics[0].local_bytes, topics[0].stored_bytes);
        expect_lags(b, "", &[("b", 1_301), ("a", 60)]).await;
        expect_lags(b, "few", &[("a", 60), ("b", 1)]).await;
        expect_lags(b, "empty", &[]).await;
        eventually("the largest lags", async || {
            let lags: Vec<Option<u64>> = by_size(b, 3).await.iter().map(|t| t.largest_lag).collect();
            (lags == [Some(1_300), Some(60), None]).then_some(())
        })
        .await;
    }

    // The new owner knows the sizes of closed ledgers from the quorum.
    let [first, second] = brokers;
    second.stop().await;
    assert!(by_size(&first, 3).await[0].stored_bytes > 10_000);
    first.admin().delete_topic(v1::DeleteTopicRequest { name: "large".into() }).await.unwrap();
    assert_eq!(by_size(&first, 2).await[0].name, "few");
    expect_lags(&first, "", &[("a", 60), ("b", 1)]).await;

    for (query, name) in [(sorted("age", 0), "query.sort_by"), (sorted("", 1_001), "query.limit")] {
        let request = v1::ListTopicStatisticsRequest { query: Some(query) };
        assert_eq!(field(&first.admin().list_topic_statistics(request).await.unwrap_err()).0, name);
    }
    first.stop().await;
    c.stop().await;
}

async fn workers(b: &Broker) -> Option<Vec<v1::ClientConnection>> {
    let request = v1::ListWorkersRequest { queue: "jobs".into(), query: None };
    let response = b.admin().list_workers(request).await.ok()?.into_inner();
    response.summary?.missing.is_empty().then_some(response.connections)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_on_another_broker_is_listed_until_it_disconnects() {
    let c = Cluster::start(3).await;
    let (near, far) = (broker(&c, "broker-0").await, broker(&c, "broker-1").await);
    let channel = Channel::from_shared(format!("http://{}", far.address)).unwrap().connect().await.unwrap();
    let mut worker = QueuesClient::new(channel);
    worker.create_queue(v1::CreateQueueRequest { name: "jobs".into(), ..Default::default() }).await.unwrap();
    let messages = vec![v1::OutgoingMessage { body: "x".into(), ..Default::default() }; 3];
    worker.send(v1::SendRequest { queue: "jobs".into(), messages, publisher: None }).await.unwrap();
    let request = v1::ReceiveRequest {
        queue: "jobs".into(),
        wait_ms: 60_000,
        lease_ms: Some(3_600_000),
        ..Default::default()
    };
    assert_eq!(worker.receive(request).await.unwrap().into_inner().messages.len(), 1);

    let listed = eventually("a worker", async || workers(&near).await.filter(|all| !all.is_empty())).await;
    let [row] = listed.as_slice() else { panic!("{listed:?}") };
    assert_eq!(
        [row.broker.as_str(), row.protocol.as_str(), row.user.as_str()],
        ["broker-1", "grpc", "system:anonymous"]
    );
    eventually("its connection", async || {
        let query = v1::ListQuery { search: row.address.clone(), ..v1::ListQuery::default() };
        let response = near.admin().list_connections(v1::ListConnectionsRequest { query: Some(query) }).await;
        response.unwrap().into_inner().connections.into_iter().find(|c| c.broker == "broker-1")
    })
    .await;
    eventually("the queue's counts", async || {
        let request = v1::ListQueueStatisticsRequest { query: None, topic: "jobs".into() };
        let queue = near.admin().list_queue_statistics(request).await.ok()?.into_inner().queues.pop()?;
        ((queue.available, queue.in_flight) == (Some(2), Some(1)) && queue.stored_bytes? > 0).then_some(())
    })
    .await;

    drop(worker);
    eventually("no worker", async || workers(&near).await.filter(Vec::is_empty)).await;
    near.kill().await;
    far.kill().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_does_not_respond_is_named() {
    let c = Cluster::start(1).await;
    let b = broker(&c, "broker-0").await;
    // A member with a session, whose port closes every connection.
    let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let spec = MemberSpec {
        cluster: None,
        id: MemberId(Uuid::new_v4()),
        role: MemberRole::Broker,
        name: "mute".to_owned(),
        incarnation: Incarnation(1),
        endpoint: Endpoint { host: "127.0.0.1".to_owned(), port: socket.local_addr().unwrap().port() },
        zone: String::new(),
        free_bytes: 0,
        read_only: false,
    };
    let closing = tokio::spawn(async move { while socket.accept().await.is_ok() {} });
    let report: ReportSource = Arc::new(RenewalReport::default);
    let _session = c.client.open_session(spec, report).await.unwrap();
    let names = |missing: &[v1::MissingBroker]| missing.iter().map(|m| m.name.clone()).collect::<Vec<_>>();

    let summary = eventually("a missing broker", async || {
        let response = b.admin().list_connections(v1::ListConnectionsRequest::default()).await.unwrap();
        response.into_inner().summary.filter(|summary| summary.incomplete)
    })
    .await;
    assert_eq!(names(&summary.missing), ["mute"]);
    let topics = b.admin().list_topic_statistics(v1::ListTopicStatisticsRequest::default()).await.unwrap();
    assert_eq!(names(&topics.into_inner().summary.unwrap().missing), ["mute"]);
    let traffic =
        b.admin().describe_traffic(v1::DescribeTrafficRequest { span_ms: 0 }).await.unwrap().into_inner();
    assert_eq!((names(&traffic.missing), traffic.step_ms), (vec!["mute".to_owned()], 15_000));

    let too_long =
        b.admin().describe_traffic(v1::DescribeTrafficRequest { span_ms: u64::MAX }).await.unwrap_err();
    assert_eq!(field(&too_long).0, "span_ms");
    let refused = b.admin().collect_statistics(v1::StatisticsPayload::default()).await.unwrap_err();
    assert_eq!(code(&refused), ErrorCode::PermissionDenied);
    closing.abort();
    b.kill().await;
    c.stop().await;
}
