//! A promotion takes everything or nothing, and reports what it would leave out.

use tidemill_broker_core::{
    RequestError,
    api::{MirrorGroupState, MirrorProblemKind as Kind},
};
use tidemill_types::{
    ErrorCode,
    mirror::{MirrorSpec, NameFilter, PromotionMode, StopReason},
    user::NamePattern,
};

use crate::harness::{Cluster, MIRROR, becomes, everything, pair, promoting};

const PLANNED: Option<PromotionMode> = Some(PromotionMode::Planned);
const OTHERS: &str = "wait for the others";

fn request(cluster: &Cluster, topic: &str, mode: Option<PromotionMode>) -> Result<(), RequestError> {
    cluster.run(cluster.core.mirrors().promote(&cluster.ctx, MIRROR, vec![NamePattern::parse(topic)], mode))
}

fn only(names: &[&str]) -> NameFilter {
    NameFilter { include: names.iter().map(|name| NamePattern::parse(name)).collect(), exclude: Vec::new() }
}

/// The west mirrors the topics `in` and `out`, which have three records each.
fn mirrored() -> (Cluster, Cluster) {
    let (east, west) = pair();
    west.apply(everything());
    for topic in ["in", "out"] {
        east.kafka().create(topic, 1, &[]);
        assert_eq!(east.kafka().write(topic, 0, &["a", "b", "c"]), Ok(0));
        west.caught_up(topic, &[3]);
    }
    (east, west)
}

fn group_becomes(cluster: &Cluster, name: &str, state: MirrorGroupState) {
    cluster.status(|s| s.groups.iter().any(|g| g.name == name && g.state == state.name()).then_some(()));
}

#[test]
fn a_topic_that_is_ready_waits_for_the_others_and_is_cancelled_with_them() {
    let (east, west) = mirrored();
    east.kafka().start_queue("jobs", "in", 0);
    request(&west, "*", PLANNED).unwrap();
    west.problem(Kind::PromotionBlocked, OTHERS);
    request(&west, "in", None).unwrap();
    assert!(west.status(|s| Some(s.topics.iter().all(|t| t.promotion.is_empty()))));

    request(&west, "*", PLANNED).unwrap();
    assert_eq!(east.kafka().write("out", 0, &["result"]), Ok(3));
    west.apply(MirrorSpec { groups: only(&[]), ..everything() });
    assert_eq!([west.promoted("in"), west.promoted("out")], [[3], [4]]);
}

#[test]
fn a_trial_blocks_the_promotion_and_a_group_that_has_moved_keeps_its_offset() {
    let (east, west) = mirrored();
    let (mut old, mut new) = (east.kafka(), west.kafka());
    for group in ["tried", "moved"] {
        old.commit(group, "in", 1);
        group_becomes(&west, group, MirrorGroupState::Copied);
        new.commit(group, "in", 3);
        group_becomes(&west, group, MirrorGroupState::Ahead);
    }
    old.commit("tried", "in", 2);
    west.apply(promoting(PromotionMode::Planned));
    west.problem(Kind::PromotionBlocked, "group tried has read further here");
    west.problem(Kind::PromotionBlocked, OTHERS);
    group_becomes(&west, "tried", MirrorGroupState::NotCopied);

    new.delete_group("tried");
    west.promoted("in");
    assert_eq!([new.committed("tried", "in").0, new.committed("moved", "in").0], [2, 3]);
    west.problem(
        Kind::GroupAhead,
        "group moved has read further here than at the source, which has offset 1",
    );
}

#[test]
fn a_named_group_is_reported_until_the_source_has_it() {
    let (east, west) = mirrored();
    east.kafka().commit("shipping-eu", "in", 1);
    west.apply(MirrorSpec { groups: only(&["billing", "shipping-*"]), ..everything() });
    west.problem(Kind::GroupNotFound, "billing");
    east.kafka().commit("billing", "in", 1);
    becomes(&(2, false), || {
        west.status(|s| Some((s.group_count, s.problems.iter().any(|p| p.reason == "GroupNotFound"))))
    });
}

#[test]
fn a_topic_that_was_never_copied_prevents_the_promotion_and_a_deleted_one_does_not() {
    let (east, west) = mirrored();
    for cluster in [&west, &east] {
        cluster.kafka().create("taken", 1, &[]);
        assert_eq!(cluster.kafka().write("taken", 0, &["a"]), Ok(0));
    }
    east.kafka().delete("out");
    assert_eq!(west.stopped("out").0, StopReason::SourceDeleted.name());
    west.problem(Kind::TopicExists, "");
    assert_eq!(request(&west, "*", PLANNED).unwrap_err().code(), ErrorCode::WrongState);
    west.apply(promoting(PromotionMode::Planned));
    west.problem(Kind::PromotionBlocked, "never copied");

    east.kafka().create("out", 1, &[]);
    west.apply(MirrorSpec { topics: only(&["in", "out"]), ..promoting(PromotionMode::Planned) });
    west.problem(Kind::PromotionBlocked, "its successor is not copied");
    east.kafka().delete("out");
    assert_eq!([west.promoted("in"), west.promoted("out")], [[3], [3]]);
    assert_eq!(west.kafka().write_when_allowed("out", &["d"]), 3);
}

#[test]
fn a_promotion_warns_of_groups_and_transactions_that_it_splits() {
    let (east, west) = mirrored();
    let mut old = east.kafka();
    west.apply(MirrorSpec { topics: only(&["in", "out"]), ..everything() });
    old.create("unselected", 1, &[]);
    old.commit("app", "in", 0);
    old.commit("app", "unselected", 0);
    old.transact("in", &["x"], true);
    old.transact("out", &["y"], true);
    // The queue does not exist in the west, so the promotion waits.
    old.start_queue("jobs", "in", 0);
    request(&west, "in", PLANNED).unwrap();
    west.problem(Kind::PromotionSplits, "group app also uses topic unselected");
    west.problem(Kind::PromotionSplits, "a transaction or a producer also uses topic out");
}
