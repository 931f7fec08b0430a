//! The trace context of a request reaches its records, through every call that builds records.

use std::time::Duration;

use tidemill_broker::BrokerConfig;
use tidemill_client::{Client, ClientConfig};
use tidemill_proto::v1::{
    self, exchanges_client::ExchangesClient, messages_client::MessagesClient, queues_client::QueuesClient,
};
use tonic::Request;

use crate::harness::{Broker, Cluster, eventually, within};

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const OTHER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";
const TRACED: &str = "traceparent=00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01 tracestate=a=1";

async fn start() -> (Cluster, Broker) {
    let cluster = Cluster::start(3).await;
    let broker = cluster.start_broker(BrokerConfig { internal_partitions: 1, ..cluster.config("a") }).await;
    within("a broker", broker.sup.health().ready()).await;
    (cluster, broker)
}

fn traced<T>(parent: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("traceparent", parent.parse().unwrap());
    request.metadata_mut().insert("tracestate", "a=1".parse().unwrap());
    request
}

fn trace_of(headers: &[v1::Header]) -> String {
    let text = |h: &v1::Header| format!("{}={}", h.key, String::from_utf8_lossy(h.value.as_deref().unwrap()));
    headers.iter().filter(|h| h.key.starts_with("trace")).map(text).collect::<Vec<_>>().join(" ")
}

fn record(bytes: usize) -> v1::Record {
    v1::Record { value: Some(vec![7; bytes].into()), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_get_the_context_if_they_lack_one_and_have_room() {
    let (cluster, b) = start().await;
    b.create("t", 1, &[("max.message.bytes", "8192"), ("dedup.window.ms", "600000")]).await;
    let mut messages = MessagesClient::new(b.channel());
    let publish = |records| v1::PublishRequest { topic: "t".into(), records, ..Default::default() };
    let headers = vec![v1::Header { key: "traceparent".into(), value: Some(OTHER.into()) }];
    // The last one fits the topic, but not with a further header.
    let records = vec![record(1), v1::Record { headers, ..record(1) }, record(8_100)];
    assert_eq!(messages.publish(traced(PARENT, publish(records))).await.unwrap().into_inner().failed, 0);
    messages.publish(traced("00-invalid", publish(vec![record(1)]))).await.unwrap();
    let atomic = v1::PublishRequest { atomic: true, ..publish(vec![record(1)]) };
    messages.publish(traced(PARENT, atomic)).await.unwrap();

    // A retry is a new span, and still a duplicate.
    let once = v1::PublishRequest { idempotency_key: "k".into(), ..publish(vec![record(1)]) };
    let first = messages.publish(traced(PARENT, once.clone())).await.unwrap().into_inner();
    assert_eq!(messages.publish(traced(OTHER, once)).await.unwrap().into_inner(), first);

    for bytes in [1, 8_100] {
        let produce =
            v1::ProduceRequest { topic: "t".into(), records: vec![record(bytes)], ..Default::default() };
        b.producer().produce(traced(PARENT, produce)).await.unwrap();
    }

    let own = format!("traceparent={OTHER}");
    let expected = [TRACED, own.as_str(), "", "", TRACED, TRACED, TRACED, ""];
    let consume = v1::ConsumeRequest { topics: vec!["t".into()], ..Default::default() };
    let (mut stream, mut found) = (messages.consume(consume).await.unwrap().into_inner(), Vec::new());
    while found.len() < expected.len() {
        let response = within("records", stream.message()).await.unwrap().unwrap();
        found.extend(response.records.iter().map(|r| trace_of(&r.headers)));
    }
    assert_eq!(found, expected);
    b.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sent_and_routed_messages_get_the_context() {
    let (cluster, b) = start().await;
    let client = Client::connect(ClientConfig::new([b.address.clone()])).await.unwrap();
    let (queues, exchanges) = (client.queues(), client.exchanges());
    let settings = [("queue.dedup.window.ms".to_owned(), "600000".to_owned())].into();
    queues.create(v1::CreateQueueRequest { name: "q".into(), settings, ..Default::default() }).await.unwrap();
    exchanges.create("e", v1::ExchangeConfig { kind: "fanout".into(), ..Default::default() }).await.unwrap();
    let destination = Some(v1::Destination { kind: "queue".into(), name: "q".into() });
    exchanges.bind(v1::Binding { source: "e".into(), destination, ..Default::default() }).await.unwrap();
    eventually("the queue", async || queues.describe("q").await.ok()).await;

    for (parent, dedup_id, is_duplicate) in [(PARENT, "", false), (PARENT, "d", false), (OTHER, "d", true)] {
        let message =
            v1::OutgoingMessage { body: "sent".into(), dedup_id: dedup_id.into(), ..Default::default() };
        let send = v1::SendRequest { queue: "q".into(), messages: vec![message], publisher: None };
        let sent = QueuesClient::new(b.channel()).send(traced(parent, send)).await.unwrap().into_inner();
        assert_eq!(sent.results[0].duplicate, is_duplicate);
    }
    let messages = vec![v1::RoutedMessage { body: "routed".into(), ..Default::default() }];
    let publish = v1::PublishToExchangeRequest { exchange: "e".into(), messages };
    let published = ExchangesClient::new(b.channel()).publish(traced(PARENT, publish)).await.unwrap();
    assert!(published.into_inner().results[0].routed);

    let mut found = Vec::new();
    while found.len() < 3 {
        let received = within("messages", queues.receive("q", 9, Duration::from_secs(60))).await.unwrap();
        found.extend(received.messages.iter().map(|m| trace_of(&m.headers)));
    }
    assert_eq!(found, [TRACED; 3]);
    b.kill().await;
    cluster.stop().await;
}
