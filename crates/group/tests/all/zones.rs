//! Members read in the zones of the partitions' owners.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use proptest::prelude::*;
use tidemill_group::{
    Coordinator, GroupError, GroupState, Heartbeat, Join, OwnerZones, Settings, TopicEntry, Topics,
    log::Value,
};
use tidemill_types::{Assignor, GroupConfig, PartitionId, TopicId};

use crate::harness::*;

const ZONES: [&str; 3] = ["a", "b", "c"];
const ASSIGNORS: [Assignor; 3] = [Assignor::CooperativeSticky, Assignor::Uniform, Assignor::Range];
const PARTITIONS: u32 = 12;
const SETTLE: Duration = Duration::from_secs(60);
const OWNER_SETTLE: Duration = Duration::from_secs(360);

/// Partition N of topics 1 and 2 is owned in zone N + `shift`, modulo 3.
pub(crate) fn owners(shift: usize) -> Arc<OwnerZones> {
    let zones = ZONES.iter().cycle().skip(shift).take(PARTITIONS as usize);
    let zones: Vec<Option<Arc<str>>> = zones.map(|zone| Some(Arc::from(*zone))).collect();
    Arc::new(OwnerZones([(TopicId(1), zones.clone()), (TopicId(2), zones)].into()))
}

fn topics() -> Arc<Topics> {
    let topic = |text, id| (name(text), TopicEntry { id: TopicId(id), partitions: PARTITIONS });
    Arc::new(Topics::new([topic("orders", 1), topic("payments", 2)], []))
}

fn beat_from(w: &World, member: &str, zone: String) -> Heartbeat {
    let now = w.now_of(member);
    Heartbeat {
        group: group(),
        member: id(member),
        epoch: now.epoch,
        revision: now.revision,
        owned: None,
        subscription: None,
        report: None,
        zone: Some(zone),
    }
}

/// A group that reads two topics. The first letter of a member's id is its zone.
struct Scene {
    w: World,
    config: Arc<GroupConfig>,
    shift: usize,
}

impl Scene {
    fn new(assignor: Assignor, members: &[&str]) -> Self {
        let config = Arc::new(GroupConfig { assignor, ..GroupConfig::default() });
        let mut scene = Self { w: World::new(PARTITIONS), config, shift: 0 };
        scene.fail_over();
        for member in members {
            scene.join(member);
            scene.finish_rebalance();
        }
        scene
    }

    fn join(&mut self, member: &str) {
        let mut request = Join { zone: Some(member[..1].to_owned()), ..join(member) };
        request.subscription.topics.insert(name("payments"));
        self.w.try_join(request).unwrap();
    }

    /// Starts a new coordinator in the order in which a broker does.
    fn fail_over(&mut self) {
        let (mut next, now) = (Coordinator::new(Settings::default()), self.w.now);
        for record in &self.w.log {
            next.replay(record);
        }
        assert!(next.states().eq(self.w.c.states()));
        next.loaded(now);
        next.init_topics(topics());
        next.set_owner_zones(owners(self.shift), now);
        let mut effects = next.set_config(&group(), Some(self.config.clone()), now);
        effects.merge(next.set_topics(topics(), now));
        self.w.c = next;
        self.w.wrote(effects);
    }

    fn move_owners(&mut self, shift: usize) {
        self.shift = shift;
        self.w.c.set_owner_zones(owners(shift), self.w.now);
    }

    fn wait(&mut self, time: Duration) {
        self.w.now.mono += time;
        let effects = self.w.c.repair_zones(self.w.now);
        self.w.wrote(effects);
    }

    fn state(&self) -> GroupState {
        self.w.c.group(&group()).unwrap().clone()
    }

    /// Returns the most partitions that a member was giving up at once.
    fn finish_rebalance(&mut self) -> usize {
        let mut most = 0;
        for _ in 0..20 {
            for member in self.state().members.keys() {
                let assignment = self.w.now_of(member);
                most = most.max(assignment.revoking.len());
                self.w.beat(&assignment).unwrap();
                self.w.check();
            }
        }
        assert!(self.w.c.describe(&group()).unwrap().is_settled());
        most
    }

    fn remote(&self) -> usize {
        let zone = |p: &PartitionId| ZONES[(p.index as usize + self.shift) % 3];
        let state = self.state();
        state
            .members
            .iter()
            .map(|(id, m)| m.assigned.keys().filter(|p| !id.starts_with(zone(p))).count())
            .sum()
    }

    fn counts(&self) -> Vec<usize> {
        self.state().members.values().map(|m| m.assigned.len()).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn members_that_join_in_any_order_end_up_in_the_owners_zones(
        members in Just(vec!["a1", "a2", "b1", "b2", "c1", "c2"]).prop_shuffle(),
    ) {
        for assignor in ASSIGNORS {
            let mut scene = Scene::new(assignor, &members);
            scene.wait(SETTLE);
            scene.finish_rebalance();
            prop_assert_eq!((scene.remote(), scene.counts()), (0, vec![4; 6]));
        }
    }
}

#[test]
fn a_join_moves_only_the_new_members_share_and_chooses_it_by_zone() {
    let mut scene = Scene::new(Assignor::CooperativeSticky, &["a", "b"]);
    let before = scene.state();
    scene.join("c");
    scene.finish_rebalance();
    for member in ["a", "b"] {
        assert!(scene.state().members[member].target.is_subset(&before.members[member].target));
    }
    assert_eq!((scene.remote(), scene.counts()), (0, vec![8; 3]));
}

#[test]
fn settled_owners_are_followed_in_one_epoch_and_in_small_steps() {
    for assignor in ASSIGNORS {
        let mut scene = Scene::new(assignor, &ZONES);
        let before = scene.state();
        for shift in [1, 2, 0, 1] {
            scene.move_owners(shift);
            scene.wait(OWNER_SETTLE - Duration::from_secs(1));
            assert_eq!(scene.state(), before, "{assignor:?}");
        }
        assert_eq!(scene.remote(), 24);
        scene.wait(Duration::from_secs(1));
        assert_eq!(scene.finish_rebalance(), 2);
        scene.wait(SETTLE);
        assert_eq!((scene.remote(), scene.state().epoch), (0, before.epoch + 1), "{assignor:?}");
    }
}

#[test]
fn a_new_coordinator_and_owners_that_return_move_nothing() {
    for assignor in ASSIGNORS {
        let mut scene = Scene::new(assignor, &ZONES);
        let before = scene.state();
        scene.move_owners(1);
        scene.fail_over();
        scene.move_owners(0);
        scene.wait(OWNER_SETTLE);
        assert_eq!(scene.state(), before, "{assignor:?}");
    }
}

#[test]
fn members_that_visit_other_zones_during_a_rolling_restart_are_not_followed() {
    for assignor in ASSIGNORS {
        let mut scene = Scene::new(assignor, &ZONES);
        let before = scene.state();
        scene.move_owners(1);
        scene.move_owners(0);
        for (member, zone) in [("b", "a"), ("c", "b"), ("c", "c"), ("b", "b")] {
            let beat = beat_from(&scene.w, member, zone.to_owned());
            let effects = scene.w.c.heartbeat(beat, scene.w.now).effects;
            scene.w.wrote(effects);
            scene.wait(SETTLE + Duration::from_secs(15));
        }
        scene.wait(OWNER_SETTLE);
        assert_eq!(scene.state(), before, "{assignor:?}");
    }
}

#[test]
fn a_new_coordinator_finishes_a_repair() {
    let mut scene = Scene::new(Assignor::Range, &ZONES);
    scene.move_owners(1);
    scene.wait(OWNER_SETTLE);
    let epoch = scene.state().epoch;
    scene.fail_over();
    scene.finish_rebalance();
    assert_eq!((scene.remote(), scene.state().epoch), (0, epoch));
}

#[test]
fn balance_comes_before_zones_and_range_keeps_an_index_together() {
    let mut scene = Scene::new(Assignor::Range, &["a1", "a2", "a3", "b1"]);
    scene.wait(SETTLE);
    scene.finish_rebalance();
    // Zone a reads its 8 partitions, and the member in zone b has room for 6.
    assert_eq!((scene.remote(), scene.counts()), (10, vec![6; 4]));
    for member in scene.state().members.values() {
        assert_eq!(member.target.iter().map(|p| p.index).collect::<BTreeSet<_>>().len(), 3);
    }
}

#[test]
fn a_zone_counts_only_once_the_cluster_has_zones() {
    let (mut w, mut plain) = (World::new(6), World::new(6));
    for member in ZONES {
        w.try_join(Join { zone: Some(member.to_owned()), ..join(member) }).unwrap();
        plain.join(member);
    }
    assert_eq!(w.log, plain.log);

    w.c.set_owner_zones(owners(0), w.now);
    let in_zone_a = beat_from(&w, "a", "a".to_owned());
    let beat = |zone: String| Heartbeat { zone: Some(zone), ..in_zone_a.clone() };
    let refused = w.c.heartbeat(beat("x".repeat(254)), w.now).answer;
    assert!(matches!(refused, Err(GroupError::Invalid { field: "zone", .. })));
    let records = w.c.heartbeat(beat("a".to_owned()), w.now).effects.records;
    assert_eq!(records.len(), 1, "no new epoch");
    assert!(matches!(&records[0].value, Some(Value::ZonedMember(_, zone)) if zone == "a"));
    assert!(w.c.heartbeat(beat("a".to_owned()), w.now).effects.is_empty());

    let named_only_at_its_join = Heartbeat { zone: None, ..beat_from(&w, "b", String::new()) };
    let records = w.c.heartbeat(named_only_at_its_join, w.now).effects.records;
    assert!(matches!(&records[0].value, Some(Value::ZonedMember(_, zone)) if zone == "b"));
}
