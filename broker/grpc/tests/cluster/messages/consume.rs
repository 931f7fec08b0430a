//! Positions, flow control and changing topics.

use tidemill_proto::v1::start_at::At;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_group_resumes_after_its_commit_through_any_broker() {
    let t = Three::start().await;
    publish(&t.brokers[0], numbered(0..100)).await;
    let mut stream = consume(&t.brokers[0], v1::ConsumeRequest { max_records: 7, ..in_group() }).await;
    let first = next(&mut stream).await;
    assert!(first.records.len() <= 7);
    let (_, token) = receive(&mut stream, 100 - first.records.len()).await;
    assert_eq!(commit(&t.brokers[1], token).await, []);
    // An older token takes nothing back.
    assert_eq!(commit(&t.brokers[2], first.token).await, []);
    publish(&t.brokers[0], numbered(100..150)).await;
    receive(&mut stream, 50).await;
    drop(stream);
    let (again, _) = receive(&mut consume(&t.brokers[2], in_group()).await, 50).await;
    assert_numbered(&again, 100..150);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_at_the_end_is_committed_so_that_the_next_member_skips_nothing() {
    let t = Three::start().await;
    publish(&t.brokers[0], numbered(0..50)).await;
    let latest =
        v1::ConsumeRequest { start_at: Some(v1::StartAt { at: Some(At::Latest(true)) }), ..in_group() };
    let stream = consume(&t.brokers[1], latest.clone()).await;
    group_when(&t.brokers[0], |g| g.offsets.iter().filter(|o| o.committed >= 0).count() == 6).await;
    drop(stream);
    publish(&t.brokers[0], numbered(50..100)).await;
    assert_numbered(&receive(&mut consume(&t.brokers[2], latest).await, 50).await.0, 50..100);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_waits_for_commits_at_its_uncommitted_limit() {
    let t = Three::start().await;
    publish(&t.brokers[0], numbered(0..5)).await;
    let mut stream =
        consume(&t.brokers[1], v1::ConsumeRequest { max_uncommitted_bytes: 1, ..in_group() }).await;
    for _ in 0..4 {
        let (_, token) = receive(&mut stream, 1).await;
        assert_eq!(commit(&t.brokers[2], token).await, []);
    }
    // The fifth is not committed. Stopping the broker flushes the stream, so anything sent after it would arrive.
    receive(&mut stream, 1).await;
    publish(&t.brokers[0], numbered(5..100)).await;
    receive(&mut consume(&t.brokers[1], alone()).await, 100).await;
    t.brokers[1].stop().await;
    let end = within("the end", stream.message()).await.unwrap_err();
    assert_eq!(end.code(), tonic::Code::Unavailable, "{end:?}");
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_do_not_shrink_at_the_uncommitted_limit() {
    let t = Three::start().await;
    // Each counts for 100 bytes, so nine fit into a quarter of the limit.
    publish(&t.brokers[0], vec![record("k", vec![0; 35]); 180]).await;
    let mut stream =
        consume(&t.brokers[1], v1::ConsumeRequest { max_uncommitted_bytes: 3_800, ..in_group() }).await;
    for _ in 0..20 {
        let response = next(&mut stream).await;
        assert_eq!(response.records.len(), 9);
        assert_eq!(commit(&t.brokers[2], response.token).await, []);
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn highly_compressed_batches_arrive_in_responses_under_3_mib() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let owners = b.owners_when(TOPIC, |_| true).await;
    let partition = owners.iter().position(|o| *o == b.address).map(|p| u32::try_from(p).unwrap());
    let records = vec![record("k", vec![0; 500_000]); 12];
    let mut builder = tidemill_record::BatchBuilder::new(tidemill_record::Limits::DEFAULT);
    for r in records.iter().chain(&records) {
        builder.append(1, None, r.value.as_deref(), &[]).unwrap();
    }
    let batches = builder.finish(tidemill_record::Compression::Zstd, None).unwrap();
    let request = v1::ProduceRequest { topic: TOPIC.into(), partition, batches, ..Default::default() };
    b.producer().produce(request).await.unwrap();
    let (mut stream, mut received) = (consume(&t.brokers[1], alone()).await, 0);
    while received < 24 {
        let records = next(&mut stream).await.records;
        assert!(records.iter().map(|r| r.value.as_ref().unwrap().len()).sum::<usize>() < 3 << 20);
        received += records.len();
    }
    assert_eq!(received, 24);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_are_reported_as_a_gap() {
    let t = Three::start().await;
    let partition = publish(&t.brokers[0], vec![record("k", "v"); 10]).await[0].partition;
    t.brokers[0]
        .admin()
        .delete_records(v1::DeleteRecordsRequest { topic: TOPIC.into(), partition, before: 6 })
        .await
        .unwrap();
    let offsets = vec![v1::PartitionOffset { topic: TOPIC.into(), partition, offset: 2 }];
    for b in &t.brokers {
        let mut stream = consume(b, v1::ConsumeRequest { offsets: offsets.clone(), ..alone() }).await;
        let mut response = next(&mut stream).await;
        assert_eq!(
            response.gaps[0].gap,
            Some(v1::Gap { kind: v1::gap::Kind::Trimmed.into(), from: 2, to: 6 })
        );
        if response.records.is_empty() {
            response = next(&mut stream).await;
        }
        assert_eq!(response.records[0].offset, 6);
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_follow_added_partitions_and_a_recreated_topic() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let patient = v1::ConsumeRequest { revoke_timeout_ms: 600_000, ..in_group() };
    let mut streams = [consume(&t.brokers[1], alone()).await, consume(&t.brokers[2], patient).await];
    b.admin()
        .alter_topic(v1::AlterTopicRequest { name: TOPIC.into(), partitions: 9, ..Default::default() })
        .await
        .unwrap();
    b.owners_when(TOPIC, |owners| owners.len() == 9).await;
    assert!(publish(b, numbered(0..100)).await.iter().any(|r| r.partition >= PARTITIONS));
    assert_numbered(&receive(&mut streams[0], 100).await.0, 0..100);
    let (records, token) = receive(&mut streams[1], 100).await;
    assert_numbered(&records, 0..100);
    assert_eq!(commit(b, token.clone()).await, []);
    // These can never be committed, so the member must not wait for that.
    publish(b, numbered(400..410)).await;
    for stream in &mut streams {
        receive(stream, 10).await;
    }

    b.admin().delete_topic(v1::DeleteTopicRequest { name: TOPIC.into() }).await.unwrap();
    let create = v1::CreateTopicRequest { name: TOPIC.into(), partitions: 2, ..Default::default() };
    eventually("the new topic", async || b.admin().create_topic(create.clone()).await.ok()).await;
    b.owners_when(TOPIC, |owners| owners.len() == 2).await;
    let refused = commit(b, token).await;
    assert!(!refused.is_empty() && refused.iter().all(|r| r.error.as_ref().unwrap().code == "UNKNOWN_TOPIC"));
    publish(b, numbered(100..400)).await;
    for stream in &mut streams {
        let (mut records, mut warnings) = (Vec::new(), Vec::new());
        while records.len() < 300 {
            let response = next(stream).await;
            assert!(records.is_empty() || response.recreated_topics.is_empty());
            records.extend(response.records);
            warnings.extend(response.recreated_topics);
        }
        assert_numbered(&records, 100..400);
        assert_eq!(warnings, [TOPIC]);
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_start_of_a_recreated_topic_is_committed_so_that_the_next_member_skips_nothing() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let latest =
        v1::ConsumeRequest { start_at: Some(v1::StartAt { at: Some(At::Latest(true)) }), ..in_group() };
    let mut stream = consume(&t.brokers[1], latest.clone()).await;
    b.admin().delete_topic(v1::DeleteTopicRequest { name: TOPIC.into() }).await.unwrap();
    let create = v1::CreateTopicRequest { name: TOPIC.into(), partitions: 1, ..Default::default() };
    eventually("the new topic", async || b.admin().create_topic(create.clone()).await.ok()).await;
    b.owners_when(TOPIC, |owners| owners.len() == 1).await;
    publish(b, numbered(0..50)).await;
    receive(&mut stream, 50).await;
    drop(stream);
    assert_numbered(&receive(&mut consume(&t.brokers[2], latest).await, 50).await.0, 0..50);
    t.stop().await;
}
