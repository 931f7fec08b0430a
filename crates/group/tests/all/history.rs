//! How long a group keeps its offsets, and where it starts in topics that are new to it.

use std::{collections::BTreeSet, sync::Arc};

use tidemill_group::{Join, Poll, PollAction, Subscription, TopicEntry, Topics};
use tidemill_types::{GroupConfig, PartitionId, StartAt, TopicId};

use crate::harness::*;

const WEEK_MS: i64 = 7 * 86_400_000;

fn world() -> World {
    let mut w = World::new(2);
    w.c.allow_notes();
    w
}

/// Topics by name and id, with two partitions each.
fn topics(all: &[(&str, u64)]) -> Arc<Topics> {
    Arc::new(Topics::new(
        all.iter().map(|(text, id)| (name(text), TopicEntry { id: TopicId(*id), partitions: 2 })),
        [],
    ))
}

fn first_of(topic: u64) -> PartitionId {
    PartitionId { topic: TopicId(topic), index: 0 }
}

fn join_from_kafka(w: &mut World, subscription: Subscription) -> tidemill_group::Assignment {
    let action = PollAction::Join { instance: None, client: String::new(), rebalance_ms: None };
    let Subscription { topics, pattern } = subscription;
    let poll = Poll {
        group: group(),
        member: id("k"),
        action,
        topics: Some(topics),
        pattern,
        owned: None,
        zone: None,
    };
    let outcome = w.c.poll(poll, w.now);
    w.took(outcome).unwrap()
}

fn expire(w: &mut World, after_ms: i64) {
    let effects = w.c.expire_offsets(w.now.wall_ms + after_ms);
    w.wrote(effects);
}

#[test]
fn a_group_keeps_its_offsets_until_its_topic_is_deleted_even_if_kafka_clients_visit() {
    let mut w = world();
    let a = w.join("a");
    w.commit(Some(("a", a.epoch)), p(0), 3).unwrap();
    w.leave(&a).unwrap();
    w.commit_from_kafka(p(0), 4);
    let visitor = join_from_kafka(&mut w, subscription());
    w.leave(&visitor).unwrap();
    w.fail_over(orders(2));
    expire(&mut w, 500 * WEEK_MS);
    assert_eq!(w.offset(p(0)), Some(4));
    w.topics(topics(&[("later", 2)]));
    expire(&mut w, WEEK_MS);
    w.fail_over(orders(2));
    assert!(w.c.is_empty());
}

#[test]
fn a_group_of_kafka_clients_expires_after_a_week_also_after_a_reset() {
    let mut w = world();
    let member = join_from_kafka(&mut w, subscription());
    w.leave(&member).unwrap();
    w.reset(tidemill_group::Reset { set: vec![(p(0), committed(3))], ..reset() }).unwrap();
    w.fail_over(orders(2));
    expire(&mut w, WEEK_MS - 1);
    assert_eq!(w.offset(p(0)), Some(3));
    expire(&mut w, WEEK_MS);
    w.fail_over(orders(2));
    assert!(w.c.is_empty());
}

#[test]
fn at_the_previous_feature_level_no_history_is_stored_and_offsets_stay() {
    let mut w = World::new(2);
    let member =
        join_from_kafka(&mut w, Subscription { topics: BTreeSet::new(), pattern: Some(".*".into()) });
    w.leave(&member).unwrap();
    w.commit(None, p(0), 3).unwrap();
    expire(&mut w, 9 * WEEK_MS);
    assert_eq!(w.offset(p(0)), Some(3));
    assert!(w.log.iter().all(|record| !matches!(record.key, tidemill_group::log::Key::History(_))));
}

#[test]
fn only_an_undeclared_group_without_a_retention_becomes_idle() {
    let mut w = world();
    w.commit(None, p(0), 3).unwrap();
    let idle = |w: &World, after_ms| w.c.idle_groups(w.now.wall_ms + after_ms).count();
    assert_eq!([idle(&w, WEEK_MS - 1), idle(&w, WEEK_MS)], [0, 1]);
    let a = w.join("a");
    assert_eq!(idle(&w, 9 * WEEK_MS), 0);
    w.leave(&a).unwrap();
    w.configure(GroupConfig { offsets_retention_ms: Some(u64::MAX >> 1), ..GroupConfig::default() });
    assert_eq!(idle(&w, 9 * WEEK_MS), 0);
    w.configure(GroupConfig::default());
    assert_eq!(idle(&w, WEEK_MS), 1);
    let claim = tidemill_types::Claim { uid: "u".into(), owner: "o".into() };
    let declare = tidemill_group::Declare { group: group(), claim, from_uid: None, topics: BTreeSet::new() };
    w.c.declare(declare, w.now).answer.unwrap();
    assert_eq!(idle(&w, 9 * WEEK_MS), 0);
}

#[test]
fn a_topic_that_is_created_while_a_pattern_has_no_member_is_read_from_its_start() {
    for is_kafka in [false, true] {
        let mut w = world();
        let matching =
            |pattern: &str| Subscription { topics: BTreeSet::new(), pattern: Some(pattern.into()) };
        let enter = |w: &mut World, pattern| {
            if is_kafka {
                join_from_kafka(w, matching(pattern))
            } else {
                w.try_join(Join { subscription: matching(pattern), ..join("a") }).unwrap()
            }
        };
        let first = enter(&mut w, "log-.*");
        w.leave(&first).unwrap();
        expire(&mut w, if is_kafka { 0 } else { 9 * WEEK_MS });
        w.fail_over(topics(&[("orders", 1), ("log-a", 2), ("other", 3)]));
        w.c.allow_notes();
        enter(&mut w, ".*");
        assert_eq!([1, 2, 3].map(|topic| w.offset(first_of(topic))), [None, Some(0), None], "{is_kafka}");
    }
}

#[test]
fn a_named_topic_that_is_created_again_without_a_member_is_read_from_its_start() {
    let mut w = world();
    let a = w.join("a");
    assert_eq!(w.offset(p(0)), None);
    w.leave(&a).unwrap();
    w.topics(topics(&[("orders", 2)]));
    w.join("a");
    assert_eq!(w.offset(first_of(2)), Some(0));
}

#[test]
fn a_configured_start_applies_to_the_partitions_that_existed_when_it_was_stored() {
    let mut w = world();
    let starts = |w: &World| -> Vec<_> {
        let all = w.c.starts(&group(), &[TopicId(1), TopicId(2)].into());
        all.iter().map(|start| (start.id.topic.0, start.id.index, start.at)).collect()
    };
    let both = Subscription { topics: [name("orders"), name("later")].into(), pattern: None };
    join_from_kafka(&mut w, both);
    assert_eq!(starts(&w), []);
    w.configure(GroupConfig { start_at: Some(StartAt::Latest), ..GroupConfig::default() });
    assert_eq!(starts(&w), [(1, 0, StartAt::Latest), (1, 1, StartAt::Latest)]);
    for offset in [5, 9] {
        let outcome = w.c.store_starts(&group(), &[(p(0), offset)], w.now);
        w.took(outcome).unwrap();
    }
    assert_eq!(w.offset(p(0)), Some(5));
    w.topics(topics(&[("orders", 1), ("later", 2)]));
    assert_eq!(starts(&w), [(1, 1), (2, 0), (2, 1)].map(|(topic, index)| (topic, index, StartAt::Earliest)));
}
