//! `ConsumeStream` with `transform`: outputs and offsets are committed together.

use prost::Message;
use tidemill_proto::v1::PartitionAction::{BackOff, Resume};

use super::{
    resumption::{DEAD, after, first},
    *,
};

pub(super) const OUT: &str = "out";

fn transforming(start: v1::ConsumeStreamStart) -> v1::ConsumeStreamStart {
    v1::ConsumeStreamStart { transform: true, ..start }
}

/// Three brokers, and a stream that has the values 0 to 9 of partition 0. Returns that partition's assignment too.
async fn start(settings: &[(&str, &str)], start: v1::ConsumeStreamStart) -> (Three, Session, u64) {
    let t = Three::start().await;
    let b = &t.brokers[0];
    b.create(OUT, 3, settings).await;
    b.create(DEAD, 1, &[("max.message.bytes", "1024")]).await;
    // They are larger than the dead-letter topic allows.
    let padding = v1::Header { key: "padding".into(), value: Some(vec![0; 2_000].into()) };
    let records = numbered(0..10).into_iter().map(|r| v1::Record { headers: vec![padding.clone()], ..r });
    let request = v1::PublishRequest { partition: Some(0), ..to_topic(TOPIC, records.collect()) };
    stub(b).publish(request).await.unwrap();
    let mut s = Session::open(b, transforming(start)).await;
    s.until(|s| s.records().len() == 10 && s.seen.assigned.len() == PARTITIONS as usize).await;
    let id = latest(&s).id;
    (t, s, id)
}

fn latest(s: &Session) -> &v1::PartitionAssignment {
    s.seen.assigned.iter().rfind(|a| a.partition == 0).unwrap()
}

fn outputs(topic: &str, records: Vec<v1::Record>, sources: Vec<i64>) -> Vec<v1::OutputList> {
    let records = v1::RecordList { records }.encode_to_vec().into();
    vec![v1::OutputList { topic: topic.into(), records, sources, partition: None }]
}

/// Passes these inputs, each with a copy as its output.
pub(super) fn copies(assignment: u64, inputs: std::ops::Range<usize>) -> v1::PartitionUpdate {
    let sources: Vec<i64> = inputs.clone().map(|n| i64::try_from(n).unwrap()).collect();
    let end = sources.last().unwrap() + 1;
    v1::PartitionUpdate { outputs: outputs(OUT, numbered(inputs), sources), ..processed(assignment, end) }
}

async fn values(b: &Broker, topic: &str) -> Vec<usize> {
    let request = v1::ConsumeRequest { topics: vec![topic.into()], ..alone() };
    let mut s = Session::open(b, v1::ConsumeStreamStart { until_end: true, ..streamed(request) }).await;
    s.end().await.unwrap();
    let mut values: Vec<_> = s.records().iter().map(number).collect();
    values.sort_unstable();
    values
}

#[tokio::test(flavor = "multi_thread")]
async fn outputs_and_a_dead_letter_are_committed_with_their_progress() {
    let (t, mut s, id) = start(&[], first()).await;
    let b = &t.brokers[1];
    let letter = v1::GivenUpInput { offset: 4, attempts: 1, rejected: true, error: "no".into() };
    s.report(vec![copies(id, 0..4), v1::PartitionUpdate { dead_letters: vec![letter], ..copies(id, 5..8) }]);
    s.until(|s| s.seen.committed.iter().any(|c| (c.assignment, c.offset) == (id, 8))).await;
    s.report(vec![copies(id, 8..9)]);
    let seen = s.close().await;
    assert_eq!((seen.committed_outputs, seen.committed_dead_letters), (8, 1));
    assert_eq!(values(b, OUT).await, [0, 1, 2, 3, 5, 6, 7, 8]);
    assert_eq!(values(b, DEAD).await, [4]);

    let mut s = Session::open(b, transforming(first())).await;
    s.until(|s| !s.records().is_empty()).await;
    assert_eq!(s.records().iter().map(number).collect::<Vec<_>>(), [9]);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_output_fails_its_input_until_that_is_given_up() {
    let counted = v1::ConsumeStreamStart { max_attempts: 2, ..first() };
    let (t, mut s, mut id) = start(&[("cleanup.policy", "compact")], counted).await;
    let mut from = 0;
    for attempt in 1..=2 {
        let mut update = copies(id, from..10);
        let mut records = numbered(from..10);
        records[3 - from].key = None;
        update.outputs = outputs(OUT, records, update.outputs[0].sources.clone());
        s.report(vec![update]);
        s.until(|s| s.seen.deliveries.iter().any(|d| d.assignment == latest(s).id && d.assignment != id))
            .await;
        let (next, refused) = (latest(&s), latest(&s).refused.clone().unwrap());
        assert_eq!((next.offset, refused.offset, refused.attempt), (3, 3, attempt));
        assert!(refused.error.unwrap().message.contains("topic \"out\" refuses an output"));
        assert_eq!(s.seen.loss_reasons.last().unwrap().assignment, id);
        (id, from) = (next.id, 3);
    }

    let failed = Some(v1::FailedRecord { offset: 3, calls: 2, exhausted: false });
    let idle = v1::PartitionUpdate { assignment: id, ..Default::default() };
    s.report(vec![acting(BackOff, v1::PartitionUpdate { failed, ..idle.clone() }), acting(Resume, idle)]);
    s.until(|s| s.seen.deliveries.iter().any(|d| d.dead_letter)).await;
    let letter = s.seen.deliveries.iter().find_map(|d| d.pending_letter.clone()).unwrap();
    assert_eq!(values(&t.brokers[1], DEAD).await, [0; 0], "the letter waits for its transaction");
    s.report(vec![v1::PartitionUpdate { dead_letters: vec![letter], ..processed(id, 4) }]);
    s.close().await;
    assert_eq!(values(&t.brokers[1], OUT).await, [0, 1, 2]);
    assert_eq!(values(&t.brokers[1], DEAD).await, [3]);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn t12_a_resumed_stream_restarts_where_outputs_were_lost_and_fences_the_earlier_one() {
    let (t, mut old, id) = start(&[], first()).await;
    old.report(vec![copies(id, 0..4)]);
    old.until(|s| s.seen.committed_outputs == 4).await;
    // The client believes that the earlier stream has the outputs up to 7.
    old.seen.assigned.retain(|a| a.id == id);
    let mut s = Session::open(&t.brokers[1], transforming(after(&old, 7))).await;
    s.until(|s| s.seen.confirmed).await;
    s.report(vec![copies(id, 7..9)]);
    s.until(|s| s.seen.assigned.iter().any(|a| a.partition == 0) && s.records().len() >= 6).await;
    assert_eq!(s.seen.lost, [id]);
    assert_eq!(latest(&s).offset, 4);
    old.end().await.unwrap_err();
    let id = latest(&s).id;
    s.until(|s| s.seen.deliveries.iter().any(|d| (d.assignment, d.next_offset) == (id, 10))).await;
    s.report(vec![copies(id, 4..10)]);
    s.close().await;
    assert_eq!(values(&t.brokers[2], OUT).await, (0..10).collect::<Vec<_>>());
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_that_no_input_is_to_blame_for_ends_the_stream_after_the_earlier_outputs() {
    let (t, mut s, id) = start(&[], first()).await;
    let b = &t.brokers[0];
    s.report(vec![copies(id, 0..2)]);
    let cases = [
        (outputs("missing", numbered(2..3), vec![2]), "missing"),
        (outputs(OUT, numbered(2..4), vec![2]), "outputs.sources"),
        (outputs(OUT, numbered(2..4), vec![3, 2]), "outputs.sources"),
        (outputs(OUT, numbered(1..2), vec![1]), "updates[0].outputs"),
        (outputs(OUT, numbered(5..6), vec![5]), "updates[0].outputs"),
    ];
    for (outputs, cause) in cases {
        let id = latest(&s).id;
        s.report(vec![v1::PartitionUpdate { outputs, ..processed(id, 5) }]);
        let error = s.end().await.unwrap_err();
        assert!(error.message().contains(cause), "{error}");
        s = Session::open(b, transforming(first())).await;
        s.until(|s| s.records().len() == 8).await;
    }
    assert_eq!(values(b, OUT).await, [0, 1]);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outputs_of_one_input_can_be_as_large_as_a_publish() {
    let (t, mut s, id) = start(&[], first()).await;
    let records = (0..6).map(|n| record(n.to_string(), vec![0; 900_000])).collect();
    s.report(vec![v1::PartitionUpdate { outputs: outputs(OUT, records, vec![0; 6]), ..processed(id, 1) }]);
    assert_eq!(s.close().await.committed_outputs, 6);
    t.stop().await;
}
