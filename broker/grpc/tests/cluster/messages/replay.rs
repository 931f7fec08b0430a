//! `ConsumeStream` for replays: ends that wait for transactions, catching up, and choosing a start.

use tidemill_proto::v1::transactions_client::TransactionsClient;

use super::{resumption::first, *};

fn in_partition_0(numbers: std::ops::Range<usize>, timestamp_ms: i64) -> v1::PublishRequest {
    let records = numbered(numbers).into_iter().map(|r| v1::Record { timestamp_ms, ..r });
    v1::PublishRequest { partition: Some(0), ..to_topic(TOPIC, records.collect()) }
}

fn numbers(s: &Session) -> Vec<usize> {
    s.records().iter().map(number).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_waits_for_a_transaction_that_hides_confirmed_records() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let mut transactions = TransactionsClient::new(b.channel());
    let init = v1::InitTransactionsRequest { transactional_id: "open".into(), ..Default::default() };
    let transaction = transactions.init_transactions(init).await.unwrap().into_inner().transaction;
    stub(b).publish(in_partition_0(0..1, 0)).await.unwrap();
    let hiding = v1::PublishRequest { transaction, ..in_partition_0(1..2, 0) };
    let transaction = stub(b).publish(hiding).await.unwrap().into_inner().transaction;
    stub(b).publish(in_partition_0(2..3, 0)).await.unwrap();

    let start = streamed(v1::ConsumeRequest { report_failures: true, ..alone() });
    let mut ending = Session::open(b, v1::ConsumeStreamStart { until_end: true, ..start.clone() }).await;
    let mut following = Session::open(b, v1::ConsumeStreamStart { report_caught_up: true, ..start }).await;
    for s in [&mut ending, &mut following] {
        s.until(|s| !s.seen.failures.is_empty()).await;
        let error = s.seen.failures[0].error.clone().unwrap();
        assert!(error.message.contains("open transaction that began at offset 1"), "{error:?}");
        assert_eq!((numbers(s), s.seen.caught_up), (vec![0], false));
    }
    transactions.abort_transaction(v1::AbortTransactionRequest { transaction }).await.unwrap();
    following.until(|s| s.seen.caught_up).await;
    assert_eq!(numbers(&following), [0, 2]);
    stub(b).publish(in_partition_0(3..4, 0)).await.unwrap();
    following.until(|s| numbers(s) == [0, 2, 3]).await;
    ending.end().await.unwrap();
    assert_eq!(numbers(&ending), [0, 2]);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_ends_before_a_time_and_a_member_starts_where_it_seeks() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let now_ms = i64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    for (numbers, age_ms) in [(0..3, 3_000), (3..6, 2_000), (6..9, 1_000)] {
        stub(b).publish(in_partition_0(numbers, now_ms - age_ms)).await.unwrap();
    }
    for (until_ms, count) in [(now_ms - 1_000, 6), (now_ms, 9), (0, 0)] {
        let start = v1::ConsumeStreamStart { until_end: true, until_ms: Some(until_ms), ..streamed(alone()) };
        let mut s = Session::open(b, start).await;
        s.end().await.unwrap();
        assert_eq!(numbers(&s), (0..count).collect::<Vec<_>>());
    }

    // Each member starts where the previous one has committed its seek, which can also lead back.
    for (committed, seek) in [(0, 7), (7, 2), (2, 8)] {
        let mut s = Session::open(b, first()).await;
        s.until(|s| !s.records().is_empty()).await;
        let assigned = s.assignment(s.seen.deliveries[0].assignment).clone();
        assert_eq!(assigned.offset, committed);
        s.report(vec![v1::PartitionUpdate {
            assignment: assigned.id,
            seek: Some(seek),
            ..Default::default()
        }]);
        s.until(|s| !s.records().is_empty()).await;
        assert_eq!(s.records()[0].offset, seek);
        s.close().await;
    }
    t.stop().await;
}
