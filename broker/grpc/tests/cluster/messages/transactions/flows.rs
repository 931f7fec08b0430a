//! Commits, aborts, atomic requests and a consume-transform-produce loop, each step through another broker.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn only_committed_records_are_visible_by_default() {
    let t = start().await;
    let [a, b, c] = &t.brokers[..] else { unreachable!() };
    let first = init(a, "writer", 0).await.unwrap();
    let first = publish_in(b, &first, TOPIC, numbered(1_000..1_100)).await.unwrap();

    let isolation = v1::Isolation::ReadUncommitted.into();
    let mut dirty = consume(c, v1::ConsumeRequest { isolation, ..alone() }).await;
    assert_numbered(&receive(&mut dirty, 100).await.0, 1_000..1_100);
    let open = eventually("a fetch from the owner", async || {
        let fetches = t.brokers.iter().map(|b| b.fetch(TOPIC, 0, 0, true, 0));
        futures::future::join_all(fetches).await.into_iter().find(|p| p.error.is_none())
    })
    .await;
    assert!(open.high_watermark > 0);
    assert_eq!((open.last_stable_offset, open.next_offset, open.records.len()), (Some(0), 0, 0));
    let request = v1::DescribeTransactionRequest { transactional_id: "writer".into() };
    let described = transactions(c).describe_transaction(request).await.unwrap().into_inner();
    assert_eq!((described.state.as_str(), described.partitions.len()), ("ongoing", first.sequences.len()));
    assert_eq!(outcome(c, &first).await, v1::TransactionOutcome::Open);

    let mut second = abort(c, &first).await.unwrap();
    for (broker, start) in [(a, 0), (b, 100), (c, 200)] {
        second = publish_in(broker, &second, TOPIC, numbered(start..start + 100)).await.unwrap();
    }
    let third = commit_with(b, &second, &[]).await.unwrap();
    assert_eq!(commit_with(a, &second, &[]).await.unwrap(), third, "a repeated commit");
    assert_eq!(outcome(a, &first).await, v1::TransactionOutcome::Aborted);
    assert_eq!(outcome(a, &second).await, v1::TransactionOutcome::Committed);
    assert_numbered(&receive(&mut dirty, 300).await.0, 0..300);
    assert_eq!(committed(c, TOPIC).await, Vec::from_iter(0..300));
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_batches_hold_no_markers_and_only_committed_records_by_default() {
    let t = start().await;
    let [a, b, c] = &t.brokers[..] else { unreachable!() };
    let first = publish_in(a, &init(a, "writer", 0).await.unwrap(), TOPIC, numbered(100..200)).await.unwrap();
    let second = publish_in(b, &abort(b, &first).await.unwrap(), TOPIC, numbered(0..100)).await.unwrap();
    let third = commit_with(c, &second, &[]).await.unwrap();
    assert_numbered(&receive(&mut consume(a, alone()).await, 100).await.0, 0..100);
    abort(a, &publish_in(a, &third, TOPIC, numbered(200..300)).await.unwrap()).await.unwrap();

    for (isolation, count) in [(v1::Isolation::ReadCommitted, 100), (v1::Isolation::ReadUncommitted, 300)] {
        let request = v1::ConsumeRequest { isolation: isolation.into(), ..alone() };
        let mut s =
            Session::open(b, v1::ConsumeStreamStart { until_end: true, ..streamed_batches(request) }).await;
        s.end().await.unwrap();
        assert!(s.seen.deliveries.iter().all(|d| d.records.is_empty()));
        let mut numbers: Vec<usize> = s.records().iter().map(number).collect();
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..count));
        // The deliveries cover the markers too, so that a group is left with no lag.
        for assignment in &s.seen.assigned {
            let last = s.seen.deliveries.iter().rfind(|d| d.assignment == assignment.id);
            assert_eq!(last.map(|d| d.next_offset), assignment.end);
        }
    }

    // An aborted record does not become a dead letter.
    a.create("dead", 1, &[]).await;
    let _member = consume(a, in_group()).await;
    stable_with(a, 1).await;
    let record = Some(v1::PartitionOffset { topic: TOPIC.into(), partition: 0, offset: 0 });
    let request = v1::PublishDeadLetterRequest {
        group: GROUP.into(),
        record,
        dead_letter_topic: "dead".into(),
        ..Default::default()
    };
    assert!(stub(a).publish_dead_letter(request).await.unwrap().into_inner().gone);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loop_with_stubs_processes_each_record_once_despite_an_abort_and_a_dead_coordinator() {
    const RECORDS: usize = 600;
    let mut t = start().await;
    t.brokers[0].create("out", 3, &[]).await;
    publish(&t.brokers[0], numbered(0..RECORDS)).await;
    let mut transaction = init(&t.brokers[0], "loop", 0).await.unwrap();
    let request = v1::DescribeTransactionRequest { transactional_id: "loop".into() };
    let address =
        transactions(&t.brokers[0]).describe_transaction(request).await.unwrap().into_inner().coordinator;
    let mut victim = Some(t.brokers.remove(t.brokers.iter().position(|b| b.address == address).unwrap()));
    let (a, b) = (&t.brokers[0], &t.brokers[1]);

    let (mut done, mut responses) = (0, 0);
    while done < RECORDS {
        let mut stream =
            consume(a, v1::ConsumeRequest { max_records: 50, instance: "loop".into(), ..in_group() }).await;
        while done < RECORDS {
            let response = next(&mut stream).await;
            responses += 1;
            let output =
                response.records.iter().map(|r| record(r.key.clone().unwrap(), r.value.clone().unwrap()));
            let Ok(written) = publish_in(b, &transaction, "out", output.collect()).await else { break };
            if responses == 2 {
                break;
            }
            if responses == 4 {
                victim.take().unwrap().kill().await;
            }
            let Ok(next) = commit_with(a, &written, &response.token).await else { break };
            assert_eq!(commit_with(b, &written, &response.token).await.unwrap(), next, "a repeated commit");
            (transaction, done) = (next, done + response.records.len());
        }
        drop(stream);
        transaction = abort(b, &transaction).await.unwrap();
    }
    assert!(victim.is_none());
    assert_eq!(committed(a, "out").await, Vec::from_iter(0..RECORDS));
    group_when(a, |g| g.offsets.len() == PARTITIONS as usize && g.offsets.iter().all(|o| o.lag == 0)).await;
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn atomic_requests_are_all_or_nothing_when_their_broker_dies() {
    let mut t = start().await;
    let atomic =
        |n: usize| v1::PublishRequest { atomic: true, ..to_topic(TOPIC, numbered(n * 50..(n + 1) * 50)) };
    let victim = t.brokers.remove(0);
    let written = retried(async || stub(&victim).publish(atomic(0)).await).await.unwrap();
    assert!(written.results.iter().all(|r| r.offset >= 0 && r.error.is_none()));
    assert!(written.results.iter().any(|r| r.partition != written.results[0].partition));

    let mut requests = tokio::task::JoinSet::new();
    for n in 1..20 {
        let (mut stub, request) = (stub(&victim), atomic(n));
        requests.spawn(async move { stub.publish(request).await.is_ok().then_some(n) });
    }
    let mut confirmed = vec![0];
    confirmed.extend(requests.join_next().await.unwrap().unwrap());
    victim.kill().await;
    confirmed.extend(requests.join_all().await.into_iter().flatten());

    let mut sizes = BTreeMap::new();
    for number in committed(&t.brokers[0], TOPIC).await {
        *sizes.entry(number / 50).or_insert(0) += 1;
    }
    assert!(sizes.values().all(|size| *size == 50), "{sizes:?}");
    assert!(confirmed.iter().all(|n| sizes.contains_key(n)), "{confirmed:?} {sizes:?}");
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_low_limit_also_shortens_the_timeouts_that_the_broker_chooses() {
    let cluster = Cluster::start(3).await;
    let config =
        BrokerConfig { transaction_max_timeout_ms: 14_000, internal_partitions: 1, ..cluster.config("a") };
    let b = cluster.start_broker(config).await;
    within("a broker", b.sup.health().ready()).await;
    b.control().raise_feature_level(v1::RaiseFeatureLevelRequest::default()).await.unwrap();
    b.create(TOPIC, 1, &[]).await;

    let atomic = v1::PublishRequest { atomic: true, ..to_topic(TOPIC, numbered(0..2)) };
    retried(async || stub(&b).publish(atomic.clone()).await).await.unwrap();
    assert_eq!(committed(&b, TOPIC).await, [0, 1]);
    init(&b, "default", 0).await.unwrap();
    assert_eq!(field(&init(&b, "long", 14_001).await.unwrap_err()).0, "timeout_ms");
    b.kill().await;
    cluster.stop().await;
}
