//! A member of a group: joins, heartbeats, what it is given and what it gives up, and what it does when it is not wanted.

use std::time::{Duration, Instant};

use tidemill_types::ErrorCode;

use super::{Cluster, LIMIT, groups::Group};
use crate::{
    CommitMode, Event, GroupConsumer, GroupConsumerConfig, GroupEvent, Producer, ProducerConfig, SendRecord,
    Start, TopicHandle, TopicPartition,
};

pub(super) async fn cluster(partitions: usize) -> Cluster {
    let cluster = Cluster::start(2, partitions, 1).await;
    with(&cluster, |g| {
        g.session_ms = 60_000;
        g.give(&[0, 1], &[]);
    });
    cluster
}

pub(super) fn with<T>(cluster: &Cluster, f: impl FnOnce(&mut Group) -> T) -> T {
    f(&mut cluster.groups.group.lock())
}

pub(super) fn config() -> GroupConsumerConfig {
    GroupConsumerConfig { commit: CommitMode::Manual, ..GroupConsumerConfig::new("g", ["t"]) }
}

pub(super) fn parts(of: &[u32]) -> Vec<TopicPartition> {
    of.iter().map(|p| TopicPartition { topic: "t".into(), partition: *p }).collect()
}

/// Polls until `done`; the events so far that are not records.
pub(super) async fn poll_until(
    c: &mut GroupConsumer,
    what: &str,
    mut done: impl FnMut(&GroupConsumer, &[GroupEvent]) -> bool,
) -> Vec<GroupEvent> {
    let end = Instant::now() + LIMIT;
    let mut all = Vec::new();
    while !done(c, &all) {
        assert!(Instant::now() < end, "{what}: {all:?}, {:?}", c.assignment());
        all.extend(c.poll(Duration::from_millis(5)).await.unwrap());
    }
    all
}

pub(super) fn has(
    events: &[GroupEvent],
    is: impl Fn(&GroupEvent) -> Option<Vec<TopicPartition>>,
    of: &[u32],
) -> bool {
    events.iter().filter_map(is).flatten().collect::<Vec<_>>() == parts(of)
}

pub(super) fn assigned(e: &GroupEvent) -> Option<Vec<TopicPartition>> {
    if let GroupEvent::Assigned(p) = e { Some(p.clone()) } else { None }
}

fn revoking(e: &GroupEvent) -> Option<Vec<TopicPartition>> {
    if let GroupEvent::Revoking(p) = e { Some(p.clone()) } else { None }
}

fn lost(e: &GroupEvent) -> Option<Vec<TopicPartition>> {
    if let GroupEvent::Lost(p) = e { Some(p.clone()) } else { None }
}

/// Waits until the coordinator has heard something.
async fn heard(cluster: &Cluster, what: &str, is: impl Fn(&Group) -> bool) {
    let end = Instant::now() + LIMIT;
    while !with(cluster, |g| is(g)) {
        assert!(
            Instant::now() < end,
            "{what}: {} joins, {:?}",
            with(cluster, |g| g.joins.len()),
            with(cluster, |g| g.beats.last().cloned())
        );
        let news = cluster.groups.heard.notified();
        drop(tokio::time::timeout(Duration::from_millis(10), news).await);
    }
}

#[tokio::test]
async fn a_member_takes_what_it_is_given_and_tells_what_it_has() {
    let cluster = cluster(3).await;
    let mut c = cluster.client().await.group_consumer(config()).await.unwrap();
    // The assignment is there before the caller hears of it.
    poll_until(&mut c, "assigned", |_, events| has(events, assigned, &[0, 1])).await;
    assert_eq!(c.assignment(), parts(&[0, 1]));
    let owned = |g: &Group| g.beats.last().and_then(|b| Some(b.owned.as_ref()?.partitions.len()));
    heard(&cluster, "two are told", |g| owned(g) == Some(2)).await;
    let join = with(&cluster, |g| g.joins[0].clone());
    assert!(join.member == c.member_id() && join.incarnation != 0 && join.attempt == 1, "{join:?}");
    assert_eq!(join.subscription.unwrap().topics, ["t"]);
    c.leave().await;
    assert_eq!(with(&cluster, |g| g.left.len()), 1);
}

#[tokio::test]
async fn a_partition_is_given_up_only_after_the_caller_heard_of_it() {
    let cluster = cluster(2).await;
    let mut c = cluster.client().await.group_consumer(config()).await.unwrap();
    poll_until(&mut c, "assigned", |c, _| c.assignment() == parts(&[0, 1])).await;
    heard(&cluster, "both are told", |g| {
        g.beats.last().is_some_and(|b| b.owned.as_ref().is_some_and(|o| o.partitions.len() == 2))
    })
    .await;
    with(&cluster, |g| g.give(&[0], &[1]));
    let events = poll_until(&mut c, "revoking", |_, e| e.iter().any(|e| revoking(e).is_some())).await;
    assert!(has(&events, revoking, &[1]), "{events:?}");
    // The caller has not polled since: it may still be at work on it, and may commit it.
    let beats = with(&cluster, |g| g.beats.len());
    heard(&cluster, "more heartbeats", |g| g.beats.len() > beats + 3).await;
    assert_eq!(with(&cluster, |g| g.revoking.clone()), [1], "it was given up behind the caller's back");
    c.commit_offsets([(parts(&[1])[0].clone(), 0)]).await.unwrap();
    // Its next poll gives it up.
    c.poll(Duration::from_millis(5)).await.unwrap();
    assert_eq!(c.assignment(), parts(&[0]));
    heard(&cluster, "given up", |g| g.revoking.is_empty()).await;
    c.leave().await;
}

#[tokio::test]
async fn a_member_that_was_removed_loses_everything_and_joins_again() {
    let cluster = cluster(2).await;
    let mut c = cluster.client().await.group_consumer(config()).await.unwrap();
    poll_until(&mut c, "assigned", |c, _| c.assignment() == parts(&[0, 1])).await;
    for code in [ErrorCode::UnknownMember, ErrorCode::FencedMember] {
        let joins = with(&cluster, |g| {
            g.removed = Some(code);
            g.joins.len()
        });
        let events = poll_until(&mut c, "lost", |_, e| e.iter().any(|e| lost(e).is_some())).await;
        assert!(has(&events, lost, &[0, 1]), "{events:?}");
        poll_until(&mut c, "assigned again", |c, _| c.assignment() == parts(&[0, 1])).await;
        let attempts = with(&cluster, |g| g.joins.iter().map(|j| j.attempt).collect::<Vec<_>>());
        assert_eq!(attempts.len(), joins + 1);
        assert!(attempts.windows(2).all(|a| a[0] < a[1]), "each join is another attempt: {attempts:?}");
    }
    c.leave().await;
}

#[tokio::test]
async fn a_coordinator_that_moves_is_followed_without_a_loss() {
    let cluster = cluster(2).await;
    let mut c = cluster.client().await.group_consumer(config()).await.unwrap();
    poll_until(&mut c, "assigned", |c, _| c.assignment() == parts(&[0, 1])).await;
    let beats = with(&cluster, |g| {
        g.coordinator = 1;
        g.refuse.push_back(ErrorCode::NotOwner);
        g.beats.len()
    });
    let mut events = Vec::new();
    let end = Instant::now() + LIMIT;
    while with(&cluster, |g| g.beats.len()) < beats + 5 {
        assert!(Instant::now() < end, "{events:?}");
        events.extend(c.poll(Duration::from_millis(5)).await.unwrap());
    }
    assert!(events.iter().all(|e| lost(e).is_none() && revoking(e).is_none()), "{events:?}");
    assert_eq!(with(&cluster, |g| g.joins.len()), 1, "it is the same member");
    c.leave().await;
}

#[tokio::test]
async fn a_member_that_is_not_heard_for_its_session_counts_as_removed() {
    let cluster = cluster(2).await;
    with(&cluster, |g| g.session_ms = 300);
    let mut c = cluster.client().await.group_consumer(config()).await.unwrap();
    poll_until(&mut c, "assigned", |c, _| c.assignment() == parts(&[0, 1])).await;
    with(&cluster, |g| g.silent = true);
    let events = poll_until(&mut c, "lost", |_, e| e.iter().any(|e| lost(e).is_some())).await;
    assert!(has(&events, lost, &[0, 1]), "{events:?}");
    // What it read last may be somebody else's by now.
    let e = c.commit_offsets([(parts(&[0])[0].clone(), 0)]).await.unwrap_err();
    assert_eq!(e.code, Some(ErrorCode::UnknownMember));
    with(&cluster, |g| g.silent = false);
    poll_until(&mut c, "assigned again", |c, _| c.assignment() == parts(&[0, 1])).await;
    c.leave().await;
}

#[tokio::test]
async fn a_member_whose_caller_does_not_poll_leaves_and_comes_back() {
    let cluster = cluster(2).await;
    let config = GroupConsumerConfig { max_poll_interval: Duration::from_millis(200), ..config() };
    let mut c = cluster.client().await.group_consumer(config).await.unwrap();
    poll_until(&mut c, "assigned", |c, _| c.assignment() == parts(&[0, 1])).await;
    heard(&cluster, "a farewell", |g| g.left.len() == 1).await;
    let joins = with(&cluster, |g| g.joins.len());
    let events = poll_until(&mut c, "assigned again", |c, e| {
        e.iter().any(|e| lost(e).is_some()) && c.assignment() == parts(&[0, 1])
    })
    .await;
    assert!(has(&events, lost, &[0, 1]), "{events:?}");
    assert_eq!(with(&cluster, |g| g.joins.len()), joins + 1);
    c.leave().await;
}

#[tokio::test]
async fn what_can_never_succeed_is_told_and_ends_the_member() {
    let cluster = cluster(2).await;
    with(&cluster, |g| g.refuse.push_back(ErrorCode::Unsupported));
    let e = cluster.client().await.group_consumer(config()).await.unwrap_err();
    assert_eq!(e.code, Some(ErrorCode::Unsupported));
    // And a commit that comes too late says so.
    let mut c = cluster.client().await.group_consumer(config()).await.unwrap();
    poll_until(&mut c, "assigned", |c, _| c.assignment() == parts(&[0, 1])).await;
    with(&cluster, |g| g.fenced = true);
    let e = c.commit_offsets([(parts(&[0])[0].clone(), 0)]).await.unwrap_err();
    assert_eq!(e.code, Some(ErrorCode::FencedMember));
    c.leave().await;
}

pub(super) async fn write(producer: &Producer, topic: &TopicHandle, partition: u32) {
    let record = SendRecord { partition: Some(partition), ..SendRecord::new(None, Some(b"v")) };
    producer.send(topic, record).await.unwrap().await.unwrap();
}

/// Offsets of the records among these events.
fn offsets(events: &[GroupEvent]) -> Vec<i64> {
    let records = events.iter().filter_map(|e| match e {
        GroupEvent::Read(Event::Batch(b)) => Some(b.records.iter().map(|r| r.offset)),
        _ => None,
    });
    records.flatten().collect()
}

#[tokio::test]
async fn a_backlog_comes_in_limited_polls_and_the_position_follows_them() {
    let cluster = cluster(2).await;
    super::consumer_tests::fill(&cluster, 0, 30);
    with(&cluster, |g| g.committed.insert(0, 5));
    let mut c = cluster.client().await.group_consumer(config()).await.unwrap();
    let mut read = offsets(&poll_until(&mut c, "records", |_, e| !offsets(e).is_empty()).await);
    assert!(read.len() <= 100, "{read:?}");
    assert_eq!(c.position("t", 0), read.last().map(|last| last + 1));
    read.extend(offsets(&poll_until(&mut c, "the rest", |c, _| c.position("t", 0) == Some(300)).await));
    assert_eq!(read, Vec::from_iter(5..300));
    c.leave().await;
}

/// A member that dies before its first commit: the next one begins where it began. At the end of that time it would miss what was
/// written in between.
#[tokio::test]
async fn where_a_group_begins_is_committed_before_it_reads() {
    for start in [Start::Latest, Start::Timestamp(5), Start::Offset(2)] {
        let cluster = cluster(2).await;
        let client = cluster.client().await;
        let producer = client.producer(ProducerConfig::default()).await.unwrap();
        let topic = producer.topic("t").await.unwrap();
        for partition in [0, 0, 1, 1] {
            write(&producer, &topic, partition).await;
        }
        let config = || GroupConsumerConfig { start, ..config() };
        let mut first = client.group_consumer(config()).await.unwrap();
        poll_until(&mut first, "assigned", |_, e| has(e, assigned, &[0, 1])).await;
        assert_eq!(with(&cluster, |g| g.committed.clone()), [(0, 2), (1, 2)].into(), "{start:?}");
        drop(first);
        write(&producer, &topic, 0).await;
        let mut next = client.group_consumer(config()).await.unwrap();
        let events = poll_until(&mut next, "a record", |_, e| !offsets(e).is_empty()).await;
        assert_eq!(offsets(&events), [2], "{start:?}");
        next.leave().await;
    }
}

/// Where a partition ends only its owner knows. While it has none, the others are read.
#[tokio::test]
async fn a_partition_without_an_owner_holds_up_no_other() {
    let cluster = cluster(2).await;
    let client = cluster.client().await;
    let owner = cluster.world.lock().partition("t", 1).unwrap().owner.take();
    let mut c =
        client.group_consumer(GroupConsumerConfig { start: Start::Latest, ..config() }).await.unwrap();
    poll_until(&mut c, "the first partition", |_, e| has(e, assigned, &[0])).await;
    assert_eq!(with(&cluster, |g| g.committed.clone()), [(0, 0)].into());
    cluster.world.lock().partition("t", 1).unwrap().owner = owner;
    poll_until(&mut c, "the other one", |_, e| has(e, assigned, &[1])).await;
    c.leave().await;
}

/// What was processed is committed before the partition goes to somebody else, however long the pause between commits is.
#[tokio::test]
async fn a_partition_is_committed_before_it_is_given_up() {
    let cluster = cluster(2).await;
    let client = cluster.client().await;
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    let topic = producer.topic("t").await.unwrap();
    let commit = CommitMode::Auto { every: Duration::from_hours(1) };
    let mut c = client.group_consumer(GroupConsumerConfig { commit, ..config() }).await.unwrap();
    poll_until(&mut c, "assigned", |_, e| has(e, assigned, &[0, 1])).await;
    write(&producer, &topic, 1).await;
    poll_until(&mut c, "a record", |_, e| offsets(e) == [0]).await;
    with(&cluster, |g| {
        g.hold_commits = true;
        g.give(&[0], &[1]);
    });
    poll_until(&mut c, "revoking", |_, e| has(e, revoking, &[1])).await;
    let (beats, commits) = with(&cluster, |g| (g.beats.len(), g.commits));
    // The poll that gives it up waits for the commit; heartbeats go on, and none of them gives it up.
    let polled = tokio::spawn(async move {
        c.poll(Duration::from_millis(5)).await.unwrap();
        c
    });
    heard(&cluster, "a commit and heartbeats", |g| g.commits > commits && g.beats.len() > beats + 3).await;
    assert_eq!(with(&cluster, |g| (g.revoking.clone(), g.committed.get(&1).copied())), (vec![1], None));
    with(&cluster, |g| g.hold_commits = false);
    let c = polled.await.unwrap();
    heard(&cluster, "given up", |g| g.revoking.is_empty()).await;
    assert_eq!(with(&cluster, |g| g.committed.get(&1).copied()), Some(1));
    c.leave().await;
}

/// A coordinator that is away costs commits, not records; and the newest position comes last.
#[tokio::test]
async fn records_go_on_while_a_commit_waits_for_its_answer() {
    let cluster = cluster(2).await;
    let client = cluster.client().await;
    let producer = client.producer(ProducerConfig::default()).await.unwrap();
    let topic = producer.topic("t").await.unwrap();
    let send = async || write(&producer, &topic, 0).await;
    let commit = CommitMode::Auto { every: Duration::from_millis(1) };
    let mut c = client.group_consumer(GroupConsumerConfig { commit, ..config() }).await.unwrap();
    let read = |c: &GroupConsumer, n| c.position("t", 0) == Some(n);
    send().await;
    let first = |c: &GroupConsumer| read(c, 1) && with(&cluster, |g| g.committed.get(&0) == Some(&1));
    poll_until(&mut c, "the first record, committed", |c, _| first(c)).await;
    with(&cluster, |g| g.hold_commits = true);
    let before = with(&cluster, |g| g.commits);
    send().await;
    poll_until(&mut c, "a commit is under way", |c, _| read(c, 2) && with(&cluster, |g| g.commits) > before)
        .await;
    for n in 3..6 {
        send().await;
        let next = poll_until(&mut c, "a record", |c, _| read(c, n));
        tokio::time::timeout(LIMIT, next).await.expect("a poll waits for the coordinator");
    }
    assert_eq!(with(&cluster, |g| g.commits), before + 1, "one at a time");
    with(&cluster, |g| g.hold_commits = false);
    c.close().await.unwrap();
    assert_eq!(with(&cluster, |g| g.committed.get(&0).copied()), Some(5));
}

/// The answer after the start of a partition takes its time; meanwhile it is given up, read by somebody else and assigned again.
#[tokio::test]
async fn an_answer_about_an_earlier_assignment_counts_no_more() {
    for fails in [false, true] {
        let cluster = cluster(2).await;
        with(&cluster, |g| {
            g.give(&[0], &[]);
            g.held_fetches = [1, 2].into();
            g.failed_fetches.extend(fails.then_some(1));
        });
        let mut c = cluster.client().await.group_consumer(config()).await.unwrap();
        poll_until(&mut c, "the first question", |_, _| with(&cluster, |g| g.fetches == 1)).await;
        with(&cluster, |g| g.give(&[], &[0]));
        poll_until(&mut c, "given up", |_, _| with(&cluster, |g| g.revoking.is_empty())).await;
        with(&cluster, |g| {
            g.committed.insert(0, 7);
            g.give(&[0], &[]);
        });
        poll_until(&mut c, "the second question", |_, _| with(&cluster, |g| g.fetches == 2)).await;
        // The old answer comes first; a refusal comes when the partition is being read.
        for number in if fails { [2, 1] } else { [1, 2] } {
            with(&cluster, |g| g.held_fetches.remove(&number));
            let mut polls = 0;
            let events = poll_until(&mut c, "the answer", |c, _| {
                polls += 1;
                polls > 10 && (number == 1 || c.position("t", 0).is_some())
            })
            .await;
            assert_eq!(has(&events, assigned, &[0]), number == 2, "{fails} {number}: {events:?}");
        }
        assert_eq!(c.position("t", 0), Some(7));
        c.leave().await;
    }
}
