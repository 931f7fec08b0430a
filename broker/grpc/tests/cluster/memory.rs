//! Fetch responses stay within the broker's memory budget, and clients' default limits.

use futures::future::join_all;
use tidemill_broker::BrokerConfig;
use tidemill_proto::v1::{self, consumer_client::ConsumerClient};
use tidemill_record::{BatchBuilder, Compression, Limits};
use tonic::transport::Endpoint;

use crate::harness::{Broker, Cluster, eventually, within};

const MIB: usize = 1 << 20;

/// A broker with 32 MiB each for requests and responses, of which one connection can have half.
async fn small_broker(c: &Cluster) -> Broker {
    let b = c.start_broker(BrokerConfig { memory_bytes: 128 << 20, ..c.config("a") }).await;
    within("a broker", b.sup.health().ready()).await;
    b
}

async fn write(b: &Broker, partition: u32, records: usize, bytes: usize, codec: Compression) {
    let mut batch = BatchBuilder::new(Limits::DEFAULT);
    for _ in 0..records {
        batch.append(1, None, Some(&vec![b'a'; bytes]), &[]).unwrap();
    }
    let batches = batch.finish(codec, None).unwrap();
    let request =
        v1::ProduceRequest { topic: "t".into(), partition: Some(partition), batches, ..Default::default() };
    b.producer().produce(request).await.unwrap();
}

fn fetch(partitions: u32, as_records: bool) -> v1::FetchRequest {
    let one = |partition| v1::FetchPartition { topic: "t".into(), partition, ..Default::default() };
    v1::FetchRequest { partitions: (0..partitions).map(one).collect(), as_records, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_reads_no_responses_is_disconnected_and_others_are_served() {
    let c = Cluster::start(3).await;
    let b = small_broker(&c).await;
    b.create("t", 1, &[]).await;
    write(&b, 0, 1, MIB - 1_000, Compression::None).await;
    let endpoint = Endpoint::from_shared(format!("http://{}", b.address)).unwrap();
    let endpoint = endpoint.initial_stream_window_size(1_000);

    // Each stream takes one response of 1 MiB, of which its window admits 1 000 bytes.
    let mut unread = Vec::new();
    for connections in [1.0, 2.0] {
        // One such connection leaves room for the others.
        within("another client", b.consumer().fetch(fetch(1, false))).await.unwrap();
        let channel = endpoint.connect().await.unwrap();
        for _ in 0..16 {
            let request = v1::FetchStreamRequest { fetch: Some(fetch(1, false)), credit_bytes: 1 << 30 };
            let stream =
                ConsumerClient::new(channel.clone()).fetch_stream(futures::stream::iter([request])).await;
            unread.push(stream.unwrap().into_inner());
        }
        let is_read = || b.metric("tidemill_broker_fetch_calls_total") >= 17.0 * connections;
        eventually("the unread responses", async || is_read().then_some(())).await;
    }

    let served = within("another client", b.consumer().fetch(fetch(1, false))).await.unwrap().into_inner();
    assert_eq!(served.partitions[0].batches.len(), 1);
    let first = within(
        "the disconnect",
        futures::future::select_all(unread.iter_mut().step_by(16).map(|s| Box::pin(s.message()))),
    )
    .await;
    assert!(first.0.is_err(), "the memory came from closing a connection");
    b.stop().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_that_inflate_beyond_the_budget_are_decoded_one_fetch_at_a_time() {
    let c = Cluster::start(3).await;
    let b = small_broker(&c).await;
    b.create("t", 1, &[]).await;
    write(&b, 0, 2_000, 10_000, Compression::Zstd).await;
    let fetches = (0..6).map(|_| async { b.consumer().fetch(fetch(1, true)).await.unwrap().into_inner() });
    for response in within("all fetches", join_all(fetches)).await {
        let p = &response.partitions[0];
        assert_eq!((p.records.len(), p.next_offset, &p.error), (2 * MIB / 10_064, 208, &None));
    }
    b.stop().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_default_fetch_fits_the_default_limit_of_grpc() {
    let c = Cluster::start(3).await;
    let b = c.broker("a").await;
    b.create("t", 8, &[]).await;
    for partition in 0..8 {
        write(&b, partition, 900, 1_000, Compression::None).await;
    }
    for as_records in [false, true] {
        let response =
            ConsumerClient::new(b.channel()).fetch(fetch(8, as_records)).await.unwrap().into_inner();
        assert!(response.partitions.iter().any(|p| p.next_offset == 900));
    }
    b.stop().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_stalls_in_its_requests_is_disconnected_and_others_are_served() {
    let c = Cluster::start(3).await;
    let b = small_broker(&c).await;
    b.create("t", 1, &[]).await;
    let large = ["x".repeat(MIB / 2)];
    // If the machine pauses for seconds, the client is disconnected before any request is refused. It then connects again.
    let mut rounds = 0;
    let (refused, stalled, _connections) = 'full: loop {
        rounds += 1;
        assert!(rounds <= 10, "the budget was never full");
        let mut connections = [crate::raw::connect(&b).await, crate::raw::connect(&b).await];
        // Eight requests announce 4 MiB each, which is all the memory for requests, and then send nothing.
        let mut stalled = Vec::new();
        for n in 0..8 {
            let (connection, origin) = &mut connections[n % 2];
            let prefix = http_body::Frame::data(bytes::Bytes::from_static(&[0, 0, 0x40, 0, 0]));
            let frames = futures::StreamExt::chain(
                futures::stream::iter([Ok::<_, tonic::Status>(prefix)]),
                futures::stream::pending(),
            );
            let request = http::Request::post(format!("{origin}tidemill.v1.Messages/Publish"))
                .header("content-type", "application/grpc")
                .body(tonic::body::Body::new(http_body_util::StreamBody::new(frames)));
            connection.0.ready().await.unwrap();
            stalled.push(connection.0.send_request(request.unwrap()));
        }
        for _ in 0..20 {
            if let Err(refused) = b.produce("t", 0, &large).await {
                break 'full (refused, stalled, connections);
            }
        }
    };
    assert_eq!(crate::harness::code(&refused), tidemill_types::ErrorCode::Overloaded);
    b.produce("t", 0, &["small".into()]).await.unwrap();

    eventually("room", async || b.produce("t", 0, &large).await.ok()).await;
    assert!(
        within("the disconnect", futures::future::select_all(stalled.into_iter().map(Box::pin)))
            .await
            .0
            .is_err()
    );
    b.stop().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_that_do_not_fit_the_memory_are_refused_for_topics_and_queues() {
    let c = Cluster::start(3).await;
    let b = small_broker(&c).await;
    b.create("t", 1, &[]).await;
    let (name, partitions) = ("big".to_owned(), 90_000);
    let topic = v1::CreateTopicRequest { name: name.clone(), partitions, ..Default::default() };
    let more = v1::AlterTopicRequest { name: "t".into(), partitions, ..Default::default() };
    let queue = v1::CreateQueueRequest { name, partitions, ..Default::default() };
    let channel = Endpoint::from_shared(format!("http://{}", b.address)).unwrap().connect().await.unwrap();
    let errors = [
        b.admin().create_topic(topic).await.unwrap_err(),
        b.admin().alter_topic(more).await.unwrap_err(),
        v1::queues_client::QueuesClient::new(channel).create_queue(queue).await.unwrap_err(),
    ];
    for error in errors {
        assert!(error.message().contains("raise memory-bytes"), "{error}");
    }
    b.create("small", 3, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_schema_lists_count_against_the_budget_until_the_client_leaves() {
    const SCHEMAS: usize = 20;
    const SCHEMA_BYTES: usize = 30_000;
    const LISTS: usize = 8;
    let c = Cluster::start(3).await;
    let b = small_broker(&c).await;
    let mut schemas = v1::schemas_client::SchemasClient::new(b.channel());
    for n in 0..SCHEMAS {
        let text = format!(r#"{{"const": "{n}{}"}}"#, "x".repeat(SCHEMA_BYTES));
        let definition =
            Some(v1::SchemaDefinition { r#type: v1::SchemaType::Json.into(), text, ..Default::default() });
        let request = v1::ApplySchemaRequest { subject: format!("s{n}"), definition, ..Default::default() };
        schemas.apply_schema(request).await.unwrap();
    }

    // The generated client would read each response to its end.
    let list = v1::ListSchemasRequest { include_text: true, ..Default::default() };
    let message = prost::Message::encode_to_vec(&list);
    let frame =
        bytes::Bytes::from([vec![0, 0, 0, 0, u8::try_from(message.len()).unwrap()], message].concat());
    let endpoint = Endpoint::from_shared(format!("http://{}", b.address)).unwrap();
    let channel = endpoint.initial_stream_window_size(1_000).connect().await.unwrap();
    let mut unread = Vec::new();
    for _ in 0..LISTS {
        let request = http::Request::post("/tidemill.v1.Schemas/ListSchemas")
            .header("content-type", "application/grpc")
            .body(tonic::body::Body::new(http_body_util::Full::new(frame.clone())));
        unread.push(tower::ServiceExt::oneshot(channel.clone(), request.unwrap()).await.unwrap());
    }
    let counts = |lists: usize| {
        b.metric(r#"tidemill_broker_memory_used_bytes{member="a",pool="responses"}"#)
            >= f64::from(u32::try_from(lists * SCHEMAS * SCHEMA_BYTES).unwrap())
    };
    eventually("the charges", async || counts(LISTS).then_some(())).await;
    assert_eq!(schemas.list_schemas(list).await.unwrap().into_inner().schemas.len(), SCHEMAS);
    drop((unread, channel));
    eventually("their release", async || (!counts(1)).then_some(())).await;
    b.stop().await;
    c.stop().await;
}
