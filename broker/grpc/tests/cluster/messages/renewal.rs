//! Connections are renewed after a broker is added.

use futures::StreamExt;
use tidemill_proto::{
    convert::code_of,
    v1::{
        consumer_client::ConsumerClient, queues_client::QueuesClient, transactions_client::TransactionsClient,
    },
};
use tidemill_types::{ErrorCode, Subcode};

use super::*;
use crate::raw::{self, Connection};

const RENEWED: &str = "tidemill_broker_listener_renewed_connections_total";
const EMPTY: &str = "empty";

/// One broker that renews connections soon, with three records in [`TOPIC`].
async fn start() -> (Cluster, Broker) {
    let cluster = Cluster::start(3).await;
    let config = BrokerConfig { internal_partitions: 1, connection_renewal_ms: 100, ..cluster.config("a") };
    let a = cluster.start_broker(config).await;
    within("a broker", a.sup.health().ready()).await;
    a.control().raise_feature_level(v1::RaiseFeatureLevelRequest::default()).await.unwrap();
    a.create(TOPIC, 1, &[]).await;
    a.create(EMPTY, 1, &[]).await;
    a.owners_when(TOPIC, |owners| owners == [a.address.clone()]).await;
    // This also shows that the broker's own channel is for an owner, so that it is never renewed.
    let values = ["0", "1", "2"].map(String::from);
    eventually("a write", async || a.produce(TOPIC, 0, &values).await.ok()).await;
    (cluster, a)
}

async fn stop(cluster: Cluster, brokers: [Broker; 2]) {
    Three { cluster, brokers: brokers.into() }.stop().await;
}

/// One HTTP/2 connection, which does not reconnect.
struct Client(Connection, http::Uri);

impl Client {
    async fn connect(b: &Broker) -> Self {
        let (connection, origin) = raw::connect(b).await;
        Self(connection, origin)
    }

    fn messages(&self) -> MessagesClient<Connection> {
        MessagesClient::with_origin(self.0.clone(), self.1.clone())
    }

    async fn consume(&self, request: v1::ConsumeRequest) -> Stream {
        self.messages().consume(request).await.unwrap().into_inner()
    }

    /// A stream that has nothing to commit, and so ends as soon as the connection's streams are asked to.
    async fn idle_stream(&self) -> Stream {
        self.consume(v1::ConsumeRequest { topics: vec![EMPTY.into()], group: EMPTY.into(), ..renewable() })
            .await
    }

    async fn takes_requests(&self) -> bool {
        let request = v1::InitPublisherRequest { topic: TOPIC.into(), ..Default::default() };
        self.messages().init_publisher(request).await.err().is_none_or(|status| code_of(&status).is_some())
    }
}

fn renewable() -> v1::ConsumeRequest {
    v1::ConsumeRequest { allow_renewal: true, revoke_timeout_ms: 600_000, ..in_group() }
}

async fn assert_renewed<T: std::fmt::Debug>(stream: &mut Streaming<T>) {
    let status = within("the end of a stream", stream.message()).await.unwrap_err();
    let (code, metadata) = code_of(&status).unwrap();
    assert_eq!((status.code(), code), (tonic::Code::Unavailable, ErrorCode::NotReady));
    assert_eq!(metadata[Subcode::METADATA_KEY], Subcode::CONNECTION_RENEWED.wire());
}

async fn publish_number(b: &Broker, n: usize) {
    publish(b, numbered(n..n + 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_allows_it_ends_after_its_commit_and_the_others_continue() {
    let (cluster, a) = start().await;
    let client = Client::connect(&a).await;
    let (mut idle, mut member) = (client.idle_stream().await, client.consume(renewable()).await);
    let mut others = [
        client.consume(v1::ConsumeRequest { group: "released".into(), ..alone() }).await,
        client.consume(v1::ConsumeRequest { allow_renewal: true, ..alone() }).await,
    ];
    let (_, token) = receive(&mut member, 3).await;
    let to_owner = Client::connect(&a).await;
    assert!(to_owner.takes_requests().await);
    let partitions = vec![v1::FetchPartition { topic: TOPIC.into(), ..Default::default() }];
    let mut consumer = ConsumerClient::with_origin(to_owner.0.clone(), to_owner.1.clone());
    consumer.fetch(v1::FetchRequest { partitions, ..Default::default() }).await.unwrap();
    assert_eq!(a.metric(RENEWED), 0.0);

    let b = cluster.broker("b").await;
    eventually("the renewal", async || (a.metric(RENEWED) > 0.0).then_some(())).await;
    let later = Client::connect(&a).await;
    assert!(later.takes_requests().await);
    assert_renewed(&mut idle).await;
    assert!(!client.takes_requests().await);

    publish_number(&b, 3).await;
    for stream in &mut others {
        assert_numbered(&receive(stream, 4).await.0, 0..4);
    }
    assert_eq!(commit(&b, token).await, []);
    assert_renewed(&mut member).await;
    let mut successor = consume(&b, renewable()).await;
    assert_numbered(&receive(&mut successor, 1).await.0, 3..4);

    assert!(to_owner.takes_requests().await && later.takes_requests().await);
    assert_eq!((a.metric(RENEWED), b.metric(RENEWED)), (1.0, 0.0));
    // A broker that stops still ends the streams of a renewed connection.
    a.stop().await;
    let end = within("the end", others[0].message()).await.unwrap_err();
    assert_eq!(end.code(), tonic::Code::Unavailable, "{end:?}");
    stop(cluster, [a, b]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_member_continues_without_a_commit_and_keeps_its_partitions_after_one() {
    let (cluster, a) = start().await;
    let client = Client::connect(&a).await;
    let request = v1::ConsumeRequest { instance: "pod-0".into(), revoke_timeout_ms: 200, ..renewable() };
    let (mut idle, mut member) = (client.idle_stream().await, client.consume(request.clone()).await);
    receive(&mut member, 3).await;
    let b = cluster.broker("b").await;
    assert_renewed(&mut idle).await;
    publish_number(&b, 3).await;
    let (_, token) = receive(&mut member, 1).await;
    assert_eq!(commit(&b, token).await, []);
    assert_renewed(&mut member).await;

    let group = group_when(&b, |g| g.members.iter().any(|m| m.away)).await;
    assert_eq!(group.members.iter().map(|m| m.assigned.len()).collect::<Vec<_>>(), [1]);
    publish_number(&b, 4).await;
    assert_numbered(&receive(&mut consume(&b, request).await, 1).await.0, 4..5);
    stop(cluster, [a, b]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commit_of_a_transaction_ends_the_stream_too() {
    let (cluster, a) = start().await;
    let client = Client::connect(&a).await;
    let (mut idle, mut member) = (client.idle_stream().await, client.consume(renewable()).await);
    let (_, token) = receive(&mut member, 3).await;
    let b = cluster.broker("b").await;
    assert_renewed(&mut idle).await;

    let transactions = || TransactionsClient::new(b.channel());
    let request = v1::InitTransactionsRequest { transactional_id: "copy".into(), timeout_ms: 0 };
    let begun =
        eventually("a transaction", async || transactions().init_transactions(request.clone()).await.ok());
    let transaction = begun.await.into_inner().transaction;
    let request = v1::CommitTransactionRequest { transaction, token, no_wait: false };
    eventually("its commit", async || transactions().commit_transaction(request.clone()).await.ok()).await;
    assert_renewed(&mut member).await;
    publish_number(&b, 3).await;
    assert_numbered(&receive(&mut consume(&b, renewable()).await, 1).await.0, 3..4);
    stop(cluster, [a, b]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_with_independent_partitions_ends_once_they_are_released() {
    let (cluster, a) = start().await;
    let client = Client::connect(&a).await;
    let mut messages = client.messages();
    let opened =
        Session::through(
            streamed(renewable()),
            |requests| async move { messages.consume_stream(requests).await },
        );
    let mut member = opened.await.unwrap();
    member.until(|s| s.records().len() == 3).await;
    let b = cluster.broker("b").await;
    member.until(|s| !s.seen.revoked.is_empty()).await;
    let id = member.seen.revoked[0];
    member.report(vec![acting(v1::PartitionAction::Release, processed(id, 2))]);
    assert_renewed(&mut member.responses).await;
    let mut successor = Session::open(&b, streamed(renewable())).await;
    assert_numbered(&successor.process(1, None).await, 2..3);
    stop(cluster, [a, b]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_allows_it_keeps_its_leases_and_the_others_continue() {
    let (cluster, a) = start().await;
    let queues = |b: &Broker| QueuesClient::new(b.channel());
    let create = v1::CreateQueueRequest { name: "q".into(), partitions: 1, ..Default::default() };
    queues(&a).create_queue(create).await.unwrap();
    let send = async |b: &Broker, body: &'static str| {
        let messages = vec![v1::OutgoingMessage { body: body.into(), ..Default::default() }];
        let request = v1::SendRequest { queue: "q".into(), messages, ..Default::default() };
        assert_eq!(queues(b).send(request).await.unwrap().into_inner().failed, 0);
    };
    let client = Client::connect(&a).await;
    let open = async |allow_renewal| {
        let lease_ms = Some(3_600_000);
        let first = v1::ReceiveStreamRequest {
            queue: "q".into(),
            credit: 5,
            lease_ms,
            allow_renewal,
            ..Default::default()
        };
        let requests = futures::stream::iter([first]).chain(futures::stream::pending());
        let mut stub = QueuesClient::with_origin(client.0.clone(), client.1.clone());
        stub.receive_stream(requests).await.unwrap().into_inner()
    };
    let next_message = async |stream: &mut Streaming<v1::ReceiveResponse>| {
        within("a message", stream.message()).await.unwrap().unwrap().messages.remove(0)
    };
    let mut worker = open(true).await;
    send(&a, "first").await;
    let first = next_message(&mut worker).await;
    let mut released = open(false).await;

    let b = cluster.broker("b").await;
    assert_renewed(&mut worker).await;
    let request =
        v1::AcknowledgeRequest { queue: "q".into(), receipts: vec![first.receipt], receive_next: None };
    assert_eq!(queues(&b).acknowledge(request).await.unwrap().into_inner().refused, []);
    send(&b, "second").await;
    let second = next_message(&mut released).await;
    assert_eq!((&second.body[..], second.deliveries), (&b"second"[..], 1));
    stop(cluster, [a, b]).await;
}
