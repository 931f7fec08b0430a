//! `ConsumeStream`: independent partitions, commits in the background, and reading without a group.

use tidemill_proto::v1::PartitionAction::{BackOff, Pause, Release, Resume};
use tidemill_record::{BatchBuilder, Compression, Limits};
use tidemill_types::ErrorCode;

use super::*;
use crate::harness::code;

/// The smallest window.
const WINDOW: u32 = 64 << 10;

fn row(group: &v1::DescribeGroupResponse, partition: u32) -> v1::GroupOffset {
    group.offsets.iter().find(|o| o.partition == partition).cloned().unwrap_or_default()
}

/// The partitions and first offsets of a stream's assignments.
fn starts(session: &Session) -> BTreeMap<u32, i64> {
    session.seen.assigned.iter().map(|a| (a.partition, a.offset)).collect()
}

fn offsets(records: &[v1::ConsumedRecord]) -> Vec<i64> {
    records.iter().map(|r| r.offset).collect()
}

fn position(partition: u32, offset: i64) -> Vec<v1::PartitionOffset> {
    vec![v1::PartitionOffset { topic: TOPIC.into(), partition, offset }]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_partition_holds_a_quarter_of_the_window_and_the_others_continue() {
    const RECORDS: usize = 3_000;
    const FAILING: u32 = 1;
    let t = Three::start().await;
    let b = &t.brokers[0];
    let behind = publish(b, numbered(0..RECORDS)).await.iter().filter(|r| r.partition == FAILING).count();
    let request = v1::ConsumeRequest { member_name: "loader".into(), ..in_group() };
    let mut s =
        Session::open(&t.brokers[1], v1::ConsumeStreamStart { window_bytes: WINDOW, ..streamed(request) })
            .await;
    s.until(|s| s.seen.assigned.len() == 6).await;
    let id = s.seen.assigned.iter().find(|a| a.partition == FAILING).unwrap().id;
    let mut records = s.process(RECORDS - behind, Some(id)).await;
    s.until(|s| !s.seen.deliveries.is_empty()).await;
    let held = s.records();
    // A record counts as more than 64 bytes.
    assert!(held.len() <= WINDOW as usize / 4 / 64 && held.len() < behind, "{}", held.len());

    records.push(held[0].clone());
    let failed =
        v1::PartitionUpdate { failures: 5, error: "no database".into(), failing: true, ..processed(id, 1) };
    s.report(vec![acting(BackOff, failed)]);
    let group = group_when(b, |g| row(g, FAILING).failures.is_some() && row(g, FAILING).committed == 1).await;
    let v1::GroupOffset { failures, paused, .. } = row(&group, FAILING);
    assert_eq!((failures.map(|f| (f.count, f.last_error)), paused), (Some((5, "no database".into())), false));
    let address = group.members[0].client.strip_prefix("loader from ").unwrap();
    assert!(address.parse::<std::net::SocketAddr>().is_ok(), "{group:?}");
    s.report(vec![acting(Pause, processed(id, 1))]);
    group_when(b, |g| row(g, FAILING).paused).await;

    s.report(vec![acting(Resume, processed(id, 1))]);
    records.extend(s.process(behind - 1, None).await);
    assert_numbered(&records, 0..RECORDS);
    let group =
        group_when(b, |g| g.offsets.iter().all(|o| o.lag == 0 && o.failures.is_none() && !o.paused)).await;
    assert_eq!(group.members[0].failures.as_ref().map(|f| f.count), Some(5));
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_member_starts_at_the_progress_of_a_release_a_close_or_a_timeout() {
    let t = Three::start().await;
    let [a, b, c] = &t.brokers[..] else { unreachable!() };
    publish(a, numbered(0..500)).await;
    let patient = streamed(v1::ConsumeRequest { revoke_timeout_ms: 600_000, ..in_group() });
    let impatient = streamed(v1::ConsumeRequest { revoke_timeout_ms: 100, ..in_group() });
    let mut first = Session::open(a, patient.clone()).await;
    first.until(|s| s.records().len() == 500).await;

    let mut second = Session::open(b, impatient).await;
    first.until(|s| s.seen.revoked.len() == 3).await;
    let (moving, staying): (Vec<u64>, Vec<u64>) =
        first.seen.assigned.iter().map(|a| a.id).partition(|id| first.seen.revoked.contains(id));
    let at = |ids: &[u64], offset: i64| -> BTreeMap<u32, i64> {
        ids.iter().map(|id| (first.assignment(*id).partition, offset)).collect()
    };
    let (mut expected, after_close) = (at(&moving, 10), at(&staying, 30));
    first.report(moving.iter().map(|id| acting(Release, processed(*id, 10))).collect());
    second.until(|s| s.seen.assigned.len() == 3).await;
    assert_eq!(starts(&second), expected);

    first.send(v1::ConsumeStreamRequest {
        start: None,
        updates: vec![processed(staying[0], 20)],
        commit_now: true,
    });
    first.until(|s| !s.seen.committed.is_empty()).await;
    assert_eq!(first.seen.committed, [v1::AssignmentOffset { assignment: staying[0], offset: 20 }]);
    first.report(staying.iter().map(|id| processed(*id, 30)).collect());
    first.close().await;
    second.until(|s| s.seen.assigned.len() == 6).await;
    expected.extend(after_close);
    assert_eq!(starts(&second), expected);

    // The second member never releases anything.
    let mut third = Session::open(c, patient).await;
    second.until(|s| s.seen.lost.len() == 3).await;
    third.until(|s| s.seen.assigned.len() == 3).await;
    expected.retain(|partition, _| {
        second.seen.lost.iter().any(|id| second.assignment(*id).partition == *partition)
    });
    assert_eq!(starts(&third), expected);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_repeats_nothing_when_an_owner_dies_that_is_also_its_coordinator() {
    let mut t = Three::start().await;
    let victim = t.take_coordinator().await;
    let b = &t.brokers[0];
    let start = v1::ConsumeStreamStart { window_bytes: WINDOW, ..streamed_batches(in_group()) };
    let mut s = Session::open(&t.brokers[1], start).await;
    publish(b, numbered(0..500)).await;
    let mut records = s.process(500, None).await;
    publish(b, numbered(500..1_000)).await;
    victim.kill().await;
    publish(b, numbered(1_000..1_500)).await;
    records.extend(s.process(1_000, None).await);
    assert_numbered(&records, 0..1_500);
    group_when(b, |g| g.offsets.iter().map(|o| o.committed).sum::<i64>() == 1_500).await;
    s.close().await;
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_stops_revokes_its_partitions_before_it_ends_the_stream() {
    let mut t = Three::start().await;
    let coordinator = t.take_coordinator().await;
    let mut s = Session::open(&t.brokers[0], streamed(in_group())).await;
    s.until(|s| s.seen.assigned.len() == 6).await;
    let ((), end) = tokio::join!(t.brokers[0].stop(), s.end());
    assert_eq!((end.unwrap_err().code(), s.seen.revoked.len()), (tonic::Code::Unavailable, 6));
    coordinator.kill().await;
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_is_lost_and_ends_a_stream_that_has_to_read_it_to_its_end() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    publish(b, numbered(0..2_000)).await;
    let small = |request| v1::ConsumeStreamStart { window_bytes: WINDOW, ..streamed(request) };
    let mut finite = Session::open(b, v1::ConsumeStreamStart { until_end: true, ..small(alone()) }).await;
    let mut streams =
        [Session::open(b, small(alone())).await, Session::open(&t.brokers[1], small(in_group())).await];
    for s in &mut streams {
        s.until(|s| s.seen.assigned.len() == 6 && !s.seen.deliveries.is_empty()).await;
    }
    b.admin().delete_topic(v1::DeleteTopicRequest { name: TOPIC.into() }).await.unwrap();
    assert_eq!(code(&finite.end().await.unwrap_err()), ErrorCode::UnknownTopic);

    let create = v1::CreateTopicRequest { name: TOPIC.into(), partitions: 1, ..Default::default() };
    eventually("the new topic", async || b.admin().create_topic(create.clone()).await.ok()).await;
    b.owners_when(TOPIC, |owners| owners.len() == 1).await;
    publish(b, numbered(0..10)).await;
    for mut s in streams {
        s.until(|s| s.seen.lost.len() == 6 && s.seen.assigned.len() == 7).await;
        let (old, new) = (s.seen.deliveries[0].assignment, s.seen.assigned[6].clone());
        assert_eq!((new.recreated, new.offset), (true, 0));
        // An update for an assignment that has ended is no error.
        s.report(vec![processed(old, 1)]);
        s.seen.deliveries.retain(|d| d.assignment == new.id);
        assert_numbered(&s.process(10, None).await, 0..10);
        s.close().await;
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_partition_is_read_from_an_offset_to_an_end() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let partition = publish(b, vec![record("k", "v"); 20]).await[0].partition;
    b.admin()
        .delete_records(v1::DeleteRecordsRequest { topic: TOPIC.into(), partition, before: 5 })
        .await
        .unwrap();
    let request = v1::ConsumeRequest { offsets: position(partition, 2), ..alone() };
    for (start, ends, end) in [
        (streamed(request.clone()), Vec::new(), 20),
        (streamed(request.clone()), position(partition, 12), 12),
        (streamed_batches(request), position(partition, 12), 12),
    ] {
        let start = v1::ConsumeStreamStart { partitions: vec![partition], until_end: true, ends, ..start };
        let mut s = Session::open(&t.brokers[1], start).await;
        s.end().await.unwrap();
        let assigned: Vec<_> = s.seen.assigned.iter().map(|a| (a.partition, a.offset, a.end)).collect();
        assert_eq!(assigned, [(partition, 2, Some(end))]);
        let gap = v1::Gap { kind: v1::gap::Kind::Trimmed.into(), from: 2, to: 5 };
        assert_eq!((s.seen.deliveries[0].gap, offsets(&s.records())), (Some(gap), Vec::from_iter(5..end)));
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_batches_with_a_listed_compression_are_delivered_as_they_are_stored() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    let owners = b.owners_when(TOPIC, |_| true).await;
    let partition = owners.iter().position(|o| *o == b.address).map(|p| u32::try_from(p).unwrap());
    // A codec of a later version is ignored.
    let batch_codecs = vec![v1::Compression::Gzip.into(), 99];
    let mut s =
        Session::open(&t.brokers[1], v1::ConsumeStreamStart { batch_codecs, ..streamed(alone()) }).await;
    for (compression, first, lengths) in [(Compression::Gzip, 0, (1, 0)), (Compression::Zstd, 3, (0, 3))] {
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        for _ in 0..3 {
            builder.append(1, None, Some(&[7; 1_000][..]), &[]).unwrap();
        }
        let batches = builder.finish(compression, None).unwrap();
        let request = v1::ProduceRequest { topic: TOPIC.into(), partition, batches, ..Default::default() };
        b.producer().produce(request).await.unwrap();
        s.until(|s| !s.seen.deliveries.is_empty()).await;
        assert_eq!((s.seen.deliveries[0].batches.len(), s.seen.deliveries[0].records.len()), lengths);
        assert_eq!(offsets(&s.process(3, None).await), [first, first + 1, first + 2]);
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_broker_commits_a_release_and_leaves_the_group_through_the_new_coordinator() {
    let mut t = Three::start().await;
    publish(&t.brokers[0], numbered(0..500)).await;
    let stopping = t.take_coordinator().await;
    let mut s = Session::open(&stopping, streamed(in_group())).await;
    s.until(|s| s.records().len() == 500).await;
    let client = async {
        s.until(|s| s.seen.revoked.len() == 6).await;
        let ends: BTreeMap<_, _> = s.seen.deliveries.iter().map(|d| (d.assignment, d.next_offset)).collect();
        s.report(ends.into_iter().map(|(id, end)| acting(Release, processed(id, end))).collect());
        assert_eq!(code(&s.end().await.unwrap_err()), ErrorCode::NotReady);
    };
    tokio::join!(stopping.stop(), client);
    let group = group_when(&t.brokers[0], |_| true).await;
    assert_eq!((group.members.len(), group.offsets.iter().map(|o| o.committed).sum()), (0, 500));
    stopping.kill().await;
    t.stop().await;
}
