//! Deletion protection.

use tidemill_metadata::{State, needed_level};
use tidemill_types::meta::{
    Adoption, Command, ControlAction, ControlCommand, ControlReply, Rejection, Reply, TopicWish,
};
use tidemill_types::protection::{DELETE_ON_ACK, QUEUE_KEY, READ_ONLY_TOPICS_KEY, TOPIC_KEY};
use tidemill_types::{GroupConfig, GroupMode, Offset, TopicConfig, TopicId, Version};

use crate::harness::*;

const TOPIC: TopicId = TopicId(1);
const PROTECTED: (&str, &str) = (QUEUE_KEY, "true");

pub(crate) fn topic_config(is_protected: bool, retention_ms: Option<i64>) -> TopicConfig {
    let settings = is_protected.then_some((TOPIC_KEY, "true")).into_iter().collect();
    TopicConfig { retention_ms, settings, ..TopicConfig::default() }
}

pub(crate) fn spec(config: TopicConfig) -> TopicWish {
    TopicWish { name: name("t"), partitions: 2, config, claim: None, adoption: Adoption::Fail }
}

fn send(c: &mut Cluster, command: Command) -> Result<(), Rejection> {
    match c.send(c.session(11), command).result? {
        Reply::Queues { mut results, .. } => results.remove(0),
        Reply::Control(ControlReply::Applied(mut each)) => each.remove(0).map(drop),
        Reply::Control(ControlReply::Tombstoned(mut each)) => each.remove(0).map(drop),
        _ => Ok(()),
    }
}

fn control(action: ControlAction) -> Command {
    Command::Control(ControlCommand { epoch: None, action })
}

fn version(c: &Cluster) -> Version {
    c.state.topic(TOPIC).unwrap().version
}

fn alter(version: Option<Version>, config: TopicConfig) -> Command {
    Command::AlterTopic { topic: TOPIC, version, partitions: None, config: Some(config) }
}

fn configure(queue: &str, version: Option<Version>, settings: &[(&str, &str)]) -> Command {
    let settings = settings.iter().copied().collect();
    let config = GroupConfig { mode: GroupMode::Queue, settings, ..GroupConfig::default() };
    Command::ConfigureGroup { name: group_name(queue), version, config }
}

fn delete_queue(queue: &str, topic: Option<TopicId>) -> Command {
    Command::Queues(vec![crate::permit().delete_queue(group_name(queue), 0, topic, None)])
}

/// A cluster whose topic `t` has an open ledger in partition 0.
fn cluster(level: u32) -> Cluster {
    let (mut c, _) = Cluster::with_open_ledger();
    c.control(ControlAction::RaiseFeatureLevel { level });
    c.lead(Command::Tick { wall_ms: 1_000_000, jump: true });
    c
}

/// The commands that delete the topic `t` or its records.
fn deletions(c: &Cluster) -> [Command; 3] {
    let deletion = crate::permit().tombstone_topic(name("t"), None, 0);
    [
        crate::permit().delete_records(p(0), c.owner(0).1, Offset(5)),
        control(ControlAction::TombstoneTopics(vec![deletion])),
        crate::permit().delete_topic(TOPIC),
    ]
}

#[track_caller]
fn assert_protected(c: &mut Cluster, command: Command) {
    let result = send(c, command);
    let says_how = |why: &str| why.contains("--deletion-protection=false");
    assert!(matches!(&result, Err(Rejection::Protected { why }) if says_how(why)), "{result:?}");
}

#[track_caller]
fn assert_stale(c: &mut Cluster, command: Command) {
    let result = send(c, command);
    assert!(matches!(result, Err(Rejection::VersionMismatch { .. })), "{result:?}");
}

#[test]
fn a_protected_topic_keeps_its_records_until_that_is_lifted_and_retention_continues() {
    let mut c = cluster(18);
    send(&mut c, alter(None, topic_config(true, None))).unwrap();
    send(&mut c, configure("t", None, &[])).unwrap();
    for command in deletions(&c).into_iter().chain([delete_queue("t", Some(TOPIC))]) {
        assert_protected(&mut c, command);
    }
    assert!(c.state.group(&group_name("t")).is_some());
    let retention = crate::permit().advance_log_start(p(0), c.owner(0).1, Offset(2));
    send(&mut c, retention).unwrap();
    assert_eq!(c.partition(0).log_start, Offset(2));

    send(&mut c, alter(None, topic_config(false, Some(1)))).unwrap();
    for command in deletions(&c) {
        send(&mut c, command).unwrap();
    }
    assert!(c.state.topic(TOPIC).is_none());
}

#[test]
fn a_protected_queue_protects_itself_and_its_topics_also_after_a_snapshot() {
    let mut c = cluster(18);
    let topics = ("queue.topics", "other,t");
    send(&mut c, configure("q", None, &[topics, PROTECTED])).unwrap();
    c.state = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    let of_queue = [
        delete_queue("q", None),
        crate::permit().remove_group(group_name("q"), None),
        Command::ConfigureGroup { name: group_name("q"), version: None, config: GroupConfig::default() },
    ];
    for command in deletions(&c).into_iter().chain(of_queue) {
        assert_protected(&mut c, command);
    }

    send(&mut c, configure("q", None, &[topics])).unwrap();
    send(&mut c, delete_queue("q", Some(TOPIC))).unwrap();
    assert!(c.state.topic(TOPIC).is_none());
}

#[test]
fn a_queue_that_is_read_only_on_a_topic_does_not_protect_it() {
    let mut c = cluster(18);
    send(&mut c, configure("q", None, &[("queue.topics", "t"), (READ_ONLY_TOPICS_KEY, "t"), PROTECTED]))
        .unwrap();
    assert_eq!(send(&mut c, crate::permit().delete_topic(TOPIC)), Ok(()));
}

#[test]
fn a_change_that_was_checked_before_the_topic_became_protected_is_rejected() {
    for protect in [alter(None, topic_config(true, None)), configure("t", None, &[PROTECTED])] {
        let mut c = cluster(18);
        let before = version(&c);
        send(&mut c, protect).unwrap();
        let shorter = topic_config(true, Some(1));
        let checked = |version| {
            control(ControlAction::ApplyCheckedTopics(vec![(spec(shorter.clone()), Some((TOPIC, version)))]))
        };
        assert_stale(&mut c, alter(Some(before), shorter.clone()));
        assert_stale(&mut c, alter(None, shorter.clone()));
        assert_stale(&mut c, control(ControlAction::ApplyTopics(vec![spec(shorter.clone())])));
        assert_stale(&mut c, checked(before));
        let same = c.state.topic(TOPIC).unwrap().config.clone();
        assert_eq!(same.retention_ms, None);
        send(&mut c, control(ControlAction::ApplyTopics(vec![spec(same)]))).unwrap();

        let current = checked(version(&c));
        send(&mut c, current).unwrap();
        assert_eq!(c.state.topic(TOPIC).unwrap().config, shorter);
    }
}

#[test]
fn a_change_that_was_checked_before_the_queue_became_protected_is_rejected() {
    let mut consumed = topic_config(true, None);
    consumed.settings.set(DELETE_ON_ACK, Some("true".to_owned()));
    for protect in [alter(None, consumed), configure("t", None, &[PROTECTED])] {
        let mut c = cluster(18);
        send(&mut c, configure("t", None, &[])).unwrap();
        send(&mut c, protect).unwrap();
        let change = |version| configure("t", version, &[("queue.ttl.ms", "1"), PROTECTED]);
        assert_stale(&mut c, change(Some(Version(1))));
        assert_stale(&mut c, change(None));
        assert_eq!(send(&mut c, change(Some(Version(2)))), Ok(()));
    }
}

#[test]
fn below_the_level_the_keys_mean_nothing_as_on_older_members() {
    let mut c = cluster(17);
    send(&mut c, alter(None, topic_config(true, None))).unwrap();
    let before = version(&c);
    send(&mut c, configure("t", None, &[PROTECTED])).unwrap();
    assert_eq!(version(&c), before);
    let [truncation, ..] = deletions(&c);
    for command in [truncation, control(ControlAction::ApplyCheckedTopics(Vec::new()))] {
        assert_eq!(needed_level(&command), 18);
        assert!(matches!(send(&mut c, command), Err(Rejection::FeatureLevel { .. })));
    }
    assert_eq!(send(&mut c, delete_queue("t", Some(TOPIC))), Ok(()));
}
