//! `ConsumeStream` with a member that outlives it: resumption, failures and crashes.

use tidemill_proto::v1::{
    PartitionAction::{BackOff, Release, Resume},
    groups_client::GroupsClient,
};
use tidemill_types::ErrorCode::InvalidArgument;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};

use super::{bad_input::assert_refused, *};

type Change = fn(&mut v1::Resumption);

pub(super) const DEAD: &str = "dead";

fn resumable(resumption: v1::Resumption) -> v1::ConsumeStreamStart {
    let request = v1::ConsumeRequest { revoke_timeout_ms: 300_000, ..in_group() };
    let resumption = Some(resumption);
    v1::ConsumeStreamStart { resumption, dead_letter_topic: DEAD.into(), ..streamed_batches(request) }
}

pub(super) fn first() -> v1::ConsumeStreamStart {
    resumable(v1::Resumption { stream: 1, ..Default::default() })
}

/// The second stream of a client that has processed everything before `processed` in each partition.
pub(super) fn after(old: &Session, processed: i64) -> v1::ConsumeStreamStart {
    let resumed = |a: &v1::PartitionAssignment| v1::ResumedAssignment {
        id: a.id,
        grant: a.grant.clone(),
        processed,
        received: old
            .seen
            .deliveries
            .iter()
            .filter(|d| d.assignment == a.id)
            .map(|d| d.next_offset)
            .max()
            .unwrap(),
        revoked: old.seen.revoked.contains(&a.id),
    };
    let assignments = old.seen.assigned.iter().map(resumed).collect();
    resumable(v1::Resumption { token: old.seen.resume_token.clone(), stream: 2, assignments })
}

fn channel(address: &str) -> Channel {
    tidemill_runtime::net::lazy(&tidemill_runtime::net::endpoint(address).unwrap())
}

/// A session whose connection closes when the task is aborted.
async fn mortal(b: &Broker) -> (Session, JoinHandle<()>) {
    let (listener, broker) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), b.address.clone());
    let address = listener.local_addr().unwrap().to_string();
    let link = tokio::spawn(async move {
        let (mut near, mut far) =
            (listener.accept().await.unwrap().0, TcpStream::connect(broker).await.unwrap());
        near.set_nodelay(true).and(far.set_nodelay(true)).unwrap();
        drop(tokio::io::copy_bidirectional(&mut near, &mut far).await);
    });
    let mut client = MessagesClient::new(channel(&address));
    let start = v1::ConsumeStreamStart { max_attempts: 3, ..first() };
    let session = Session::through(start, |requests| async move { client.consume_stream(requests).await });
    (session.await.unwrap(), link)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_member_outlives_its_stopping_broker_and_its_rival_starts_after_its_work() {
    let mut t = Three::start().await;
    publish(&t.brokers[0], numbered(0..200)).await;
    let mut old = Session::open(&t.brokers[2], first()).await;
    old.until(|s| s.records().len() == 200 && s.seen.confirmed).await;
    assert!(old.seen.resumable);
    let mut rival = Session::open(&t.brokers[0], streamed(in_group())).await;
    old.until(|s| s.seen.revoked.len() == 3).await;
    t.brokers.remove(2).stop().await;
    assert_eq!(old.end().await.unwrap_err().code(), tonic::Code::Unavailable);

    let mut new = Session::open(&t.brokers[1], after(&old, 2)).await;
    new.until(|s| s.seen.committed.len() == 6 && s.seen.confirmed).await;
    assert!(new.seen.lost.is_empty() && new.seen.assigned.is_empty(), "{:?}", new.seen);
    new.report(old.seen.assigned.iter().map(|a| acting(Release, processed(a.id, 5))).collect());
    new.until(|s| s.seen.released.len() == 6 && s.seen.assigned.len() == 3).await;
    rival.until(|s| s.seen.assigned.len() == 3).await;
    assert!(rival.seen.assigned.iter().chain(&new.seen.assigned).all(|a| a.offset == 5));
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumption_ends_the_earlier_stream_and_cannot_undo_a_reset() {
    let t = Three::start().await;
    let [a, b, c] = &t.brokers[..] else { unreachable!() };
    publish(a, numbered(0..200)).await;
    let mut old = Session::open(a, first()).await;
    old.until(|s| s.records().len() == 200).await;
    let mut start = after(&old, 2);
    let mut new = Session::open(b, start.clone()).await;
    assert_eq!(
        within("the earlier stream's end", old.end()).await.unwrap_err().code(),
        tonic::Code::Unavailable
    );
    new.until(|s| s.seen.committed.len() == 6 && s.seen.deliveries.len() >= 6).await;
    assert_eq!(new.seen.deliveries.iter().map(|d| d.offset).min(), Some(2));

    let to = Some(v1::reset_offsets_request::To::Earliest(true));
    let reset =
        v1::ResetOffsetsRequest { group: GROUP.into(), to, execute: true, evict: true, ..Default::default() };
    GroupsClient::new(channel(&coordinator(a).await)).reset_offsets(reset).await.unwrap();
    assert_eq!(new.end().await.unwrap_err().code(), tonic::Code::Unavailable);
    start.resumption.as_mut().unwrap().stream = 3;
    let mut third = Session::open(c, start.clone()).await;
    third.until(|s| s.seen.confirmed).await;
    assert_eq!(third.seen.lost.len(), 6);
    third.until(|s| s.seen.assigned.len() == 6).await;
    assert!(third.seen.assigned.iter().all(|a| a.offset == 0 && a.id > 6));

    let changes: [(Change, &str); 5] = [
        (|r| r.stream = 0, "resumption.stream"),
        (|r| r.token = vec![0xff; 3], "resumption.token"),
        (|r| r.assignments[1].id = r.assignments[0].id, "resumption.assignments[1].id"),
        (|r| r.assignments[1].grant.clear(), "resumption.assignments[1].grant"),
        (|r| r.assignments[1].processed = -1, "resumption.assignments[1].processed"),
    ];
    for (change, field) in changes {
        let mut start = start.clone();
        change(start.resumption.as_mut().unwrap());
        let opened =
            Session::through(start, |requests| async move { stub(a).consume_stream(requests).await });
        assert_refused(&opened.await.err().unwrap(), InvalidArgument, field);
    }
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_record_waits_for_its_time_across_members_or_for_a_command() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    b.create(DEAD, 1, &[]).await;
    publish(b, numbered(0..200)).await;
    let fails = |assignment: u64| {
        let failed = Some(v1::FailedRecord { offset: 0, calls: 100, exhausted: true });
        acting(BackOff, v1::PartitionUpdate { assignment, failed, ..Default::default() })
    };
    let resumes = |assignment: u64| acting(Resume, v1::PartitionUpdate { assignment, ..Default::default() });
    let is_skipped =
        |s: &Session, id: u64| s.seen.deliveries.iter().any(|d| d.assignment == id && d.dead_letter);
    let id_of =
        |s: &Session, partition: u32| s.seen.assigned.iter().find(|a| a.partition == partition).unwrap().id;

    let mut s = Session::open(b, first()).await;
    s.until(|s| s.records().len() == 200).await;
    let ids = [0, 1].map(|partition| id_of(&s, partition));
    s.report(ids.map(fails).into());
    s.until(|s| s.seen.verdicts.len() == 2).await;
    assert!(s.seen.verdicts.iter().all(|verdict| !verdict.give_up));
    let stored = group_when(b, |g| g.offsets.iter().filter(|o| o.failing.is_some()).count() == 2).await;
    assert!(stored.dead_letters.iter().all(|letters| letters.written == 0));

    let mut groups = GroupsClient::new(channel(&coordinator(b).await));
    let command = |offset| v1::DeadLetterRecordRequest {
        group: GROUP.into(),
        topic: TOPIC.into(),
        partition: 0,
        offset,
        dead_letter_topic: DEAD.into(),
    };
    assert!(groups.dead_letter_record(command(1)).await.unwrap_err().message().contains("is not failing"));
    groups.dead_letter_record(command(0)).await.unwrap();
    s.close().await;

    // The next member needs no second of its own.
    let since_ms = stored.offsets[1].failing.unwrap().since_ms;
    let now_ms = || i64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    eventually("a second", async || (now_ms() > since_ms + 1_000).then_some(())).await;
    let mut s = Session::open(b, v1::ConsumeStreamStart { give_up_after_ms: 1_000, ..first() }).await;
    s.until(|s| s.records().len() == 199).await;
    let ids = [0, 1].map(|partition| id_of(&s, partition));
    assert!(is_skipped(&s, ids[0]));
    s.report(vec![fails(ids[1]), resumes(ids[1])]);
    s.until(|s| is_skipped(s, ids[1])).await;
    let mut letters = consume(b, v1::ConsumeRequest { topics: vec![DEAD.into()], ..alone() }).await;
    assert_eq!(receive(&mut letters, 2).await.0.len(), 2);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_keeps_ending_its_client_is_isolated_and_then_set_aside() {
    const FATAL: usize = 17;
    let t = Three::start().await;
    let b = &t.brokers[0];
    b.create(DEAD, 1, &[]).await;
    publish(b, numbered(0..40)).await;
    let (mut handled, mut crashes) = (Vec::new(), 0);
    'starts: while handled.len() < 39 {
        let (mut s, link) = mortal(b).await;
        while handled.len() < 39 {
            s.until(|s| !s.seen.deliveries.is_empty()).await;
            let records = s.records();
            if records.iter().any(|r| number(r) == FATAL) {
                assert_eq!(s.seen.deliveries[0].isolated && records.len() == 1, crashes >= 2);
                link.abort();
                crashes += 1;
                continue 'starts;
            }
            let done: Vec<_> = s.seen.deliveries.drain(..).map(|d| (d.assignment, d.next_offset)).collect();
            s.report(done.iter().map(|(id, offset)| processed(*id, *offset)).collect());
            s.send(v1::ConsumeStreamRequest { commit_now: true, ..Default::default() });
            s.until(|s| done.iter().all(|d| s.seen.committed.iter().any(|c| (c.assignment, c.offset) == *d)))
                .await;
            handled.extend(records.iter().map(number));
        }
    }
    handled.sort_unstable();
    assert_eq!((handled, crashes), ((0..40).filter(|n| *n != FATAL).collect(), 5));
    let mut letters = consume(b, v1::ConsumeRequest { topics: vec![DEAD.into()], ..alone() }).await;
    assert_eq!(receive(&mut letters, 1).await.0.iter().map(number).collect::<Vec<_>>(), [FATAL]);
    t.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_can_be_deleted_as_soon_as_its_busy_consumer_is_killed() {
    let t = Three::start().await;
    let b = &t.brokers[0];
    publish(b, numbered(0..10)).await;
    let mut groups = GroupsClient::new(channel(&coordinator(b).await));
    let (mut s, link) = mortal(b).await;
    s.until(|s| !s.seen.deliveries.is_empty()).await;
    let epoch = stable_with(b, 1).await.members[0].epoch;
    link.abort();
    group_when(b, |g| g.members.iter().all(|m| m.epoch > epoch)).await;
    groups.delete_group(v1::DeleteGroupRequest { group: GROUP.into() }).await.unwrap();
    t.stop().await;
}
