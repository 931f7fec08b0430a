//! The holds that a restore puts on topics and groups.

use tidemill_types::hold::RESTORE_HOLD;
use tidemill_types::meta::{Adoption, Command, ControlAction, ControlReply, TombstoneRef, TopicWish};
use tidemill_types::restore::{ImportId, ImportScope, RestoreCommand};
use tidemill_types::{GroupConfig, OFFSETS_TOPIC, Offset, TopicConfig, TopicId};

use crate::harness::*;

const NOW_MS: i64 = 1_800_000_000_000;
const LIVE: TopicId = TopicId(1);
const DELETED: TopicId = TopicId(2);

/// A restore of the topic `t`, the deleted topic `gone`, an internal topic and the group `g`. Broker 11 has joined.
fn restored(scope: ImportScope, level: u32) -> Cluster {
    let mut old = Cluster::new();
    old.control(ControlAction::RaiseFeatureLevel { level });
    old.lead(Command::Tick { wall_ms: 1_000_000, jump: true });
    let session = old.session(11);
    for topic in ["gone", OFFSETS_TOPIC] {
        old.ok(
            session,
            Command::CreateTopic { name: name(topic), partitions: 1, config: TopicConfig::default() },
        );
    }
    let config = GroupConfig::default();
    old.ok(session, Command::ConfigureGroup { name: group_name("g"), version: None, config });
    let deletion = crate::permit().tombstone_topic(name("gone"), None, 0);
    old.control(ControlAction::TombstoneTopics(vec![deletion]));
    if scope == ImportScope::Data {
        old.state.prepare_restore("s3://old", Vec::new());
    } else {
        old.state.prepare_quorum_restore(NOW_MS);
    }

    let mut c = Cluster::empty();
    c.lead(Command::Init { cluster: CLUSTER });
    c.control(ControlAction::RaiseFeatureLevel { level });
    let bytes = old.state.snapshot().encode().unwrap();
    let id = ImportId::of(&bytes);
    c.lead(Command::Restore(RestoreCommand::Piece { id, index: 0, bytes }));
    c.lead(Command::Restore(RestoreCommand::Finish { id, scope }));
    c.open(11, tidemill_types::MemberRole::Broker, 2);
    c
}

fn held() -> Cluster {
    restored(ImportScope::Quorum, 18)
}

fn alter(c: &mut Cluster, partitions: Option<u32>, config: Option<TopicConfig>) {
    c.ok(c.session(11), Command::AlterTopic { topic: LIVE, version: None, partitions, config });
}

fn tombstone(c: &Cluster) -> Vec<TombstoneRef> {
    vec![TombstoneRef { topic: DELETED, version: c.state.topic_control(DELETED).unwrap().version, due: true }]
}

#[test]
fn either_restore_holds_all_but_internal_topics_once_every_member_knows_holds() {
    for scope in [ImportScope::Quorum, ImportScope::Data] {
        let holds = restored(scope, 18).state.holds();
        assert_eq!((holds.topics, holds.groups), (2, 1), "{scope:?}");
        assert!(!restored(scope, 17).state.has_holds());
    }
    assert_eq!(held().state.holds().since_ms, Some(NOW_MS));
}

#[test]
fn only_a_configuration_without_the_key_releases_a_hold_and_none_sets_one() {
    let mut c = held();
    let mut copied = TopicConfig { roll_ms: Some(5), ..c.state.topic(LIVE).unwrap().config.clone() };
    copied.settings.set(RESTORE_HOLD, Some("1".to_owned()));
    alter(&mut c, Some(3), None);
    alter(&mut c, None, Some(copied.clone()));
    assert_eq!(c.state.topic(LIVE).unwrap().config.settings.held_since_ms(), Some(NOW_MS));
    alter(&mut c, None, Some(TopicConfig::default()));
    assert!(!c.state.is_topic_held(LIVE));
    alter(&mut c, None, Some(copied));
    assert!(!c.state.is_topic_held(LIVE));
}

#[test]
fn a_matching_manifest_adopts_and_releases_a_held_topic() {
    let mut c = held();
    let (config, claim) = (TopicConfig::default(), Some(claim(1)));
    let wish = TopicWish { name: name("t"), partitions: 2, config, claim, adoption: Adoption::IfMatches };
    c.control(ControlAction::ApplyTopics(vec![wish]));
    assert!(!c.state.is_topic_held(LIVE) && c.state.is_topic_held(DELETED));
}

#[test]
fn the_quorum_refuses_retention_and_due_purges_until_the_release() {
    let mut c = held();
    c.acquire(11, 0);
    let (session, epoch) = c.owner(0);
    let (partition, to) = (p(0), Offset(0));
    assert_conflict(&c.no(session, crate::permit().advance_log_start(partition, epoch, to)), "held");
    c.ok(session, crate::permit().delete_records(partition, epoch, to));
    let ControlReply::Each(each) = c.control(ControlAction::PurgeTopics(tombstone(&c))) else { panic!() };
    assert_conflict(each[0].as_ref().unwrap_err(), "held");

    let release = RestoreCommand::ReleaseHolds { topics: vec![LIVE, DELETED], groups: vec![group_name("g")] };
    c.lead(Command::Restore(release));
    assert!(!c.state.has_holds());
    c.ok(session, crate::permit().advance_log_start(partition, epoch, to));
    c.control(ControlAction::PurgeTopics(tombstone(&c)));
    assert!(c.state.topic(DELETED).is_none());
}

#[test]
fn neither_an_undeletion_nor_a_new_deletion_confirms_the_settings_but_the_new_purge_is_due() {
    let mut c = held();
    c.control(ControlAction::RestoreTopics(tombstone(&c)));
    assert!(c.state.is_topic_held(DELETED));
    let deletion = crate::permit().tombstone_topic(name("gone"), None, 0);
    c.control(ControlAction::TombstoneTopics(vec![deletion]));
    assert!(c.state.is_topic_held(DELETED) && !c.state.is_purge_held(DELETED));
    c.control(ControlAction::PurgeTopics(tombstone(&c)));
    assert!(c.state.topic(DELETED).is_none());
}
