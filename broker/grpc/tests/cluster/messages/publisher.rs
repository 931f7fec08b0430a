//! Requests that are repeated with a publisher or an idempotency key, and requests that name a partition.

use tidemill_proto::{
    convert::code_of,
    v1::{admin_client::AdminClient, queues_client::QueuesClient},
};
use tidemill_types::ErrorCode;

use super::*;

async fn init(b: &Broker, previous: Option<v1::Publisher>) -> Option<v1::Publisher> {
    let request = v1::InitPublisherRequest { topic: TOPIC.into(), previous, ..Default::default() };
    stub(b).init_publisher(request).await.unwrap().into_inner().publisher
}

fn by(publisher: Option<v1::Publisher>, records: Vec<v1::Record>) -> v1::PublishRequest {
    v1::PublishRequest { publisher, ..to_topic(TOPIC, records) }
}

async fn written(b: &Broker, request: v1::PublishRequest) -> v1::PublishResponse {
    let response = stub(b).publish(request).await.unwrap().into_inner();
    assert_eq!(response.failed, 0, "{:?}", response.results.iter().find(|r| r.error.is_some()));
    response
}

async fn refusal(b: &Broker, request: v1::PublishRequest) -> ErrorCode {
    code_of(&stub(b).publish(request).await.unwrap_err()).unwrap().0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_writes_nothing_twice_after_a_failover_and_while_the_topic_grows() {
    let mut t = Three::start().await;
    let mut records = numbered(0..200);
    records.push(v1::Record { key: None, ..record("", "200") });
    let request = by(init(&t.brokers[0], None).await, records);
    let first = written(&t.brokers[0], request.clone()).await;

    let grow = v1::AlterTopicRequest { name: TOPIC.into(), partitions: 11, ..Default::default() };
    AdminClient::new(t.brokers[1].channel()).alter_topic(grow).await.unwrap();
    t.brokers.remove(0).kill().await;
    let again = written(&t.brokers[0], request).await;
    assert_eq!(again.results, first.results);
    assert_eq!(again.publisher.unwrap().partitions, 11);

    // A duplicate would come before these.
    let mut publisher = again.publisher;
    for partition in 0..11 {
        let last = by(publisher, vec![record("last", "last")]);
        let response =
            written(&t.brokers[1], v1::PublishRequest { partition: Some(partition), ..last }).await;
        let before = first.results.iter().filter(|r| r.partition == partition).count();
        assert_eq!(response.results[0].partition, partition);
        assert_eq!(usize::try_from(response.results[0].offset).unwrap(), before);
        publisher = response.publisher;
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_records_are_never_passed_off_as_written() {
    let t = Three::start().await;
    let [a, b, _] = &t.brokers[..] else { panic!() };
    let values = |values: &[&'static str]| values.iter().map(|v| record("k", *v)).collect::<Vec<_>>();
    let publisher = init(a, None).await;
    let next = written(a, by(publisher, values(&["1", "2"]))).await.publisher;
    for other in [&["2"][..], &["3", "4"], &["1", "3"], &["1", "3", "2"]] {
        assert_eq!(refusal(b, by(publisher, values(other))).await, ErrorCode::OutOfOrderSequence);
    }
    // A request that was given up cannot follow a later one.
    let later = init(b, next).await;
    assert_eq!(written(b, by(later, values(&["4"]))).await.results[0].offset, 2);
    assert_eq!(refusal(a, by(next, values(&["3"]))).await, ErrorCode::ProducerFenced);

    // More batches than a partition remembers.
    let large = by(init(a, later).await, vec![record("k", vec![7; 600 << 10]); 8]);
    let first = written(a, large.clone()).await.results;
    assert_eq!(first[7].offset, 10);
    assert_eq!(written(b, large).await.results, first);

    a.create("keyed", 1, &[("dedup.window.ms", "3600000")]).await;
    let keyed = |records| v1::PublishRequest { idempotency_key: "k".into(), ..to_topic("keyed", records) };
    for (records, offset) in [(&["1", "1"][..], 0), (&["1", "1"], 0), (&["1"], 2), (&["2", "1"], 3)] {
        assert_eq!(written(b, keyed(values(records))).await.results[0].offset, offset);
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_is_validated_and_gets_a_new_id_after_its_last_sequence() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let good = init(b, None).await.unwrap();
    for bad in [
        v1::Publisher { id: -1, ..good },
        v1::Publisher { sequence: 32_767, ..good },
        v1::Publisher { partitions: 0, ..good },
        v1::Publisher { partitions: PARTITIONS + 1, ..good },
    ] {
        assert_eq!(refusal(b, by(Some(bad), numbered(0..1))).await, ErrorCode::InvalidArgument, "{bad:?}");
    }
    let atomic = v1::PublishRequest { atomic: true, ..by(Some(good), numbered(0..1)) };
    assert_eq!(refusal(b, atomic).await, ErrorCode::Unsupported);
    let beyond = v1::PublishRequest { partition: Some(PARTITIONS), ..by(None, numbered(0..1)) };
    assert_eq!(refusal(b, beyond).await, ErrorCode::UnknownPartition);
    for atomic in [false, true] {
        let named = v1::PublishRequest { partition: Some(4), atomic, ..by(None, numbered(0..20)) };
        assert!(written(b, named).await.results.iter().all(|r| r.partition == 4));
    }
    let last = Some(v1::Publisher { sequence: 32_766, ..good });
    let next = written(b, by(last, numbered(0..1))).await.publisher.unwrap();
    assert!(next.id != good.id && next.sequence == 0, "{next:?}");
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_send_stores_no_message_twice() {
    let t = Three::start().await;
    let queues = |index: usize| QueuesClient::new(t.brokers[index].channel());
    for (queue, fifo) in [("plain", false), ("fifo", true)] {
        let create = v1::CreateQueueRequest { name: queue.into(), fifo, ..Default::default() };
        queues(0).create_queue(create).await.unwrap();
        let init = v1::InitPublisherRequest { queue: queue.into(), ..Default::default() };
        let publisher = stub(&t.brokers[1]).init_publisher(init).await.unwrap().into_inner().publisher;
        let message = v1::OutgoingMessage { body: "job".into(), key: Some("k".into()), ..Default::default() };
        let with_id =
            v1::OutgoingMessage { dedup_id: if fifo { "id" } else { "" }.into(), ..message.clone() };
        let request = v1::SendRequest { queue: queue.into(), messages: vec![message, with_id], publisher };
        let offsets = |r: &v1::SendResponse| r.results.iter().map(|r| r.offset).collect::<Vec<_>>();
        let first = queues(1).send(request.clone()).await.unwrap().into_inner();
        let again = queues(2).send(request.clone()).await.unwrap().into_inner();
        assert_eq!((offsets(&first), offsets(&again)), (vec![0, 1], vec![0, 1]), "{queue}");
        let next = v1::SendRequest { publisher: again.publisher, ..request };
        assert_eq!(queues(0).send(next).await.unwrap().into_inner().results[0].offset, 2, "{queue}");
    }
    t.stop().await;
}
