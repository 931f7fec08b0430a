//! Mirrors through the core's methods. The tests play the part of the front that reads the source.

use std::collections::HashMap;

use tidemill_broker_core::api::{
    ApplyMirror, CommitRequest, CopyProgress, MirrorWork, MirroredPartition, PartitionRef, Runs, SourceGroup,
    SourceOffset, SourcePositions, SourceSetting, SourceTopic, SourceTopics,
};
use tidemill_group::Committed;
use tidemill_partition_log::MirroredAppend;
use tidemill_proto::v1;
use tidemill_record::{Batch, BatchHeader};
use tidemill_types::{
    GroupName, Offset, TopicName,
    meta::{Adoption, ControlAnswer, ControlQuery},
    mirror::{Backlog, MIRROR_DIGEST, MirrorResync, MirrorSpec, MirrorState, PromotionMode, READ_ONLY},
    user::NamePattern,
};
use tokio::time::Instant;
use uuid::Uuid;

use super::{declare::subcode, length::produce, *};
use crate::harness::{batch, values};

fn topic_name(name: &str) -> TopicName {
    TopicName::new(name).unwrap()
}

fn source_topic(name: &str, partitions: u32, more: &[(&str, &str)]) -> SourceTopic {
    let required = [("cleanup.policy", "delete"), ("retention.ms", "-1")];
    let setting = |&(key, value): &(&str, &str)| SourceSetting {
        key: key.into(),
        value: value.into(),
        is_explicit: true,
    };
    let settings = Ok(required.iter().chain(more).map(setting).collect());
    SourceTopic { name: topic_name(name), id: Some(Uuid::from_u128(7)), partitions, settings }
}

/// A group or a queue at this offset of partition 0 of the topic `q`.
fn position(name: &str, is_queue: bool, offset: i64) -> SourceGroup {
    let offset = SourceOffset {
        topic: topic_name("q"),
        partition: 0,
        offset: Offset(offset),
        metadata: "m".into(),
        settled: Runs::default(),
    };
    SourceGroup { name: GroupName::new(name).unwrap(), is_queue, has_members: false, offsets: vec![offset] }
}

/// The brokers of a test, with one mirror `m`. Every step is repeated until it succeeds, because partitions may move.
struct Mirror<'a>(Vec<&'a Node>);

impl<'a> Mirror<'a> {
    async fn apply(nodes: &[&'a Node]) -> Self {
        let spec = MirrorSpec::of_everything("old");
        let request =
            ApplyMirror { name: "m".into(), spec, claim: None, adoption: Adoption::Fail, dry_run: false };
        nodes[0].core.mirrors().apply_mirror(&ctx(), request).await.unwrap();
        Self(nodes.to_vec())
    }

    fn work(&self) -> Vec<(&'a Node, MirrorWork)> {
        let work_of = |node: &'a Node| Some((node, node.core.mirrors().work().borrow().first()?.clone()));
        self.0.iter().copied().filter_map(work_of).collect()
    }

    fn leader(&self) -> Option<(&'a Node, MirrorWork)> {
        self.work().into_iter().find(|(_, work)| work.led_topics.is_some())
    }

    fn owner(&self, topic: &str, index: u32) -> Option<(&'a Node, MirroredPartition)> {
        let is_wanted = |p: &MirroredPartition| p.topic.name.as_str() == topic && p.log.id().index == index;
        self.work()
            .into_iter()
            .find_map(|(node, work)| Some((node, work.partitions.into_iter().find(is_wanted)?)))
    }

    async fn follow_topics(&self, cluster: &str, topics: &[SourceTopic]) {
        let source = SourceTopics { cluster: cluster.into(), topics: topics.to_vec(), ..Default::default() };
        eventually("a round for topics", async || {
            let (node, work) = self.leader()?;
            node.core.mirrors().follow_topics(&work.record, source.clone()).await.ok()
        })
        .await;
    }

    /// One round in which partition 0 of the topic `q` ends at `end` in the source.
    async fn follow_positions(&self, groups: &[SourceGroup], end: i64, read_at: Instant) {
        let ends = vec![(topic_name("q"), Ok(vec![Offset(end)]))];
        let source =
            SourcePositions { cluster: "east".into(), groups: groups.to_vec(), ends, ..Default::default() };
        eventually("a round for positions", async || {
            let (node, work) = self.leader()?;
            let quiet = Duration::from_secs(10);
            node.core.mirrors().follow_positions(&work.record, source.clone(), read_at, quiet).await.ok()
        })
        .await;
    }

    /// Copies `count` records, from `r-0` on, into an empty partition.
    async fn copy(&self, topic: &str, index: u32, count: usize) {
        let (bytes, next_offset) = (batch(&values("r", count), None), Offset(i64::try_from(count).unwrap()));
        let batches = vec![Batch { header: BatchHeader::parse(&bytes).unwrap(), bytes }];
        let append = MirroredAppend { expected_offset: Offset(0), batches, next_offset, source_epoch: None };
        eventually("a copy", async || {
            let (_, partition) = self.owner(topic, index)?;
            if partition.log.high_watermark() < next_offset {
                partition.log.append_mirrored(append.clone()).await.ok()?.await.ok()?;
            }
            Some(())
        })
        .await;
    }

    async fn status(&self) -> v1::MirrorStatus {
        self.0[0].core.mirrors().describe_mirror(&ctx(), "m", false).await.unwrap()
    }

    async fn problems(&self) -> Vec<(String, String)> {
        self.status().await.problems.into_iter().map(|problem| (problem.reason, problem.message)).collect()
    }

    async fn request(&self, topic: &str, mode: PromotionMode) {
        self.0[0]
            .core
            .mirrors()
            .promote(&ctx(), "m", vec![NamePattern::parse(topic)], Some(mode))
            .await
            .unwrap();
    }

    async fn topic(&self, topic: &str) -> v1::MirrorTopic {
        self.status().await.topics.into_iter().find(|t| t.name == topic).unwrap()
    }

    /// Waits for a promotion, and returns the end and the lag of each partition.
    async fn promoted(&self, topic: &str) -> Vec<(i64, Option<u64>)> {
        eventually("a promotion", async || {
            let status = self.status().await;
            let topic = status.topics.iter().find(|t| t.name == topic && t.state == "Promoted")?;
            status
                .missing
                .is_empty()
                .then(|| topic.partitions.iter().map(|p| (p.end, p.lag_offsets)).collect())
        })
        .await
    }
}

fn partition_0() -> PartitionRef {
    PartitionRef { topic: "q".into(), topic_id: None, partition: 0 }
}

impl Node {
    async fn committed_in_q(&self, group: &str) -> Option<i64> {
        let group = GroupName::new(group).unwrap();
        let mut found =
            self.core.groups().fetch_offsets(&ctx(), &group, None, vec![partition_0()], false).await.ok()?;
        Some(found.pop()?.result.ok()?.1?.offset)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_planned_promotion_names_its_blockers_and_hands_over_groups_and_queues() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    // The queue comes from a manifest, so the mirror adopts its empty topic.
    node.create("q", &[LONG]).await;
    let mirror = Mirror::apply(&[&node]).await;
    mirror.follow_topics("east", &[source_topic("q", 1, &[])]).await;
    mirror.copy("q", 0, 3).await;
    assert_eq!(subcode(produce(&node).await), "TOPIC_READ_ONLY");
    assert_eq!(subcode(node.core.queues().admin().purge_queue(&ctx(), "q").await), "TOPIC_READ_ONLY");
    let grown = node.core.admin().alter_topic(&ctx(), "q", Some(2), &HashMap::new()).await;
    assert_eq!(subcode(grown), "TOPIC_READ_ONLY");

    let (start, mut groups) = (Instant::now(), [position("g", false, 9), position("q", true, 1)]);
    eventually("a clamped offset", async || {
        mirror.follow_positions(&groups, 9, start).await;
        (node.committed_in_q("g").await == Some(3)).then_some(())
    })
    .await;
    assert!(node.receive("q", 10).await.is_empty());

    mirror.request("q", PromotionMode::Planned).await;
    groups = [SourceGroup { has_members: true, ..position("g", false, 2) }, position("q", true, 2)];
    let blocked = async |groups: &[SourceGroup], seconds: u64, text: &str| {
        eventually(text, async || {
            mirror.follow_positions(groups, 3, start + Duration::from_secs(seconds)).await;
            let problems = mirror.problems().await;
            problems.iter().any(|(kind, why)| kind == "PromotionBlocked" && why.contains(text)).then_some(())
        })
        .await;
    };
    blocked(&groups, 0, "group g has members").await;
    groups[0].has_members = false;
    blocked(&groups, 9, "10 seconds").await;
    blocked(&[position("other", true, 2)], 10, "queue other").await;
    eventually("the promotion's start", async || {
        mirror.follow_positions(&groups, 3, start + Duration::from_secs(10)).await;
        matches!(mirror.topic("q").await.state.as_str(), "Promoting" | "Promoted").then_some(())
    })
    .await;

    assert_eq!(mirror.promoted("q").await, [(3, Some(0))]);
    produce(&node).await.unwrap();
    assert_eq!(node.committed_in_q("g").await, Some(2));
    assert_eq!(bodies(&[node.next("q").await]), ["r-2"]);
    assert_eq!(node.stats("q").await.dropped, 0);
    node.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_broker_reports_its_lag_and_a_forced_promotion_needs_no_source() {
    let pair = Pair::start().await;
    let mirror = Mirror::apply(&[&pair.a, &pair.b]).await;
    mirror.follow_topics("east", &[source_topic("q", 4, &[]), source_topic("other", 1, &[])]).await;
    mirror.copy("q", 1, 3).await;
    eventually("the lag of all partitions", async || {
        for index in 0..4 {
            let (node, partition) = mirror.owner("q", index)?;
            let progress = CopyProgress { source_end: Some(Offset(5)), ..CopyProgress::default() };
            node.core.mirrors().report_partition(&partition, progress);
        }
        let status = mirror.status().await;
        let topic = status.topics.last()?;
        (topic.partitions.len() == 4 && topic.lag_offsets == 17 && topic.lag_ms == 0).then_some(())
    })
    .await;

    mirror.request("q", PromotionMode::Forced).await;
    let ends: Vec<i64> = mirror.promoted("q").await.iter().map(|(end, _)| *end).collect();
    assert_eq!(ends, [0, 3, 0, 0]);
    assert!(pair.b.core.mirrors().delete_mirror(&ctx(), "m", None).await.unwrap());
    assert_eq!(subcode(pair.b.core.mirrors().describe_mirror(&ctx(), "m", false).await), "UNKNOWN_MIRROR");
    pair.b.core.queues().admin().create_queue(&ctx(), spec("other", &[])).await.unwrap();
    let sent = pair.b.core.queues().sends().send_messages(&ctx(), "other", vec![message("early")]).await;
    assert_eq!(subcode(sent.and_then(|mut each| each.remove(0))), "TOPIC_READ_ONLY");
    pair.stop().await;
}

/// A backlog is in no watch event, so only a read of the quorum after the takeover is sure to find it.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_owner_reads_the_quorum_before_it_copies() {
    let pair = Pair::start().await;
    let mirror = Mirror::apply(&[&pair.a, &pair.b]).await;
    mirror.follow_topics("east", &[source_topic("q", 1, &[])]).await;
    eventually("the mirror at both brokers", async || (mirror.work().len() == 2).then_some(())).await;
    let backlog = Backlog { is_first_copy: true, contact_ms: 9_000, samples: vec![(Offset(40), 7_000)] };
    let (old, epoch) = eventually("a note", async || {
        let (node, partition) = mirror.owner("q", 0)?;
        node.core.mirrors().note_backlog(&partition, Some(backlog.clone())).await.ok()?;
        Some((node, partition.log.epoch()))
    })
    .await;

    let new = if std::ptr::eq(old, &raw const pair.a) { &pair.b } else { &pair.a };
    let mut work = new.core.mirrors().work();
    let first_copy = async {
        loop {
            let all = work.borrow_and_update().clone();
            if let Some(taken) = all.iter().flat_map(|work| &work.partitions).find(|p| p.log.epoch() > epoch)
            {
                return taken.copy.clone();
            }
            work.changed().await.unwrap();
        }
    };
    let (copy, ()) = tokio::join!(within("a takeover", first_copy), old.handle.stop());
    assert_eq!(copy.backlogs.get(&0), Some(&backlog));
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_source_stops_the_topics_until_a_resync_accepts_it() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    let mirror = Mirror::apply(&[&node]).await;
    mirror.follow_topics("east", &[source_topic("q", 2, &[("segment.ms", "5")])]).await;
    mirror.copy("q", 0, 3).await;
    let status =
        eventually("readiness", async || Some(mirror.status().await).filter(|status| status.ready)).await;
    let kinds: Vec<_> = status.problems.iter().map(|problem| problem.reason.as_str()).collect();
    assert_eq!((kinds, status.source_reachable), (vec!["SettingsSkipped"], Some(true)));
    assert_eq!(status.problems[0].topic, "q");

    let replaced = [source_topic("q", 1, &[]), source_topic("new", 1, &[])];
    mirror.follow_topics("west", &replaced).await;
    let status = mirror.status().await;
    assert_eq!((status.ready, status.topics.len(), status.counts.unwrap().stopped), (false, 1, 1));
    assert_eq!(mirror.topic("q").await.reason, "SourceChanged");

    for is_new in [true, false] {
        let resync = MirrorResync { id: "1".into(), topics: vec![topic_name("q")] };
        assert_eq!(node.core.mirrors().resync(&ctx(), "m", resync).await.unwrap(), is_new);
        mirror.follow_topics("west", &replaced).await;
    }
    let status =
        eventually("readiness", async || Some(mirror.status().await).filter(|status| status.ready)).await;
    let topics: Vec<_> =
        status.topics.iter().map(|t| (t.name.as_str(), t.partition_count, t.partitions[0].end)).collect();
    assert_eq!(topics, [("new", 1, 0), ("q", 1, 0)]);
    node.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failback_adopts_a_topic_with_the_digest_and_replaces_its_offsets() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    node.create("q", &[LONG]).await;
    node.send("q", &["a", "b", "c"]).await;
    node.stats_when("q", |stats| stats.available == 3).await;
    let offsets = vec![(partition_0(), Committed { offset: 1, ..Committed::default() })];
    let commit = CommitRequest { group: GroupName::new("g").unwrap(), member: None, number: 0, offsets };
    eventually("a commit", async || {
        node.core.groups().commit_offsets(&ctx(), commit.clone()).await.ok()?.pop()?.ok()
    })
    .await;
    let read_only = HashMap::from([(READ_ONLY.to_owned(), true.to_string())]);
    node.core.admin().alter_topic(&ctx(), "q", None, &read_only).await.unwrap();
    eventually("final ends", async || {
        let blockers = node.core.mirrors().read_only_blockers(&ctx(), &["q".to_owned()]).await.unwrap();
        (blockers == [Ok(None)]).then_some(())
    })
    .await;
    assert_eq!(subcode(produce(&node).await), "TOPIC_READ_ONLY");

    // A promoted copy of the topic has the digest that the other cluster would publish.
    let mirror = Mirror::apply(&[&node]).await;
    let id =
        node.core.metadata().find_topic_id(&ctx(), "q").unwrap().in_cluster(node.core.node().cluster_id());
    mirror.follow_topics("east", &[SourceTopic { id: Some(id), ..source_topic("twin", 1, &[]) }]).await;
    mirror.copy("twin", 0, 3).await;
    mirror.request("twin", PromotionMode::Forced).await;
    mirror.promoted("twin").await;
    let stored =
        cluster.client.control_query(ControlQuery::Mirrors { after: None, unless_version: None }).await;
    let Ok((ControlAnswer::Mirrors(page), _)) = stored else { panic!("no mirrors") };
    let digest = page.topics.into_iter().find_map(|topic| match topic.state {
        MirrorState::Promoted(promoted) => promoted.digest,
        _ => None,
    });
    let digest = digest.unwrap();

    eventually("a divergence", async || {
        mirror.follow_topics("east", &[source_topic("q", 1, &[(MIRROR_DIGEST, "other")])]).await;
        mirror.problems().await.iter().any(|(kind, _)| kind == "Diverged").then_some(())
    })
    .await;
    eventually("the source's positions", async || {
        mirror.follow_topics("east", &[source_topic("q", 1, &[(MIRROR_DIGEST, digest.as_str())])]).await;
        mirror.follow_positions(&[position("g", false, 2), position("q", true, 2)], 3, Instant::now()).await;
        let is_reset = node.stats("q").await.available == 0;
        (is_reset && node.committed_in_q("g").await == Some(2)).then_some(())
    })
    .await;
    assert!(node.receive("q", 10).await.is_empty());
    mirror.request("q", PromotionMode::Forced).await;
    mirror.promoted("q").await;
    assert_eq!(bodies(&[node.next("q").await]), ["c"]);

    // The ends have not moved, so the source's old digest still matches. Only a later promotion there is a failback.
    node.core.admin().alter_topic(&ctx(), "q", None, &read_only).await.unwrap();
    mirror.follow_topics("east", &[source_topic("q", 1, &[(MIRROR_DIGEST, digest.as_str())])]).await;
    assert_eq!(mirror.topic("q").await.state, "Promoted");
    let later = format!("{digest}0");
    eventually("a second failback", async || {
        mirror.follow_topics("east", &[source_topic("q", 1, &[(MIRROR_DIGEST, later.as_str())])]).await;
        (mirror.topic("q").await.state == "Mirroring").then_some(())
    })
    .await;
    node.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_passes_over_what_its_source_has_settled_but_not_beyond_the_copy() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    node.create("q", &[LONG]).await;
    let mirror = Mirror::apply(&[&node]).await;
    mirror.follow_topics("east", &[source_topic("q", 1, &[("delete.retention.ms", "-1")])]).await;
    let is_reported = |(kind, why): &(String, String)| {
        kind == "SettingsChanged" && why.starts_with("delete.retention.ms is")
    };
    assert!(mirror.problems().await.iter().any(is_reported));
    mirror.copy("q", 0, 5).await;
    // The source's queue is reset in between, and has offset 2 again.
    for (settled, unread) in [([1..3, 3..9], 1), ([1..2, 3..9], 2)] {
        let mut queue = [position("q", true, 0)];
        queue[0].offsets[0].settled = Runs::from_ranges(settled);
        eventually("the copied acknowledgements", async || {
            mirror.follow_positions(&queue, 9, Instant::now()).await;
            (node.stats("q").await.unread == unread).then_some(())
        })
        .await;
    }

    mirror.request("q", PromotionMode::Forced).await;
    mirror.promoted("q").await;
    produce(&node).await.unwrap();
    for offset in [0, 2, 5] {
        assert_eq!(node.next("q").await.offset, Offset(offset));
    }
    node.kill().await;
    cluster.stop().await;
}
