//! Kafka's classic protocol: rebalances, static members, commits, and random schedules with failovers.

use std::{collections::BTreeMap, time::Duration};

use proptest::prelude::*;
use tidemill_group::{
    Coordinator, GroupError, Member, Reset, Settings,
    classic::{ClassicError::*, *},
    log::{self, GroupValue, Key, Record, Value},
};

use crate::harness::*;

const SESSION: Duration = Duration::from_secs(10);
const REBALANCE: Duration = Duration::from_secs(30);

fn who(member: &str) -> Identity {
    Identity { group: group(), member: id(member), instance: None }
}

fn instance(member: &str) -> Identity {
    Identity { instance: Some("pod-0".into()), ..who(member) }
}

fn request(who: Identity, is_new: bool, protocols: &[&str]) -> ClassicJoin {
    let protocol = |name: &&str| Protocol { name: (*name).into(), metadata: who.member.as_bytes().into() };
    ClassicJoin {
        protocols: protocols.iter().map(protocol).collect(),
        who,
        is_new,
        confirm_id: false,
        client: "client".into(),
        host: "127.0.0.1".into(),
        session_ms: 10_000,
        rebalance_ms: 30_000,
        protocol_type: "consumer".into(),
        topics: [name("orders")].into(),
    }
}

fn send(w: &mut World, join: ClassicJoin) -> Result<(), GroupError> {
    let outcome = w.c.classic_join(join, w.now);
    w.took(outcome).map(drop)
}

fn enter(w: &mut World, member: &str) {
    let is_new = w.c.group(&group()).is_none_or(|g| !g.members.contains_key(member));
    send(w, request(who(member), is_new, &["range"])).unwrap();
}

fn state(w: &World) -> (u64, Phase) {
    let g = w.c.group(&group()).unwrap();
    (g.epoch, g.classic.as_ref().unwrap().phase)
}

/// Syncs in the current generation, and assigns each member the generation's number.
fn sync(w: &mut World, who: Identity) -> Result<(), GroupError> {
    let g = w.c.group(&group()).unwrap();
    let assigned = Assigned { bytes: g.epoch.to_be_bytes().into(), partitions: [p(0)].into() };
    let assignments = g.members.keys().map(|id| (id.clone(), assigned.clone())).collect();
    let request = SyncRequest { who, generation: g.epoch, protocol_type: None, protocol: None, assignments };
    let outcome = w.c.classic_sync(request, w.now);
    w.took(outcome)
}

fn beat(w: &mut World, who: &Identity, generation: u64) -> Result<(), GroupError> {
    let outcome = w.c.classic_heartbeat(who, generation, w.now);
    w.took(outcome)
}

fn commit(w: &mut World, member: &str, generation: u64) -> Result<(), GroupError> {
    let outcome = w.c.classic_commit(who(member), generation, vec![(p(3), committed(7))], w.now);
    w.took(outcome)?.remove(0).map(drop)
}

fn wait(w: &mut World, time: Duration) {
    w.now.mono += time;
    let effects = w.c.expire_members(w.now);
    w.wrote(effects);
}

fn fail_over(w: &mut World) {
    let mut next = Coordinator::new(Settings::default());
    w.log.iter().for_each(|record| next.replay(record));
    assert!(next.states().eq(w.c.states()), "the log differs from the state");
    next.loaded(w.now);
    assert!(next.set_topics(orders(4), w.now).is_empty());
    w.c = next;
}

/// Members `a`, the leader, and `b` in generation 2.
fn stable() -> World {
    let mut w = World::new(4);
    for member in ["a", "b", "a"] {
        enter(&mut w, member);
    }
    sync(&mut w, who("a")).unwrap();
    assert_eq!(state(&w), (2, Phase::Stable));
    w
}

#[test]
fn a_rebalance_waits_for_all_members_and_then_for_the_leader() {
    let mut w = stable();
    enter(&mut w, "c");
    assert_eq!(beat(&mut w, &who("a"), 2), Err(RebalanceInProgress.into()));
    assert_eq!(commit(&mut w, "a", 2), Ok(()), "a member commits before it gives its partitions up");
    enter(&mut w, "a");
    fail_over(&mut w);
    assert_eq!(w.c.joined(&who("c")), None);
    enter(&mut w, "b");
    let joined = |member| w.c.joined(&who(member)).unwrap().unwrap();
    assert_eq!((joined("a").members.len(), joined("c").members.len(), joined("c").generation), (3, 0, 3));
    assert_eq!(commit(&mut w, "a", 2), Err(IllegalGeneration.into()));
    assert_eq!(commit(&mut w, "a", 3), Err(RebalanceInProgress.into()));
    sync(&mut w, who("c")).unwrap();
    assert_eq!(w.c.synced(&who("c"), 3), None);
    sync(&mut w, who("a")).unwrap();
    fail_over(&mut w);
    assert_eq!(w.c.synced(&who("c"), 3).unwrap().unwrap().assignment, 3_u64.to_be_bytes());
    enter(&mut w, "b");
    assert_eq!(state(&w), (3, Phase::Stable), "a follower that repeats its join changes nothing");
}

#[test]
fn waiting_members_outlive_their_session_and_late_ones_are_removed() {
    let mut w = stable();
    enter(&mut w, "a");
    for _ in 0..6 {
        assert_eq!(beat(&mut w, &who("b"), 2), Err(RebalanceInProgress.into()));
        wait(&mut w, REBALANCE / 6);
    }
    assert_eq!(
        (state(&w), beat(&mut w, &who("b"), 2)),
        ((3, Phase::Completing), Err(GroupError::UnknownMember))
    );
    for _ in 0..6 {
        assert_eq!(beat(&mut w, &who("a"), 3), Ok(()));
        wait(&mut w, REBALANCE / 6);
    }
    assert_eq!(state(&w), (4, Phase::Empty), "the leader never sent an assignment");
}

#[test]
fn a_static_member_replaces_and_fences_its_predecessor_without_a_rebalance() {
    let mut w = World::new(4);
    send(&mut w, request(instance("old"), true, &["range"])).unwrap();
    sync(&mut w, instance("old")).unwrap();
    send(&mut w, request(instance("new"), true, &["range"])).unwrap();
    fail_over(&mut w);
    assert_eq!(state(&w), (1, Phase::Stable));
    assert_eq!(w.c.synced(&instance("new"), 1).unwrap().unwrap().assignment, 1_u64.to_be_bytes());
    assert_eq!(beat(&mut w, &instance("old"), 1), Err(FencedInstance.into()));
    let other_topics =
        ClassicJoin { topics: [name("other")].into(), ..request(instance("next"), true, &["range"]) };
    send(&mut w, other_topics).unwrap();
    assert_eq!(state(&w), (2, Phase::Completing));
    let outcome = w.c.classic_leave(instance(""), w.now);
    assert_eq!((w.took(outcome), state(&w)), (Ok(()), (3, Phase::Empty)));
}

#[test]
fn only_an_issued_id_can_join() {
    let mut w = World::new(4);
    let first = ClassicJoin { confirm_id: true, ..request(who("a"), true, &["range"]) };
    assert_eq!(send(&mut w, first), Err(MemberIdRequired.into()));
    assert_eq!(send(&mut w, request(who("b"), false, &["range"])), Err(GroupError::UnknownMember));
    assert!(w.c.is_empty());
    send(&mut w, request(who("a"), false, &["range"])).unwrap();
    wait(&mut w, SESSION);
    assert_eq!(send(&mut w, request(who("a"), false, &["range"])), Err(GroupError::UnknownMember));
}

#[test]
fn members_vote_for_a_common_protocol_and_stay_within_the_size_limit() {
    let mut w = World::new(4);
    send(&mut w, request(who("a"), true, &["own", "range", "sticky"])).unwrap();
    for member in ["b", "c"] {
        send(&mut w, request(who(member), true, &["sticky", "range"])).unwrap();
    }
    assert_eq!(send(&mut w, request(who("d"), true, &["own"])), Err(InconsistentProtocol.into()));
    let mut huge = request(who("d"), true, &["range"]);
    huge.protocols[0].metadata = vec![0; 2 << 20];
    assert!(matches!(send(&mut w, huge), Err(GroupError::TooMany { .. })));
    send(&mut w, request(who("a"), false, &["own", "range", "sticky"])).unwrap();
    assert_eq!(w.c.joined(&who("a")).unwrap().unwrap().group.protocol, "sticky");
}

#[test]
fn an_empty_group_changes_its_kind_and_keeps_its_offsets() {
    let mut w = stable();
    commit(&mut w, "b", 2).unwrap();
    assert!(
        matches!(w.try_join(join("grpc")), Err(GroupError::Invalid { field: "group", why }) if why.contains("stop them first"))
    );
    assert_eq!(w.c.delete_offsets(&group(), &[p(3)], w.now).answer, Ok(vec![false]));
    let outcome = w.c.reset(Reset { evict: true, ..reset() }, w.now);
    w.took(outcome).unwrap();
    assert_eq!(beat(&mut w, &who("a"), 2), Err(GroupError::UnknownMember));
    assert_eq!(w.join("grpc").assigned.len(), 4);
    fail_over(&mut w);
    assert_eq!(w.c.group(&group()).unwrap().offsets[&p(3)].offset, 7);
    assert_eq!(send(&mut w, request(who("a"), true, &["range"])), Err(InconsistentProtocol.into()));
}

#[test]
fn golden_bytes() {
    let classic = ClassicGroup {
        protocol_type: "c".into(),
        protocol: "r".into(),
        leader: "a".into(),
        phase: Phase::Stable,
    };
    let protocols = vec![Protocol { name: "r".into(), metadata: vec![7] }];
    let member = ClassicMember { host: "h".into(), protocols, assignment: vec![8, 9], joined: true };
    let member_bytes = [&[1, 7][..], &[0; 15], b"\x01h\x01\x01r\x01\x07\x02\x08\x09\x01"].concat();
    for (key, value, bytes) in [
        (
            Key::Group(group()),
            Value::ClassicGroup(GroupValue::default(), classic),
            &b"\x01\x06\0\0\0\x01c\x01r\x01a\x03"[..],
        ),
        (
            Key::Member(group(), "a".into()),
            Value::ClassicMember(Box::<Member>::default(), member.into()),
            &member_bytes,
        ),
    ] {
        let record = Record { key, value: Some(value) };
        let (key, value) = log::encode(&record).unwrap();
        assert_eq!(value.as_deref(), Some(bytes));
        assert_eq!(log::decode(&key, Some(bytes)), Ok(record));
    }
}

proptest! {
    #[test]
    fn no_schedule_mixes_generations_or_leaves_a_request_waiting(steps in prop::collection::vec((0..6_u8, 0..3_usize), 1..80)) {
        let mut w = World::new(4);
        enter(&mut w, "a");
        let mut leaders = BTreeMap::new();
        for (step, member) in steps {
            let member = ["a", "b", "c"][member];
            let before = state(&w).0;
            match step {
                0 | 1 => enter(&mut w, member),
                2 => drop(sync(&mut w, who(member))),
                3 => {
                    let outcome = w.c.classic_leave(who(member), w.now);
                    drop(w.took(outcome));
                }
                4 => wait(&mut w, SESSION / 2),
                _ => fail_over(&mut w),
            }
            let generation = state(&w).0;
            prop_assert!(generation >= before);
            prop_assert!(commit(&mut w, member, generation - 1).is_err());
            if let Some(Ok(synced)) = w.c.synced(&who(member), generation) {
                prop_assert_eq!(&synced.assignment, &generation.to_be_bytes());
                prop_assert_eq!(&*leaders.entry(generation).or_insert(synced.group.leader.clone()), &synced.group.leader);
            }
        }
        // Once all members fall silent, timeouts alone empty the group.
        for _ in 0..4 {
            wait(&mut w, REBALANCE);
        }
        prop_assert_eq!(state(&w).1, Phase::Empty);
        fail_over(&mut w);
    }
}
