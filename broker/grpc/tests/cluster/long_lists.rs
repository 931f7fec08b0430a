//! A request with far too many items is refused before it takes their memory. The broker runs on this thread, whose
//! allocations are measured.

use allocation_counter::measure;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use prost::encoding::{WireType, encode_key, encode_varint};
use tidemill_broker::BrokerConfig;
use tidemill_proto::v1::{self, groups_client::GroupsClient};
use tidemill_types::ErrorCode;
use tonic::{Status, body::Body};

use crate::{
    harness::{Broker, Cluster, code, field, within},
    raw,
};

/// They take 1.2 MB on the wire, and at least 24 MiB once they are decoded.
const ITEMS: usize = 600_000;
/// What one request may allocate, with the buffers of its connection.
const CAP: u64 = 12 << 20;

fn delimited(number: u32, contents: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut bytes);
    encode_varint(contents.len() as u64, &mut bytes);
    bytes.extend_from_slice(contents);
    bytes
}

/// A gRPC message with empty items in the list with this number, within the messages with the numbers of `outer`.
fn message(outer: &[u32], list: u32) -> Bytes {
    let items = delimited(list, &[]).repeat(ITEMS);
    framed(&outer.iter().rev().fold(items, |inner, number| delimited(*number, &inner)))
}

fn framed(bytes: &[u8]) -> Bytes {
    [&[0][..], &u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat().into()
}

async fn status_of(broker: &Broker, method: &str, message: Bytes) -> Status {
    let (raw::Connection(mut sender), origin) = raw::connect(broker).await;
    let request = http::Request::post(format!("{origin}tidemill.v1.{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Body::new(Full::new(message)))
        .unwrap();
    within("a connection", sender.ready()).await.unwrap();
    let response = within("a response", sender.send_request(request)).await.unwrap();
    if let Some(status) = Status::from_header_map(response.headers()) {
        return status;
    }
    let body = within("the trailers", response.into_body().collect()).await.unwrap();
    body.trailers().and_then(Status::from_header_map).expect("a status in the trailers")
}

#[test]
fn a_long_list_is_refused_within_a_memory_cap() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let cluster = runtime.block_on(Cluster::start(3));
    let broker = runtime.block_on(cluster.broker("broker-0"));
    for (method, message, path, allowed) in [
        ("Producer/Produce", message(&[], 4), "records", "at most 100000"),
        ("Producer/Produce", message(&[4], 3), "records.headers", "at most 1000 in each record"),
        (
            "Producer/Produce",
            framed(&delimited(4, &delimited(3, &[]).repeat(1_000)).repeat(ITEMS / 1_000)),
            "records.headers",
            "at most 524288 with this broker's memory-bytes",
        ),
        ("Queues/Send", message(&[2], 3), "messages.headers", "at most 100000"),
        ("Messages/Consume", message(&[], 8), "offsets", "at most 100000"),
        ("Messages/CommitProgress", message(&[], 2), "pending", "at most 10000"),
        ("Consumer/FetchStream", message(&[1], 1), "fetch.partitions", "at most 10000"),
        ("Groups/CommitOffsets", message(&[], 4), "offsets", "at most 10000"),
    ] {
        let used = measure(|| {
            let status = runtime.block_on(status_of(&broker, method, message));
            assert_eq!(code(&status), ErrorCode::InvalidArgument, "{method}: {status:?}");
            assert_eq!(field(&status), (path.to_owned(), allowed.to_owned()), "{method}");
        });
        assert!(used.bytes_max < CAP, "{method} allocated {} bytes for {path}", used.bytes_max);
    }
    runtime.block_on(async {
        broker.handle.stop().await;
        cluster.stop().await;
    });
}

#[tokio::test]
async fn the_headers_of_a_publish_are_limited_by_a_small_budget() {
    let cluster = Cluster::start(3).await;
    let broker = cluster.start_broker(BrokerConfig { memory_bytes: 64 << 20, ..cluster.config("a") }).await;
    within("a broker", broker.sup.health().ready()).await;
    let message = framed(&delimited(2, &delimited(3, &[]).repeat(1_000)).repeat(300));
    let status = status_of(&broker, "Messages/Publish", message).await;
    let allowed = "at most 262144 with this broker's memory-bytes";
    assert_eq!(field(&status), ("records.headers".to_owned(), allowed.to_owned()));
    broker.handle.stop().await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_repeated_partition_does_not_multiply_its_metadata_beyond_the_budget() {
    let cluster = Cluster::start(3).await;
    let broker = cluster.start_broker(BrokerConfig { internal_partitions: 1, ..cluster.config("a") }).await;
    within("a broker", broker.sup.health().ready()).await;
    broker.create("t", 1, &[]).await;
    let mut groups = GroupsClient::new(broker.channel());
    let offset = v1::OffsetToCommit { topic: "t".into(), metadata: "m".repeat(4_000), ..Default::default() };
    let commit = v1::CommitOffsetsRequest { group: "g".into(), offsets: vec![offset], ..Default::default() };
    let partition = v1::GroupPartition { topic: "t".into(), ..Default::default() };
    let fetch = |count| v1::FetchOffsetsRequest {
        group: "g".into(),
        partitions: vec![partition.clone(); count],
        ..Default::default()
    };
    within("a commit", async {
        while !groups
            .commit_offsets(commit.clone())
            .await
            .is_ok_and(|r| r.get_ref().results[0].error.is_none())
        {}
    })
    .await;
    let offsets = groups.fetch_offsets(fetch(2)).await.unwrap().into_inner().offsets;
    assert_eq!(offsets.iter().map(|offset| offset.metadata.len()).collect::<Vec<_>>(), [4_000, 4_000]);
    let status = groups.fetch_offsets(fetch(3_000)).await.unwrap_err();
    assert_eq!(field(&status), ("partitions".to_owned(), "each partition once".to_owned()));
    broker.handle.stop().await;
    cluster.stop().await;
}
