//! A key's records stay in order while their topic gains partitions.

use std::num::NonZeroU32;

use futures::{StreamExt, stream::select_all};
use tidemill_proto::convert::code_of;
use tidemill_record::partition_for_key;
use tidemill_types::Subcode;

use super::{
    pipelined::{first_request, nth},
    resumption::first,
    transactions::{abort, commit_with, init, publish_in, start},
    transform::{OUT, copies},
    *,
};
use crate::harness::{batch, code, values};

/// Returns once every broker has seen all marks.
async fn grow(t: &Three, topic: &str, partitions: u32) {
    let request = v1::AlterTopicRequest { name: topic.into(), partitions, ..Default::default() };
    t.brokers[0].admin().alter_topic(request).await.unwrap();
    for b in &t.brokers {
        eventually("the marks", async || {
            let request = v1::DescribeRequest { topics: vec![topic.to_owned()] };
            let growth =
                b.metadata().describe(request).await.ok()?.into_inner().topics.pop()?.growths.pop()?;
            (growth.to == partitions && growth.marks.iter().all(|mark| *mark >= 0)).then_some(())
        })
        .await;
    }
}

/// Asserts that `topic` has the first `count` [`numbered`] records once each, and delivers each key's in order.
async fn assert_stored(b: &Broker, topic: &str, count: usize) {
    // A duplicate would come before these.
    let last = stub(b).publish(to_topic(topic, numbered(count..count + 50))).await.unwrap();
    assert_eq!(last.into_inner().failed, 0);
    let request = v1::ConsumeRequest { topics: vec![topic.into()], ..alone() };
    let mut session = Session::open(b, streamed(request)).await;
    assert_numbered(&session.process(count + 50, None).await, 0..count + 50);
}

/// The partitions of [`numbered`] records in a topic that has `count` of them.
fn places(range: std::ops::Range<usize>, count: u32) -> Vec<u32> {
    let count = NonZeroU32::new(count).unwrap();
    numbered(range).iter().map(|r| partition_for_key(r.key.as_ref().unwrap(), count)).collect()
}

/// Writes the records up to 100, with a transaction's marker right before the marks of a growth between them.
async fn write_around_a_marker(t: &Three) {
    let b = &t.brokers[0];
    let open = publish_in(b, &init(b, "x", 0).await.unwrap(), TOPIC, numbered(0..50)).await.unwrap();
    commit_with(b, &open, &[]).await.unwrap();
    grow(t, TOPIC, 9).await;
    publish(b, numbered(50..100)).await;
}

async fn two_members(t: &Three, revoke_timeout_ms: u32) -> [Stream; 2] {
    let request = v1::ConsumeRequest { revoke_timeout_ms, ..in_group() };
    let members = [consume(&t.brokers[1], request.clone()).await, consume(&t.brokers[2], request).await];
    stable_with(&t.brokers[0], 2).await;
    members
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_with_an_old_count_are_routed_again_and_their_retries_write_nothing() {
    let t = start().await;
    let [a, b, c] = &t.brokers[..] else { unreachable!() };
    publish(a, numbered(0..50)).await;
    let old = first_request(a, TOPIC).await;
    let single = v1::PublishRequest { publisher: old.publisher, ..to_topic(TOPIC, numbered(50..100)) };
    let batched = nth(&first_request(a, TOPIC).await, 0, numbered(100..150));
    let write = async |b: &Broker| {
        let single = stub(b).publish(single.clone()).await.unwrap().into_inner();
        let batched = stub(b).publish_batch(batched.clone()).await.unwrap().into_inner();
        assert_eq!((single.failed, batched.failed), (0, 0), "{single:?} {batched:?}");
        (single.results, batched.partitions, batched.runs)
    };

    grow(&t, TOPIC, 9).await;
    let written = write(a).await;
    assert_eq!(written.0.iter().map(|r| r.partition).collect::<Vec<_>>(), places(50..100, 9));
    assert_eq!(written.1, places(100..150, 9));
    assert_eq!(write(b).await, written);
    grow(&t, TOPIC, 11).await;
    assert_eq!(write(c).await, written);
    assert_stored(a, TOPIC, 150).await;
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_with_an_idempotency_key_writes_nothing_after_a_growth() {
    let t = start().await;
    let write = async |range: std::ops::Range<usize>| {
        let request = v1::PublishRequest { idempotency_key: "k".into(), ..to_topic(TOPIC, numbered(range)) };
        let response = stub(&t.brokers[0]).publish(request).await.unwrap().into_inner();
        assert_eq!(response.failed, 0, "{response:?}");
        response.results
    };
    let before = write(0..50).await;
    grow(&t, TOPIC, 9).await;
    let after = write(50..100).await;
    assert_eq!(after.iter().map(|r| r.partition).collect::<Vec<_>>(), places(50..100, 9));
    assert_eq!((write(0..50).await, write(50..100).await), (before, after));
    assert_stored(&t.brokers[0], TOPIC, 100).await;
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_refuses_only_writes_that_were_routed_over_fewer_partitions() {
    let t = start().await;
    grow(&t, TOPIC, 9).await;
    let produce = async |routed_over: u32| {
        let batches = batch(&values("v", 1), None);
        let request = v1::ProduceRequest {
            topic: TOPIC.into(),
            partition: Some(0),
            batches,
            routed_over,
            ..Default::default()
        };
        eventually("the owner", async || {
            for b in &t.brokers {
                match b.producer().produce(request.clone()).await {
                    Err(status) if code(&status).retryable() => {}
                    result => return Some(result),
                }
            }
            None
        })
        .await
    };
    let refusal = produce(PARTITIONS).await.unwrap_err();
    let (_, metadata) = code_of(&refusal).unwrap();
    assert_eq!(metadata.get(Subcode::METADATA_KEY).unwrap(), Subcode::TOPIC_GROWN.wire());
    for (routed_over, offset) in [(9, 0), (0, 1)] {
        assert_eq!(produce(routed_over).await.unwrap().into_inner().base_offset, offset);
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_are_committed_and_aborted_across_a_growth() {
    let t = start().await;
    let [a, b, _] = &t.brokers[..] else { unreachable!() };
    let open = publish_in(a, &init(a, "x", 0).await.unwrap(), TOPIC, numbered(0..50)).await.unwrap();
    grow(&t, TOPIC, 9).await;
    let open = publish_in(b, &open, TOPIC, numbered(50..100)).await.unwrap();
    let next = commit_with(a, &open, &[]).await.unwrap();

    let open = publish_in(a, &next, TOPIC, numbered(900..950)).await.unwrap();
    grow(&t, TOPIC, 11).await;
    let open = publish_in(b, &open, TOPIC, numbered(950..1000)).await.unwrap();
    abort(a, &open).await.unwrap();
    assert_stored(b, TOPIC, 100).await;
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_without_a_group_and_a_member_that_never_commits_get_each_key_in_order() {
    let t = start().await;
    write_around_a_marker(&t).await;
    for request in [alone(), v1::ConsumeRequest { revoke_timeout_ms: 600_000, ..in_group() }] {
        let mut stream = consume(&t.brokers[1], request).await;
        assert_numbered(&receive(&mut stream, 100).await.0, 0..100);
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_members_get_each_key_in_order_although_no_commit_covers_the_marker() {
    let t = start().await;
    let mut responses = select_all(two_members(&t, 600_000).await);
    write_around_a_marker(&t).await;
    let mut records = Vec::new();
    while records.len() < 100 {
        let response = within("a response", responses.next()).await.unwrap().unwrap();
        if !response.records.is_empty() {
            records.extend(response.records);
            assert_eq!(commit(&t.brokers[0], response.token).await, []);
        }
    }
    assert_numbered(&records, 0..100);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_members_that_never_commit_pass_the_marks_after_the_revoke_timeout() {
    let t = start().await;
    let mut responses = select_all(two_members(&t, 200).await);
    write_around_a_marker(&t).await;
    // The growth can move a partition, whose records are then repeated.
    let mut numbers = BTreeSet::new();
    while numbers.len() < 100 {
        let response = within("a response", responses.next()).await.unwrap().unwrap();
        numbers.extend(response.records.iter().map(number));
    }
    assert_eq!(numbers, (0..100).collect::<BTreeSet<_>>());
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outputs_of_a_transform_stay_in_order_when_their_topic_grows() {
    let t = start().await;
    let b = &t.brokers[0];
    b.create(OUT, 3, &[]).await;
    let inputs = v1::PublishRequest { partition: Some(0), ..to_topic(TOPIC, numbered(0..100)) };
    stub(b).publish(inputs).await.unwrap();
    let mut s = Session::open(b, v1::ConsumeStreamStart { transform: true, ..first() }).await;
    s.until(|s| s.records().len() == 100 && s.seen.assigned.len() == PARTITIONS as usize).await;
    let id = s.seen.assigned.iter().find(|a| a.partition == 0).unwrap().id;
    s.report(vec![copies(id, 0..50)]);
    s.until(|s| s.seen.committed_outputs == 50).await;
    grow(&t, OUT, 5).await;
    s.report(vec![copies(id, 50..100)]);
    assert_eq!(s.close().await.committed_outputs, 100);
    assert_stored(b, OUT, 100).await;
    t.stop().await;
}
