//! A drain gets a new bookie first (rule 27), shows its progress, and is not disturbed by updates.

use serde_json::json;

use super::{node_world::NodeWorld, world::World};
use crate::{
    names::{LABEL_SPREAD_EXEMPT, Role},
    observe::{
        DrainView,
        NodeState::{Cordoned, Gone, Present},
    },
};

const ZONE: &str = "topology.kubernetes.io/zone";

/// Six bookies, of which those on the nodes n3 to n5 share no node with the quorum.
fn with_empty_nodes(nodes: &[&str]) -> NodeWorld {
    let mut world = NodeWorld::new(3, 6);
    for node in nodes {
        world.set(node, Present);
    }
    world
}

fn replicas(world: &NodeWorld) -> i32 {
    world.w.observed.sets["c-bookie-hot"].replicas
}

fn load(world: &NodeWorld, ordinal: i32) -> usize {
    world.load(world.w.observed.claims[&format!("data-c-bookie-hot-{ordinal}")].uuid.as_ref().unwrap())
}

fn uncounted(world: &NodeWorld) -> Vec<i32> {
    let pods = world.w.observed.pods.values();
    pods.filter(|pod| pod.labels.contains_key(LABEL_SPREAD_EXEMPT)).map(|pod| pod.ordinal).collect()
}

#[test]
fn rule_27_the_new_bookie_starts_first_and_the_cluster_stays_ready_without_consent() {
    let mut world = with_empty_nodes(&["x", "y"]);
    world.w.change(&json!({"updates": {"strategy": "Approve"}}));
    world.set("n3", Cordoned);
    assert_eq!(world.step().verdict.reason, "Ready");
    assert!(world.log.is_empty(), "{:?}", world.log);
    assert_eq!((replicas(&world), uncounted(&world)), (7, vec![3]));

    for _ in 0..20 {
        assert_eq!(world.step().verdict.reason, "Ready", "{:?}", world.log);
        assert_eq!([0, 1, 2, 4, 5].map(|ordinal| load(&world, ordinal)), [3; 5], "a neighbour got data");
    }
    let steps =
        |pod: i32| ["Drain", "Retire", "DeleteClaim"].map(|step| format!("{step} c-bookie-hot-{pod}"));
    assert_eq!(world.log, [steps(3), steps(6)].concat());
    assert_eq!((replicas(&world), load(&world, 3), uncounted(&world)), (6, 3, vec![]));
    assert_eq!(world.observe().plan().status.unwrap().plan, None);
}

#[test]
fn rule_27_with_one_surge_node_each_empty_pod_receives_the_next_bookie() {
    let mut world = with_empty_nodes(&[]);
    for ordinal in 3..6 {
        world.set(&format!("x{ordinal}"), Present);
        world.set(&format!("n{ordinal}"), Cordoned);
        assert_eq!(world.settle(), "Ready");
        world.set(&format!("n{ordinal}"), Gone);
    }
    assert_eq!(world.log.iter().filter(|line| line.starts_with("Drain")).count(), 3);
    // The last pod has no node, so the added bookie stays.
    assert_eq!([0, 1, 2, 3, 4, 6].map(|ordinal| load(&world, ordinal)), [3; 6]);
    assert_eq!(uncounted(&world), [6]);
    world.set("y", Present);
    assert_eq!(world.settle(), "Ready");
    assert_eq!((replicas(&world), load(&world, 5)), (6, 3));
}

#[test]
fn rule_27_a_drain_does_not_wait_long_for_a_bookie_without_a_node() {
    let mut world = with_empty_nodes(&[]);
    world.set("n3", Cordoned);
    world.step();
    world.step();
    assert!(world.observe().condition("NodesAvailable").ends_with("the new bookie c-bookie-hot-6 to start"));
    world.step();
    assert_eq!(world.log, ["Drain c-bookie-hot-3"]);
    world.settle();
    assert_eq!(replicas(&world), 6);
}

#[test]
fn rule_27_an_added_bookie_stays_while_its_zone_needs_it() {
    let mut world = with_empty_nodes(&["x", "y"]);
    world.set("n3", Cordoned);
    world.step();
    // Pod 3 starts again in zone b, so zone a would have only one bookie without the added pod.
    for (ordinal, zone) in ["a", "b", "c", "b", "b", "c", "a"].into_iter().enumerate() {
        world.w.pod(&format!("c-bookie-hot-{ordinal}")).labels.insert(ZONE.to_owned(), zone.to_owned());
    }
    for _ in 0..20 {
        world.step();
    }
    assert_eq!(world.log.last().unwrap(), "DeleteClaim c-bookie-hot-3");
    assert_eq!(replicas(&world), 7);
}

#[test]
fn rule_27_a_scale_in_still_needs_consent() {
    let mut world = with_empty_nodes(&["x"]);
    world.set("n3", Cordoned);
    assert_eq!(world.settle(), "Ready");
    world.w.change(&json!({"updates": {"strategy": "Approve"}}));
    world.w.cluster.spec.bookie_pools[0].replicas = 5;
    assert!(world.observe().condition("ScaledDown").contains("waiting for approval"));
}

#[test]
fn rule_11_an_update_leaves_pods_that_could_not_return_to_their_volumes() {
    for (role, set, node, next) in
        [(Role::Bookie, "c-bookie-hot", "n5", "c-bookie-hot-4"), (Role::Meta, "c-meta", "n2", "c-meta-1")]
    {
        let mut world = with_empty_nodes(&[]);
        world.w.cluster.spec.node_replacement = None;
        world.w.observed.sets.get_mut(set).unwrap().update_revision = Some("r2".to_owned());
        world.set(node, Cordoned);
        let mut w = world.observe();
        assert_eq!(w.replaced(), [next]);

        let staying = world.running_on(node).into_iter().find(|pod| pod.role == Some(role)).unwrap().name;
        for pod in w.observed.pods.values_mut().filter(|pod| pod.role == Some(role) && pod.name != staying) {
            pod.revision = Some("r2".to_owned());
        }
        assert!(w.replaced().is_empty());
        assert!(w.condition("Updated").contains(&format!("{staying} is waiting for node {node}")));
    }
}

#[test]
fn rule_11_no_bookie_restarts_during_the_drain_of_a_node() {
    let mut world = with_empty_nodes(&["x"]);
    world.set("n3", Cordoned);
    world.step();
    world.step();
    let mut w = world.observe();
    w.observed.sets.get_mut("c-bookie-hot").unwrap().update_revision = Some("r2".to_owned());
    assert!(w.replaced().is_empty());

    report(&mut w, DrainView { is_stalled: true, ..DrainView::default() });
    assert_eq!(w.replaced(), ["c-bookie-hot-6"], "the update may be the fix");
    assert_eq!(w.plan().verdict.reason, "NodeCordoned");
}

/// Has the leader report this of the bookie with the ordinal 3.
fn report(w: &mut World, drain: DrainView) {
    let leader = w.observed.metas.get_mut("c-meta-1").unwrap().as_mut().unwrap();
    leader.role = "leader".to_owned();
    leader.drains = Some([("uuid-3".to_owned(), drain)].into());
}

#[test]
fn rule_3_the_status_has_the_estimate_and_the_progress_without_every_small_change() {
    let shown = |w: &mut World, minutes: u64, percent: u64| {
        report(w, DrainView { remaining_ms: minutes * 60_000, percent, is_stalled: false });
        w.reconcile();
        let members = &w.cluster.status.as_ref().unwrap().members;
        json!(members.iter().find(|member| member.uuid == "uuid-3").unwrap().drain)
    };
    let mut w = World::settled(3, 4, 1);
    for (minutes, expected) in [(50, 50), (54, 50), (41, 50), (61, 61), (30, 30)] {
        assert_eq!(shown(&mut w, minutes, 0), json!({"remainingMinutes": expected}));
    }
    w.cluster.spec.bookie_pools[0].replicas = 3;
    w.member("hot", 3, "uuid-3", "draining");
    assert_eq!(shown(&mut w, 22, 27), json!({"remainingMinutes": 22, "percent": 25}));
    assert!(w.condition("ScaledDown").contains("(25% done, about 22 min left)"));
    w.member("hot", 3, "uuid-3", "retired");
    assert_eq!(shown(&mut w, 0, 100), json!(null));
}
