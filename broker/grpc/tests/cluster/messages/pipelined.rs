//! `PublishBatch`: several requests of one publisher in flight.

use std::{collections::VecDeque, ops::Range};

use futures::future::join_all;
use prost::Message;
use tidemill_proto::{convert::code_of, v1::queues_client::QueuesClient};
use tidemill_types::{ErrorCode, Subcode};
use tonic::Status;

use super::*;
use crate::harness::{code, field};

/// The first request of a new publisher, without records.
pub(super) async fn first_request(b: &Broker, topic: &str) -> v1::PublishBatchRequest {
    let init = v1::InitPublisherRequest { topic: topic.into(), ..Default::default() };
    let publisher = stub(b).init_publisher(init).await.unwrap().into_inner().publisher;
    v1::PublishBatchRequest { topic: topic.into(), publisher, ..Default::default() }
}

/// The request that comes `n` after `first`.
pub(super) fn nth(
    first: &v1::PublishBatchRequest,
    n: u32,
    records: Vec<v1::Record>,
) -> v1::PublishBatchRequest {
    let publisher = first.publisher.map(|p| v1::Publisher { sequence: p.sequence + n, ..p });
    v1::PublishBatchRequest {
        publisher,
        records: v1::RecordList { records }.encode_to_vec().into(),
        ..first.clone()
    }
}

fn waiting(request: v1::PublishBatchRequest) -> v1::PublishBatchRequest {
    v1::PublishBatchRequest { after_previous: true, ..request }
}

/// The result of each record, in the order of the request.
async fn write(b: &Broker, request: v1::PublishBatchRequest) -> Result<Vec<v1::PublishResult>, Status> {
    let response = stub(b).publish_batch(request).await?.into_inner();
    let mut results: BTreeMap<u32, VecDeque<v1::PublishResult>> = BTreeMap::new();
    for v1::PublishedRun { partition, count, base_offset, error } in response.runs {
        let result = |i: u32| v1::PublishResult {
            partition,
            offset: base_offset + i64::from(i),
            error: error.clone(),
        };
        results.entry(partition).or_default().extend((0..count).map(result));
    }
    if response.partitions.is_empty() {
        return Ok(results.into_values().flatten().collect());
    }
    Ok(response.partitions.iter().map(|p| results.get_mut(p).unwrap().pop_front().unwrap()).collect())
}

fn complete(attempt: Result<Vec<v1::PublishResult>, Status>) -> Option<Vec<v1::PublishResult>> {
    attempt.ok().filter(|results| results.iter().all(|r| r.error.is_none()))
}

/// Sends the requests at once, beginning with the last. Then it repeats those that have failed, in order.
async fn pipeline(b: &Broker, requests: &[v1::PublishBatchRequest]) -> Vec<Vec<v1::PublishResult>> {
    let attempt = |(i, request): (usize, v1::PublishBatchRequest)| {
        write(b, v1::PublishBatchRequest { after_previous: i > 0, ..request })
    };
    let attempts = join_all(requests.iter().cloned().enumerate().rev().map(attempt)).await;
    let mut all = Vec::new();
    for (request, attempt) in requests.iter().zip(attempts.into_iter().rev()) {
        all.push(match complete(attempt) {
            Some(results) => results,
            None => eventually("a retry", async || complete(write(b, request.clone()).await)).await,
        });
    }
    all
}

/// The requests in `range`, with 100 [`numbered`] records each.
fn hundreds(first: &v1::PublishBatchRequest, range: Range<u32>) -> Vec<v1::PublishBatchRequest> {
    range.map(|n| nth(first, n, numbered(100 * n as usize..100 * (n as usize + 1)))).collect()
}

async fn stored(b: &Broker) -> Vec<v1::ConsumedRecord> {
    let mut s = Session::open(b, v1::ConsumeStreamStart { until_end: true, ..streamed(alone()) }).await;
    s.end().await.unwrap();
    s.records()
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_in_flight_keep_their_order_and_every_retry_finds_its_offsets() {
    let t = Three::start().await;
    let [a, b, c] = &t.brokers[..] else { unreachable!() };
    let first = first_request(a, TOPIC).await;
    let requests = hundreds(&first, 0..4);
    let results = pipeline(a, &requests).await;
    for (request, results) in requests.iter().zip(&results) {
        assert_eq!(&write(b, request.clone()).await.unwrap(), results);
    }
    let published = |request: &v1::PublishBatchRequest, records| v1::PublishRequest {
        publisher: request.publisher,
        ..to_topic(TOPIC, records)
    };
    let fenced = stub(c).publish(published(&requests[0], numbered(0..100))).await.unwrap_err();
    assert_eq!(code(&fenced), ErrorCode::ProducerFenced);

    // Either method repeats a request of the other, also one whose records have no keys.
    let keyless = vec![v1::Record { key: None, ..record("", "400") }];
    let last = nth(&first, 4, keyless.clone());
    let written = write(a, last.clone()).await.unwrap();
    assert_eq!(stub(c).publish(published(&last, keyless)).await.unwrap().into_inner().results, written);

    let records = stored(c).await;
    assert_numbered(&records, 0..401);
    let results = results.concat();
    for r in records.iter().filter(|r| r.key.is_some()) {
        assert_eq!((results[number(r)].partition, results[number(r)].offset), (r.partition, r.offset));
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_written_only_after_this_broker_has_seen_the_previous_one_written() {
    let t = Three::start().await;
    let [a, b, _] = &t.brokers[..] else { unreachable!() };
    let first = first_request(a, TOPIC).await;
    let one = |n: u32, value: &'static str| nth(&first, n, vec![record("k", value)]);
    write(a, one(0, "0")).await.unwrap();
    assert_eq!(code(&write(b, waiting(one(1, "1"))).await.unwrap_err()), ErrorCode::NotReady);
    assert_eq!(write(a, waiting(one(1, "1"))).await.unwrap()[0].offset, 1);

    let invalid = nth(&first, 2, vec![v1::Record { timestamp_ms: -1, ..record("k", "2") }]);
    let (follower, failed) = tokio::join!(write(a, waiting(one(3, "3"))), write(a, invalid));
    assert_eq!(
        [code(&failed.unwrap_err()), code(&follower.unwrap_err())],
        [ErrorCode::InvalidArgument, ErrorCode::NotReady]
    );

    // A later request does not make a skipped one, or other records, pass for written.
    assert_eq!(write(a, one(4, "4")).await.unwrap()[0].offset, 2);
    assert_eq!(code(&write(b, one(3, "3")).await.unwrap_err()), ErrorCode::ProducerFenced);
    for n in [1, 4] {
        assert_eq!(code(&write(b, one(n, "9")).await.unwrap_err()), ErrorCode::OutOfOrderSequence);
    }
    assert_eq!(stored(b).await.iter().map(number).collect::<Vec<_>>(), [0, 1, 4]);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_dies_while_requests_are_in_flight_and_nothing_is_lost_repeated_or_reordered() {
    let mut t = Three::start().await;
    let victim = t.brokers.remove(2);
    let b = &t.brokers[0];
    let requests = hundreds(&first_request(b, TOPIC).await, 0..24);
    pipeline(b, &requests[..4]).await;
    let publishing = async {
        for four in requests[4..].chunks(4) {
            pipeline(b, four).await;
        }
    };
    tokio::join!(publishing, victim.kill());
    assert_numbered(&stored(b).await, 0..2_400);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn schemas_and_the_limits_of_queues_apply() {
    let cluster = Cluster::start(3).await;
    let b = cluster.broker("a").await;
    crate::validation::create(&b).await;
    let first = first_request(&b, TOPIC).await;
    let refused = write(&b, nth(&first, 0, vec![record("k", "1"), record("k", "true")])).await.unwrap_err();
    assert_eq!(field(&refused).0, "records[1].value");
    pipeline(&b, &hundreds(&first, 1..5)).await;
    assert_numbered(&stored(&b).await, 100..500);

    let settings = [("queue.max.length", "1"), ("queue.overflow", "reject-publish")];
    let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let create = v1::CreateQueueRequest { name: "q".into(), partitions: 1, settings, ..Default::default() };
    QueuesClient::new(b.channel()).create_queue(create).await.unwrap();
    let job = async || nth(&first_request(&b, "q").await, 0, numbered(0..1));
    let accepted = job().await;
    let results = pipeline(&b, std::slice::from_ref(&accepted)).await;
    eventually("a full queue", async || {
        let (_, metadata) = code_of(&write(&b, job().await).await.err()?)?;
        (metadata.get(Subcode::METADATA_KEY)? == Subcode::QUEUE_FULL.wire()).then_some(())
    })
    .await;
    assert_eq!(write(&b, accepted).await.unwrap(), results[0], "a retry needs no room");
    b.kill().await;
    cluster.stop().await;
}

/// The client, the broker and the servers of the bookies all run on this thread.
#[test]
fn publishing_and_consuming_take_no_allocation_for_each_record() {
    const RECORDS: u32 = 30_000;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let cluster = runtime.block_on(Cluster::start(3));
    let b = runtime.block_on(cluster.broker("a"));
    runtime.block_on(b.create(TOPIC, 1, &[]));
    let first = runtime.block_on(first_request(&b, TOPIC));
    let mut s = runtime.block_on(Session::open(&b, streamed_batches(alone())));
    let counts = [0, 1, 2].map(|n| {
        let (request, end) =
            (nth(&first, n, vec![record("k", "v"); RECORDS as usize]), i64::from((n + 1) * RECORDS));
        let both = async {
            assert_eq!(stub(&b).publish_batch(request).await.unwrap().into_inner().failed, 0);
            s.until(|s| s.seen.deliveries.last().is_some_and(|d| d.next_offset == end)).await;
        };
        allocation_counter::measure(|| runtime.block_on(both)).count_total
    });
    // The best round has the least of whatever else the cluster does meanwhile.
    assert!(counts.iter().any(|count| *count < u64::from(RECORDS / 4)), "{counts:?}");
    runtime.block_on(async {
        s.close().await;
        b.kill().await;
        cluster.stop().await;
    });
}
