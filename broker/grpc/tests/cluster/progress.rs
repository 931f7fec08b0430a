//! The descriptions of groups and queues show who fails, and for how long nothing has moved.

use futures::{StreamExt, channel::oneshot, stream};
use tidemill_proto::v1::{self, groups_client::GroupsClient, queues_client::QueuesClient};
use tonic::Streaming;

use crate::harness::{Broker, Cluster, eventually, field, values, within};

async fn describe_group(b: &Broker) -> v1::DescribeGroupResponse {
    let request = v1::DescribeGroupRequest { group: "g".into() };
    GroupsClient::new(b.channel()).describe_group(request).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_shows_its_members_report_and_a_stall_that_only_progress_ends() {
    let c = Cluster::start(3).await;
    let b = c.broker("a").await;
    b.create("t", 2, &[]).await;
    b.produce("t", 0, &values("v", 5)).await.unwrap();
    let mut groups = GroupsClient::new(b.channel());
    let join = v1::JoinGroupRequest {
        group: "g".into(),
        member: "m".into(),
        subscription: Some(v1::Subscription { topics: vec!["t".into()], pattern: String::new() }),
        session_timeout_ms: 600_000,
        ..Default::default()
    };
    let member = eventually("an assignment", async || {
        Some(groups.join_group(join.clone()).await.ok()?.into_inner()).filter(|a| a.assigned.len() == 2)
    })
    .await;

    let failures = |text: String| Some(v1::HandlerFailures { count: 3, last_error: text, last_ms: 5 });
    let topic_id = member.assigned[0].topic_id;
    let failing = v1::PartitionReport {
        topic_id,
        partition: 0,
        failures: failures("€".repeat(400)),
        paused: false,
        record: None,
    };
    let paused = v1::PartitionReport { topic_id, partition: 1, failures: None, paused: true, record: None };
    let beat = |partitions| v1::HeartbeatRequest {
        group: "g".into(),
        member: "m".into(),
        epoch: member.epoch,
        report: Some(v1::HandlerReport {
            failures: failures("last".into()),
            partitions,
            dead_letter_topic: "dead".into(),
        }),
        ..Default::default()
    };
    let refusal = groups.heartbeat(beat(vec![paused.clone(); 1_001])).await.unwrap_err();
    assert_eq!(field(&refusal).0, "report.partitions");
    groups.heartbeat(beat(vec![failing, paused])).await.unwrap();
    let shown = describe_group(&b).await;
    assert_eq!(shown.members[0].failures, failures("last".into()));
    assert_eq!(shown.dead_letters, [v1::GroupDeadLetters { topic: "dead".into(), written: 0 }]);
    let rows: Vec<_> = shown.offsets.into_iter().map(|o| (o.failures, o.paused)).collect();
    assert_eq!(rows, [(failures("€".repeat(341)), false), (None, true)]);

    let commit = |offset| v1::CommitOffsetsRequest {
        group: "g".into(),
        member: "m".into(),
        epoch: member.epoch,
        offsets: vec![v1::OffsetToCommit { topic: "t".into(), offset, ..Default::default() }],
        ..Default::default()
    };
    groups.commit_offsets(commit(2)).await.unwrap();
    let stalled =
        eventually("a stall", async || describe_group(&b).await.offsets[0].stalled_ms.filter(|ms| *ms > 200))
            .await;
    groups.commit_offsets(commit(2)).await.unwrap();
    let offsets = describe_group(&b).await.offsets;
    assert!(offsets[0].stalled_ms >= Some(stalled), "the same offset again is no progress");
    assert_eq!(offsets[1].stalled_ms, Some(0), "it has no lag");
    groups.commit_offsets(commit(5)).await.unwrap();
    assert_eq!(describe_group(&b).await.offsets[0].stalled_ms, Some(0));
    b.stop().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_shows_the_records_that_retention_takes_next_and_those_that_it_took() {
    let c = Cluster::start(3).await;
    let b = c.broker("a").await;
    b.create("t", 1, &[("roll.bytes", "1048576"), ("retention.bytes", "4194304")]).await;
    let commit = |offset| v1::CommitOffsetsRequest {
        group: "g".into(),
        offsets: vec![v1::OffsetToCommit { topic: "t".into(), offset, ..Default::default() }],
        ..Default::default()
    };
    let mut groups = GroupsClient::new(b.channel());
    eventually("a commit", async || groups.commit_offsets(commit(0)).await.ok()).await;
    let write = async |count| {
        for _ in 0..count {
            b.produce("t", 0, &values(&"v".repeat(100_000), 1)).await.unwrap();
        }
    };
    let row = async || describe_group(&b).await.offsets.remove(0);
    write(30).await;
    assert_eq!(row().await.expiring_records, 0);
    write(18).await;
    let warned = eventually("a warning", async || Some(row().await).filter(|o| o.expiring_records > 0)).await;
    assert_eq!((warned.log_start, warned.lost_records), (0, 0));
    write(12).await;
    let overtaken = eventually("a loss", async || Some(row().await).filter(|o| o.log_start > 0)).await;
    assert_eq!(overtaken.lost_records, overtaken.log_start.unsigned_abs());
    groups.commit_offsets(commit(60)).await.unwrap();
    let continued = row().await;
    assert_eq!((continued.expiring_records, continued.lost_records), (0, overtaken.lost_records));
    b.stop().await;
    c.stop().await;
}

/// Creates a queue with one message for each key.
async fn fill(b: &Broker, queue: &str, fifo: bool, keys: &[&'static str]) {
    let mut queues = QueuesClient::new(b.channel());
    let settings = [("queue.lease.ms".to_owned(), "3600000".to_owned())].into();
    queues
        .create_queue(v1::CreateQueueRequest { name: queue.into(), fifo, settings, ..Default::default() })
        .await
        .unwrap();
    let message = |key: &&'static str| v1::OutgoingMessage { key: Some((*key).into()), ..Default::default() };
    let messages = keys.iter().map(message).collect();
    queues.send(v1::SendRequest { queue: queue.into(), messages, publisher: None }).await.unwrap();
}

/// Both sides of a stream, which ends when they are dropped.
type Open = (oneshot::Sender<()>, Streaming<v1::ReceiveResponse>);

/// Opens a stream, and returns it with its first messages.
async fn open(b: &Broker, queue: &str, name: &str, credit: u32) -> (Open, Vec<v1::QueueMessage>) {
    let first = v1::ReceiveStreamRequest {
        queue: queue.into(),
        credit,
        worker_name: name.into(),
        ..Default::default()
    };
    let (sending, closed) = oneshot::channel();
    let requests = stream::iter([first]).chain(stream::pending()).take_until(closed);
    let mut responses = QueuesClient::new(b.channel()).receive_stream(requests).await.unwrap().into_inner();
    let messages = within("messages", responses.message()).await.unwrap().unwrap().messages;
    ((sending, responses), messages)
}

async fn activity(b: &Broker) -> v1::QueueActivity {
    let request = v1::DescribeQueueRequest { name: "jobs".into() };
    QueuesClient::new(b.channel()).describe_queue(request).await.unwrap().into_inner().activity.unwrap()
}

/// Each worker as its name and its number of failures.
fn workers(activity: &v1::QueueActivity) -> Vec<(&str, u64)> {
    activity.workers.iter().map(|w| (w.name.as_str(), w.failures.as_ref().map_or(0, |f| f.count))).collect()
}

/// One of the two brokers forwards its requests.
#[tokio::test(flavor = "multi_thread")]
async fn a_queue_shows_its_workers_and_its_worst_message_through_any_broker() {
    let c = Cluster::start(3).await;
    let (a, b) = (c.broker("a").await, c.broker("b").await);
    fill(&a, "jobs", false, &["x", "y"]).await;
    let (hanging, _) = open(&a, "jobs", "hangs\nhere", 1).await;
    let mut bad_offset = 0;
    for (broker, error) in [(&a, "first"), (&b, "second")] {
        let message = open(broker, "jobs", "fails", 1).await.1.remove(0);
        bad_offset = message.offset;
        let release = v1::ReleaseRequest {
            queue: "jobs".into(),
            receipts: vec![message.receipt],
            error: error.into(),
            worker_name: "fails".into(),
            ..Default::default()
        };
        for _ in 0..2 {
            QueuesClient::new(broker.channel()).release(release.clone()).await.unwrap();
        }
    }
    for broker in [&a, &b] {
        let is_complete =
            |shown: &v1::QueueActivity| shown.workers.len() == 2 && shown.partitions[0].stalled_ms > 0;
        let shown =
            eventually("both workers", async || Some(activity(broker).await).filter(is_complete)).await;
        assert_eq!(workers(&shown), [("fails", 2), ("hangs here", 0)]);
        let (partition, all) = (&shown.partitions[0], shown.failures.as_ref().unwrap());
        assert_eq!((all.count, all.last_error.as_str()), (2, "second"));
        assert_eq!((partition.worst_offset, partition.worst_message.as_ref()), (bad_offset, Some(all)));
    }
    drop(hanging);
    eventually("the end of a stream", async || (activity(&b).await.workers.len() == 1).then_some(())).await;
    a.stop().await;
    b.stop().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_named_worker_has_its_credit_spread_over_the_keys() {
    let c = Cluster::start(3).await;
    let b = c.broker("a").await;
    for (queue, name, expected) in [("named", "w", [0, 2]), ("unnamed", "", [0, 1])] {
        fill(&b, queue, true, &["x", "x", "y", "y"]).await;
        let offsets: Vec<i64> = open(&b, queue, name, 2).await.1.iter().map(|m| m.offset).collect();
        assert_eq!(offsets, expected, "{queue}");
    }
    b.stop().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_shows_the_partition_that_holds_it_at_the_marks_until_they_are_lifted() {
    let c = Cluster::start(3).await;
    let b = c.broker("a").await;
    b.create("t", 2, &[]).await;
    b.produce("t", 0, &values("v", 5)).await.unwrap();
    let mut groups = GroupsClient::new(b.channel());
    let join = v1::JoinGroupRequest {
        group: "g".into(),
        member: "m".into(),
        subscription: Some(v1::Subscription { topics: vec!["t".into()], pattern: String::new() }),
        session_timeout_ms: 600_000,
        attempt: 1,
        ..Default::default()
    };
    eventually("an assignment", async || {
        Some(groups.join_group(join.clone()).await.ok()?.into_inner()).filter(|a| a.assigned.len() == 2)
    })
    .await;
    let marks = async || -> Vec<Option<i64>> {
        describe_group(&b).await.offsets.into_iter().map(|o| o.unpassed_mark).collect()
    };
    let lift = |group: &str| v1::LiftMarksRequest { group: group.into() };
    assert_eq!(groups.lift_marks(lift("g")).await.unwrap().into_inner().topics, 0);

    let grow = v1::AlterTopicRequest { name: "t".into(), partitions: 3, ..Default::default() };
    b.admin().alter_topic(grow).await.unwrap();
    eventually("no wait without newer records", async || (marks().await == [None; 3]).then_some(())).await;
    b.produce("t", 2, &values("v", 1)).await.unwrap();
    eventually("the wait", async || (marks().await == [Some(5), None, None]).then_some(())).await;
    assert_eq!(groups.lift_marks(lift("g")).await.unwrap().into_inner().topics, 1);
    assert_eq!(marks().await, [None; 3]);
    let unknown = groups.lift_marks(lift("other")).await.unwrap_err();
    assert!(unknown.message().contains("does not exist"), "{unknown}");
    b.stop().await;
    c.stop().await;
}
