//! Open transactions end and stop holding back consumers, whatever happens to their topics and coordinators.

use tidemill_proto::v1::{self, transactions_client::TransactionsClient};
use tidemill_record::{BatchBuilder, BatchOptions, Limits, ProducerFields};
use tidemill_types::{
    ErrorCode, MemberRole, RequestId, TopicId,
    gate::{Cause, Guard},
    meta::{self, Answer, Query},
};
use tokio_stream::StreamExt;
use tonic::{Response, Status};

use crate::harness::{Broker, Cluster, code, eventually, values, within};

/// Repeats a request while it fails with a retryable error.
async fn retried<T>(request: impl AsyncFn() -> Result<Response<T>, Status>) -> Result<T, ErrorCode> {
    eventually("a final response", async || match request().await {
        Ok(response) => Some(Ok(response.into_inner())),
        Err(status) => Some(code(&status)).filter(|code| !code.retryable()).map(Err),
    })
    .await
}

/// A broker that owns the topic `t`.
async fn start_broker(c: &Cluster) -> Broker {
    let b = c.broker("first").await;
    b.create("t", 1, &[]).await;
    b.owners_when("t", |owners| !owners[0].is_empty()).await;
    b
}

async fn init(b: &Broker) -> v1::Transaction {
    let request = v1::InitTransactionsRequest { transactional_id: "tx".into(), timeout_ms: 900_000 };
    let next =
        retried(async || TransactionsClient::new(b.channel()).init_transactions(request.clone()).await);
    next.await.unwrap().transaction.unwrap()
}

async fn write(b: &Broker, t: &v1::Transaction, topic: &str) -> Result<i64, ErrorCode> {
    let mut batch = BatchBuilder::new(Limits::DEFAULT);
    batch.append(1_000, None, Some(b"in a transaction"), &[]).unwrap();
    let producer =
        Some(ProducerFields { id: t.producer_id, epoch: t.epoch.try_into().unwrap(), base_sequence: 0 });
    let batches = batch
        .finish_with(&BatchOptions { producer, transactional: true, ..BatchOptions::default() })
        .unwrap();
    let request =
        v1::ProduceRequest { topic: topic.into(), partition: Some(0), batches, ..Default::default() };
    retried(async || b.producer().produce(request.clone()).await).await.map(|response| response.base_offset)
}

async fn stage(b: &Broker, t: &v1::Transaction) {
    let offsets = vec![v1::OffsetToCommit { topic: "t".into(), offset: 1, ..Default::default() }];
    let request = v1::AddOffsetsRequest {
        transaction: Some(t.clone()),
        group: "g".into(),
        offsets,
        ..Default::default()
    };
    retried(async || TransactionsClient::new(b.channel()).add_offsets(request.clone()).await).await.unwrap();
}

async fn stable_offsets(b: &Broker) -> Result<Vec<i64>, ErrorCode> {
    let request = v1::FetchOffsetsRequest { group: "g".into(), require_stable: true, ..Default::default() };
    let response = v1::groups_client::GroupsClient::new(b.channel()).fetch_offsets(request).await;
    Ok(response.map_err(|status| code(&status))?.into_inner().offsets.iter().map(|o| o.offset).collect())
}

async fn metric_is(b: &Broker, name: &str, value: f64) {
    eventually(name, async || (b.metric(&format!("tidemill_broker_{name}{{")) == value).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_stream_reaches_the_end_after_an_abort_and_the_metrics_follow() {
    let c = Cluster::start(3).await;
    let b = start_broker(&c).await;
    let t = init(&b).await;
    assert_eq!(write(&b, &t, "t").await, Ok(0));
    metric_is(&b, "transactions_open", 1.0).await;
    metric_is(&b, "last_stable_offset_lag", 1.0).await;
    eventually("an age", async || {
        (b.metric("tidemill_broker_transaction_oldest_open_seconds") > 0.0).then_some(())
    })
    .await;
    let held = b.fetch("t", 0, 0, true, 0).await;
    assert_eq!(
        (held.records.len(), held.next_offset, held.last_stable_offset, held.high_watermark),
        (0, 0, Some(0), 1)
    );

    let partitions = vec![v1::FetchPartition { topic: "t".into(), ..Default::default() }];
    let request = v1::FetchStreamRequest {
        fetch: Some(v1::FetchRequest { partitions, ..Default::default() }),
        credit_bytes: 1 << 20,
    };
    let mut stream = b.consumer().fetch_stream(tokio_stream::iter([request])).await.unwrap().into_inner();
    init(&b).await;
    let skipped = within("the end offset", stream.next()).await.unwrap().unwrap().partitions.remove(0);
    assert_eq!((skipped.batches.len(), skipped.gap, skipped.next_offset), (0, None, 2));
    assert_eq!(write(&b, &t, "t").await, Err(ErrorCode::ProducerFenced));
    for (name, value) in [
        ("transactions_aborted_total", 1.0),
        ("transactions_open", 0.0),
        ("last_stable_offset_lag", 0.0),
        ("transaction_oldest_open_seconds", 0.0),
    ] {
        metric_is(&b, name, value).await;
    }
    b.stop().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_commits_after_its_broker_died_and_one_of_its_topics_was_deleted() {
    let c = Cluster::start(3).await;
    let first = start_broker(&c).await;
    first.create("gone", 1, &[]).await;
    first.owners_when("gone", |owners| !owners[0].is_empty()).await;
    let t = init(&first).await;
    assert_eq!((write(&first, &t, "t").await, write(&first, &t, "gone").await), (Ok(0), Ok(0)));
    stage(&first, &t).await;
    first.admin().delete_topic(v1::DeleteTopicRequest { name: "gone".into() }).await.unwrap();
    let b = c.broker("second").await;
    first.kill().await;
    eventually("the staged offsets", async || {
        (stable_offsets(&b).await == Err(ErrorCode::UnstableOffsets)).then_some(())
    })
    .await;

    let request = v1::CommitTransactionRequest { transaction: Some(t), ..Default::default() };
    let next =
        retried(async || TransactionsClient::new(b.channel()).commit_transaction(request.clone()).await);
    let next = next.await.unwrap().transaction.unwrap();
    // The next transaction begins only once all markers are confirmed.
    assert_eq!(write(&b, &next, "t").await, Ok(2));
    assert_eq!(stable_offsets(&b).await, Ok(vec![1]));
    let read = b.fetch("t", 0, 0, true, 0).await;
    assert_eq!((read.records.len(), read.last_stable_offset), (1, Some(2)));
    b.stop().await;
    c.stop().await;
}

/// As after a restore, which has the records but not the coordinators' topic.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_whose_coordinator_lost_its_state_is_aborted() {
    let c = Cluster::start(3).await;
    let b = start_broker(&c).await;
    let t = init(&b).await;
    write(&b, &t, "t").await.unwrap();
    stage(&b, &t).await;
    b.produce("t", 0, &values("plain", 1)).await.unwrap();
    let request = v1::DescribeRequest { topics: vec!["__transaction_state".into()] };
    let topic = TopicId(b.metadata().describe(request).await.unwrap().into_inner().topics[0].id);
    // No broker deletes an internal topic, so the command borrows a bookie's session.
    let (Answer::Members(members), _) = c.client.read(&Query::Members).await.unwrap() else {
        panic!("members")
    };
    let session = members.iter().find(|m| m.role == MemberRole::Bookie).unwrap().session.unwrap();
    let request = meta::Request {
        session,
        request: RequestId(u64::MAX),
        command: Guard::default().permit(Cause::Request).unwrap().delete_topic(topic),
    };
    c.client.propose_request(&request).await.unwrap().unwrap();

    metric_is(&b, "transactions_orphaned_total", 1.0).await;
    assert_eq!(b.read_all("t", 0).await, [(1, "plain-0".to_owned())]);
    eventually("stable offsets", async || (stable_offsets(&b).await == Ok(Vec::new())).then_some(())).await;
    assert_eq!(write(&b, &t, "t").await, Err(ErrorCode::UnknownTransaction));
    b.stop().await;
    c.stop().await;
}
