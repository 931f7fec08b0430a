//! Tenants and their limits.

use tidemill_metadata::State;
use tidemill_types::meta::{
    Adoption, Answer, Change, Command, ControlAction, ControlAnswer, ControlCommand, ControlQuery,
    ControlReply, QUEUE_SESSION_KEY, Query, QueueChange, Rejection, Reply, TopicWish,
};
use tidemill_types::restore::{ImportId, ImportScope, RestoreCommand};
use tidemill_types::tenant::{Tenant, TenantChange, TenantLimits, TenantStatus, TenantUsage};
use tidemill_types::user::NamePattern;
use tidemill_types::{Epoch, GroupConfig, GroupMode, SessionId, TopicConfig, TopicId};

use crate::harness::*;

fn tenant(pattern: &str) -> Tenant {
    Tenant {
        name: "shop".to_owned(),
        topics: vec![NamePattern::parse(pattern)],
        queues: vec![NamePattern::parse(pattern)],
        users: vec![NamePattern::parse("shop.*")],
        limits: TenantLimits { partitions: Some(4), queues: Some(2), stored_bytes: Some(1 << 30) },
        managed: true,
    }
}

fn put(pattern: &str) -> ControlAction {
    ControlAction::ChangeTenants(TenantChange::Put(Box::new(tenant(pattern))))
}

fn report_queues(session: SessionId, count: u64) -> ControlAction {
    ControlAction::ChangeTenants(TenantChange::ReportQueues {
        session,
        counts: vec![("shop".to_owned(), count)],
    })
}

fn report_size(epoch: Epoch, bytes: u64) -> ControlAction {
    ControlAction::ChangeTenants(TenantChange::ReportSizes(vec![(p(0), epoch, bytes)]))
}

/// One change of each kind, for a cluster in which a broker has this session.
pub(crate) fn samples(session: SessionId) -> [(&'static str, ControlAction); 4] {
    [
        ("/delete", ControlAction::ChangeTenants(TenantChange::Delete("shop".to_owned()))),
        ("", put("*")),
        ("/sizes", report_size(Epoch(0), 300)),
        ("/queues", report_queues(session, 1)),
    ]
}

pub(crate) fn statuses(state: &State) -> Vec<TenantStatus> {
    match state.query(&Query::Control(ControlQuery::Tenants(None))) {
        Answer::Control(ControlAnswer::Tenants(all)) => all,
        other => panic!("{other:?}"),
    }
}

fn usage(c: &Cluster) -> TenantUsage {
    statuses(&c.state)[0].usage
}

fn create_topic(topic: &str, partitions: u32) -> Command {
    Command::CreateTopic { name: name(topic), partitions, config: TopicConfig::default() }
}

fn queue() -> GroupConfig {
    GroupConfig { mode: GroupMode::Queue, ..GroupConfig::default() }
}

fn create_queue(c: &mut Cluster, queue: &str, config: GroupConfig, partitions: u32) -> Result<(), Rejection> {
    let topic = (partitions > 0).then(|| (partitions, TopicConfig::default()));
    let command = Command::Queues(vec![QueueChange::Create { name: group_name(queue), config, topic }]);
    let Reply::Queues { mut results, .. } = c.ok(c.session(11), command) else { panic!() };
    results.remove(0)
}

fn limit(why: &str) -> Rejection {
    Rejection::TenantLimit { why: format!("tenant shop uses {why}") }
}

#[test]
fn every_command_that_adds_partitions_respects_the_limit() {
    let mut c = Cluster::controlled();
    let s = c.session(11);
    c.control(put("shop-*"));
    let Reply::Topic(topic) = c.ok(s, create_topic("shop-a", 3)) else { panic!() };
    c.ok(s, create_topic("shopping", 9));
    let refused = limit("3 of its limit of 4 partitions, and cannot get 2 more");
    let grow =
        |count| Command::AlterTopic { topic: topic.id, version: None, partitions: Some(count), config: None };
    assert_eq!(c.no(s, create_topic("shop-b", 2)), refused);
    assert_eq!(c.no(s, grow(5)), refused);
    assert_eq!(create_queue(&mut c, "shop-q", queue(), 2), Err(refused.clone()));
    let wish = TopicWish {
        name: name("shop-c"),
        partitions: 2,
        config: TopicConfig::default(),
        claim: None,
        adoption: Adoption::Fail,
    };
    assert_eq!(c.control(ControlAction::ApplyTopics(vec![wish])), ControlReply::Applied(vec![Err(refused)]));
    c.ok(s, grow(4));
    assert_eq!((usage(&c).partitions, usage(&c).queues), (4, 0));

    // A tenant above its limit keeps what it has, and can still change and delete it.
    c.control(put("shop*"));
    assert_eq!(usage(&c).partitions, 13);
    c.ok(s, grow(4));
    c.ok(s, crate::permit().delete_topic(topic.id));
    assert_eq!(usage(&c).partitions, 9);
}

#[test]
fn stored_temporary_and_generated_queues_count_once() {
    let mut c = Cluster::controlled();
    let (s, other) = (c.session(11), c.session(12));
    c.control(put("shop-*"));
    let mut temporary = queue();
    temporary.settings.set(QUEUE_SESSION_KEY, Some(s.0.to_string()));
    let configure =
        |group: &str, config| Command::ConfigureGroup { name: group_name(group), version: None, config };
    c.ok(s, configure("shop-stream", GroupConfig::default()));
    create_queue(&mut c, "shop-a", queue(), 1).unwrap();
    c.control(report_queues(other, 1));
    create_queue(&mut c, &format!("shop-@{}.x{:032x}", s.0, 7), temporary.clone(), 0).unwrap();

    let refused = limit("2 of its limit of 2 queues, and cannot get 1 more");
    assert_eq!(create_queue(&mut c, "shop-b", queue(), 1), Err(refused.clone()));
    assert_eq!(create_queue(&mut c, "shop-b", temporary.clone(), 0), Err(refused.clone()));
    assert_eq!(c.no(s, configure("shop-stream", queue())), refused);
    assert_eq!(usage(&c).partitions, 1);
    c.ok(s, configure("shop-a", GroupConfig { session_ms: Some(5_000), ..queue() }));

    c.expire(12);
    create_queue(&mut c, "shop-b", temporary, 0).unwrap();
    assert_eq!(usage(&c).queues, 2);
}

#[test]
fn a_size_comes_from_the_current_owner_and_ends_with_its_topic() {
    let mut c = Cluster::controlled();
    c.control(put("*"));
    let epoch = c.acquire(11, 0).epoch;
    c.control(report_size(epoch, 700));
    c.control(report_size(Epoch(epoch.0 - 1), 5));
    c.control(report_queues(c.session(12), 1));
    c.expire(11);
    assert_eq!(usage(&c).stored_bytes, 700);
    let restored = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(statuses(&restored), statuses(&c.state));
    c.ok(c.session(12), crate::permit().delete_topic(TopicId(1)));
    assert_eq!(usage(&c), TenantUsage { partitions: 0, queues: 1, stored_bytes: 0 });
}

#[test]
fn tenants_need_feature_level_14() {
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 13 });
    let command = Command::Control(ControlCommand { epoch: None, action: put("*") });
    assert_eq!(tidemill_metadata::needed_level(&command), 14);
    assert_eq!(c.no(SessionId::NONE, command), Rejection::FeatureLevel { needed: 14, level: 13 });
}

#[test]
fn watchers_learn_of_a_changed_tenant_and_not_of_reports() {
    let mut c = Cluster::controlled();
    let session = c.session(11);
    let [delete, create, sizes, queues] = samples(session).map(|(_, action)| action);
    let is_announced = [delete.clone(), create, sizes, queues, delete].map(|action| {
        let applied = c.send(SessionId::NONE, Command::Control(ControlCommand { epoch: None, action }));
        applied.result.unwrap();
        applied.changes.contains(&Change::Tenants)
    });
    assert_eq!(is_announced, [false, true, false, false, true]);
}

#[test]
fn a_restore_has_the_tenants_without_the_old_reports() {
    let mut old = Cluster::controlled();
    old.control(put("*"));
    old.control(report_size(Epoch(0), 300));
    old.control(report_queues(old.session(11), 1));
    old.state.prepare_restore("s3://b/p", Vec::new());
    let bytes = old.state.snapshot().encode().unwrap();
    let id = ImportId::of(&bytes);

    let mut c = Cluster::empty();
    c.lead(Command::Init { cluster: CLUSTER });
    c.control(ControlAction::RaiseFeatureLevel { level: 13 });
    c.lead(Command::Restore(RestoreCommand::Piece { id, index: 0, bytes }));
    let finish = Command::Restore(RestoreCommand::Finish { id, scope: ImportScope::Data });
    assert_eq!(c.no(SessionId::NONE, finish.clone()), Rejection::FeatureLevel { needed: 14, level: 13 });
    c.control(ControlAction::RaiseFeatureLevel { level: 14 });
    assert!(c.send(SessionId::NONE, finish).changes.contains(&Change::Tenants));
    assert_eq!(statuses(&c.state)[0].tenant, tenant("*"));
    assert_eq!(usage(&c), TenantUsage { partitions: 2, queues: 0, stored_bytes: 0 });
}
