//! Every invalid request gets a typed error that names the field, and changes nothing.

use tidemill_types::ErrorCode::{self, *};
use tonic::Status;

use super::{
    pipelined::{first_request, nth},
    *,
};
use crate::harness::{code, field};

#[track_caller]
pub(super) fn assert_refused(status: &Status, expected: ErrorCode, name: &str) {
    assert_eq!((code(status), field(status).0.as_str()), (expected, name), "{status:?}");
    assert!(status.message().contains(expected.wire()), "{status:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_publish_writes_nothing() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    b.create("compacted", 1, &[("cleanup.policy", "compact")]).await;
    let good = || record("k", "v");
    let second = |bad| to_topic(TOPIC, vec![good(), bad]);
    let headers = vec![v1::Header::default(); 1_001];
    for (request, expected, name) in [
        (to_topic("", vec![good()]), InvalidTopicName, "topic"),
        (to_topic("missing", vec![good()]), UnknownTopic, "topic"),
        (to_topic("__consumer_offsets", vec![good()]), InvalidTopicName, "topic"),
        (to_topic(TOPIC, Vec::new()), InvalidArgument, "records"),
        (to_topic(TOPIC, vec![v1::Record::default(); 100_001]), InvalidArgument, "records"),
        (to_topic("compacted", vec![good(), v1::Record::default()]), KeyRequired, "records[1].key"),
        (second(record("k", vec![0; 1 << 20])), MessageTooLarge, "records[1]"),
        (second(record("k", vec![0; 17 << 20])), MessageTooLarge, "message"),
        (second(v1::Record { timestamp_ms: -1, ..good() }), InvalidArgument, "records[1].timestamp_ms"),
        (second(v1::Record { headers, ..good() }), InvalidArgument, "records[1].headers"),
        (
            v1::PublishRequest { idempotency_key: "k".into(), atomic: true, ..second(good()) },
            Unsupported,
            "idempotency_key",
        ),
    ] {
        assert_refused(&stub(b).publish(request).await.unwrap_err(), expected, name);
    }
    assert_eq!(publish(b, vec![good()]).await[0].offset, 0);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_consume_or_commit_is_refused() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let topics = |names: &[&str]| v1::ConsumeRequest {
        topics: names.iter().map(|n| (*n).into()).collect(),
        ..alone()
    };
    let at = |topic: &str, partition, offset| v1::ConsumeRequest {
        offsets: vec![v1::PartitionOffset { topic: topic.into(), partition, offset }],
        ..alone()
    };
    for (request, expected, name) in [
        (topics(&[]), InvalidArgument, "topics"),
        (topics(&[TOPIC, "missing"]), UnknownTopic, "topics[1]"),
        (topics(&[TOPIC, "a b"]), InvalidTopicName, "topics[1]"),
        (v1::ConsumeRequest { group: "a b".into(), ..alone() }, InvalidGroupName, "group"),
        (v1::ConsumeRequest { instance: "pod".into(), ..alone() }, InvalidArgument, "group"),
        (v1::ConsumeRequest { instance: "a b".into(), ..in_group() }, InvalidArgument, "instance"),
        (v1::ConsumeRequest { max_records: 100_001, ..alone() }, InvalidArgument, "max_records"),
        (
            v1::ConsumeRequest { max_uncommitted_bytes: u32::MAX, ..in_group() },
            InvalidArgument,
            "max_uncommitted_bytes",
        ),
        (
            v1::ConsumeRequest { revoke_timeout_ms: u32::MAX, ..in_group() },
            InvalidArgument,
            "revoke_timeout_ms",
        ),
        (
            v1::ConsumeRequest { start_at: Some(v1::StartAt::default()), ..alone() },
            InvalidArgument,
            "start_at",
        ),
        (v1::ConsumeRequest { group: GROUP.into(), ..at(TOPIC, 0, 0) }, InvalidArgument, "offsets"),
        (at("other", 0, 0), InvalidArgument, "offsets[0].topic"),
        (at(TOPIC, PARTITIONS, 0), UnknownPartition, "offsets[0].partition"),
        (at(TOPIC, 0, -1), InvalidArgument, "offsets[0].offset"),
        (
            v1::ConsumeRequest {
                filter: Some(v1::ConsumeFilter { keys: vec!["a".into(), "b*".into()], ..Default::default() }),
                ..alone()
            },
            InvalidArgument,
            "filter.keys[1]",
        ),
        (
            v1::ConsumeRequest {
                filter: Some(v1::ConsumeFilter {
                    headers: [(String::new(), "v".into())].into(),
                    ..Default::default()
                }),
                ..alone()
            },
            InvalidArgument,
            "filter.headers",
        ),
        (
            v1::ConsumeRequest {
                filter: Some(v1::ConsumeFilter { contains: "x".repeat(1_025), ..Default::default() }),
                ..alone()
            },
            InvalidArgument,
            "filter.contains",
        ),
    ] {
        assert_refused(&stub(b).consume(request).await.unwrap_err(), expected, name);
    }
    let beyond = within("an error", consume(b, at(TOPIC, 0, 99)).await.message()).await.unwrap_err();
    assert_eq!(code(&beyond), OffsetOutOfRange);

    publish(b, numbered(0..10)).await;
    let mut stream = consume(b, in_group()).await;
    let (_, token) = receive(&mut stream, 10).await;
    let mut altered = token.clone();
    altered[token.len() / 2] ^= 1;
    for token in [Vec::new(), b"forged".to_vec(), altered, token[1..].to_vec(), vec![0; 1 << 20]] {
        assert_refused(
            &stub(b).commit(v1::CommitRequest { token }).await.unwrap_err(),
            InvalidArgument,
            "token",
        );
    }
    assert!(stable_with(b, 1).await.offsets.iter().all(|o| o.committed == -1));
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_publish_batch_writes_nothing() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    b.create("compacted", 1, &[("cleanup.policy", "compact")]).await;
    let (first, compacted) = (first_request(b, TOPIC).await, first_request(b, "compacted").await);
    let good = || record("k", "v");
    let second = |bad| nth(&first, 0, vec![good(), bad]);
    let headers = vec![v1::Header::default(); 1_001];
    let valid = second(good());
    for (request, expected, name) in [
        (v1::PublishBatchRequest { topic: "missing".into(), ..valid.clone() }, UnknownTopic, "topic"),
        (v1::PublishBatchRequest { publisher: None, ..valid.clone() }, InvalidArgument, "publisher"),
        (nth(&first, 32_767, vec![good()]), InvalidArgument, "publisher.sequence"),
        (
            v1::PublishBatchRequest { after_previous: true, ..valid.clone() },
            InvalidArgument,
            "after_previous",
        ),
        (
            v1::PublishBatchRequest { partition: Some(PARTITIONS), ..valid.clone() },
            UnknownPartition,
            "partition",
        ),
        (
            v1::PublishBatchRequest { records: valid.records.slice(..11), ..valid.clone() },
            InvalidArgument,
            "records",
        ),
        (nth(&first, 0, Vec::new()), InvalidArgument, "records"),
        (nth(&first, 0, vec![v1::Record::default(); 100_001]), InvalidArgument, "records"),
        (nth(&compacted, 0, vec![good(), v1::Record::default()]), KeyRequired, "records[1].key"),
        (second(record("k", vec![0; 1 << 20])), MessageTooLarge, "records[1]"),
        (second(record("k", vec![0; 17 << 20])), MessageTooLarge, "message"),
        (second(v1::Record { timestamp_ms: -1, ..good() }), InvalidArgument, "records[1].timestamp_ms"),
        (second(v1::Record { headers, ..good() }), InvalidArgument, "records[1].headers"),
    ] {
        assert_refused(&stub(b).publish_batch(request).await.unwrap_err(), expected, name);
    }
    let response = stub(b).publish_batch(valid).await.unwrap().into_inner();
    assert_eq!(response.runs.iter().map(|run| (run.base_offset, run.count)).collect::<Vec<_>>(), [(0, 2)]);
    assert_eq!((response.partitions.len(), response.publisher.map(|p| p.sequence)), (0, Some(1)));
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_start_or_update_of_a_stream_is_refused() {
    use tidemill_proto::v1::{ConsumeStreamRequest as Request, ConsumeStreamStart as Start};

    let t = Three::start().await;
    let b = &t.brokers[0];
    let filter = Some(v1::ConsumeFilter { keys: vec!["a".into()], ..Default::default() });
    let ends = vec![v1::PartitionOffset { topic: TOPIC.into(), partition: 0, offset: -1 }];
    let by_pattern = v1::ConsumeRequest { pattern: TOPIC.into(), ..Default::default() };
    for (start, expected, name) in [
        (Start::default(), InvalidArgument, "start.consume"),
        (streamed(v1::ConsumeRequest::default()), InvalidArgument, "topics"),
        (streamed(v1::ConsumeRequest { filter, ..alone() }), Unsupported, "filter"),
        (Start { window_bytes: 65_535, ..streamed(alone()) }, InvalidArgument, "window_bytes"),
        (Start { window_bytes: u32::MAX, ..streamed(alone()) }, InvalidArgument, "window_bytes"),
        (Start { partitions: vec![0], ..streamed(in_group()) }, InvalidArgument, "partitions"),
        (Start { partitions: vec![0], ..streamed(by_pattern) }, InvalidArgument, "partitions"),
        (Start { partitions: vec![0, PARTITIONS], ..streamed(alone()) }, UnknownPartition, "partitions[1]"),
        (Start { until_end: true, ..streamed(in_group()) }, InvalidArgument, "until_end"),
        (Start { ends: ends.clone(), ..streamed(alone()) }, InvalidArgument, "ends"),
        (Start { ends, until_end: true, ..streamed(alone()) }, InvalidArgument, "ends[0].offset"),
    ] {
        let requests = futures::stream::iter([Request { start: Some(start), ..Default::default() }]);
        assert_refused(&stub(b).consume_stream(requests).await.unwrap_err(), expected, name);
    }
    let unstarted = stub(b).consume_stream(futures::stream::iter([Request::default()])).await;
    assert_refused(&unstarted.unwrap_err(), InvalidArgument, "start");

    let with = |update| Request { updates: vec![processed(1, 0), update], ..Default::default() };
    for (request, name) in [
        (Request { start: Some(streamed(alone())), ..Default::default() }, "start"),
        (Request { updates: vec![processed(1, 0); 10_001], ..Default::default() }, "updates"),
        (with(processed(7, 0)), "updates[1].assignment"),
        (with(processed(1, 1)), "updates[1].processed"),
        (with(acting(v1::PartitionAction::Release, processed(1, 0))), "updates[1].action"),
        (with(v1::PartitionUpdate { action: 99, ..processed(1, 0) }), "updates[1].action"),
    ] {
        let mut s = Session::open(b, streamed(alone())).await;
        s.until(|s| s.seen.assigned.len() == 6).await;
        s.send(request);
        assert_refused(&s.end().await.unwrap_err(), InvalidArgument, name);
    }
    t.stop().await;
}
