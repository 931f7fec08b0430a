//! Commits and who may make them.

use std::{sync::Arc, time::Duration};

use tidemill_group::{CommitDone, Committed, GroupError, Reset, TopicEntry, Topics};
use tidemill_types::{PartitionId, TopicId};

use crate::harness::*;

/// 2.2, KIP-1251: a commit counts by the epoch at which its partition was assigned.
#[test]
fn a_commit_is_judged_by_the_epoch_of_its_partition() {
    let mut w = World::new(2);
    let a = w.join("a");
    let b = w.join("b");
    // a's epoch is old by now; its partitions are as they were when it got them.
    assert!(a.epoch < b.epoch);
    w.commit(Some(("a", a.epoch)), p(0), 3).unwrap();
    w.commit(Some(("a", a.epoch)), p(1), 4).unwrap();
    let now = w.now_of("a");
    let given = now.revoking[0].0;
    w.beat(&now).unwrap();
    assert!(matches!(w.commit(Some(("a", now.epoch)), given, 9), Err(GroupError::Fenced { .. })), "given up");
    assert_eq!(w.offset(given), Some(if given == p(0) { 3 } else { 4 }));
    // b goes, and a gets it back in a later epoch: what a knew before does not count for it.
    w.leave(&w.now_of("b")).unwrap();
    assert!(matches!(w.commit(Some(("a", a.epoch)), given, 9), Err(GroupError::Fenced { .. })));
    let now = w.now_of("a");
    w.commit(Some(("a", now.epoch)), given, 10).unwrap();
    assert!(matches!(w.commit(Some(("a", now.epoch + 1)), given, 11), Err(GroupError::Fenced { .. })));
    assert_eq!(w.offset(given), Some(10));
}

#[test]
fn from_outside_only_while_nobody_is_in() {
    let mut w = World::new(2);
    w.commit(None, p(0), 1).unwrap();
    let a = w.join("a");
    assert_eq!(w.commit(None, p(0), 2), Err(GroupError::NotEmpty { members: 1 }));
    let deleted = w.c.delete(&group());
    assert_eq!(w.took(deleted), Err(GroupError::NotEmpty { members: 1 }));
    w.leave(&a).unwrap();
    w.commit(None, p(0), 2).unwrap();
    w.commit(None, p(0), -1).unwrap();
    w.fail_over(orders(2));
    assert_eq!(w.offset(p(0)), None, "a negative offset deletes the committed one");
    w.commit(None, p(0), 2).unwrap();
    w.reset(Reset { forget: vec![p(0), p(1)], ..reset() }).unwrap();
    assert_eq!(w.offset(p(0)), None);
    w.commit(None, p(1), 2).unwrap();
    let deleted = w.c.delete(&group());
    w.took(deleted).unwrap();
    let deleted = w.c.delete(&group());
    assert_eq!(w.took(deleted), Err(GroupError::UnknownGroup));
    w.fail_over(orders(2));
    assert!(w.c.is_empty());
}

#[test]
fn offsets_of_an_empty_group_expire_and_those_of_a_running_one_do_not() {
    let mut w = World::new(1);
    let week = 7 * 24 * 3_600 * 1_000_i64;
    w.configure(tidemill_types::GroupConfig {
        offsets_retention_ms: Some(week.unsigned_abs()),
        ..Default::default()
    });
    let a = w.join("a");
    w.commit(Some(("a", a.epoch)), p(0), 1).unwrap();
    w.now.wall_ms += 10 * week;
    let effects = w.c.expire_offsets(w.now.wall_ms);
    assert!(effects.is_empty(), "a member is there");
    w.leave(&a).unwrap();
    let left = w.now.wall_ms;
    assert!(w.c.expire_offsets(left + week - 1).is_empty());
    let effects = w.c.expire_offsets(left + week);
    w.wrote(effects);
    w.fail_over(orders(1));
    assert_eq!(w.offset(p(0)), None);
}

#[test]
fn offsets_of_a_topic_go_with_it_when_that_is_certain() {
    let mut w = World::new(1);
    w.commit(None, p(0), 1).unwrap();
    w.topics(std::sync::Arc::new(tidemill_group::Topics::default()));
    assert!(w.c.expire_offsets(0).is_empty(), "the view may be an old one");
    let later = tidemill_group::TopicEntry { id: tidemill_types::TopicId(2), partitions: 1 };
    w.topics(std::sync::Arc::new(tidemill_group::Topics::new([(name("later"), later)], [])));
    let effects = w.c.expire_offsets(0);
    w.wrote(effects);
    assert_eq!(w.offset(p(0)), None);
    w.pass(Duration::ZERO);
    w.check();
}

/// With a start at the end a partition that is added would lose what is written before its first member has found that end.
#[test]
fn partitions_that_come_to_a_group_are_read_from_their_first_record() {
    let mut w = World::new(2);
    let a = w.join("a");
    w.topics(orders(3));
    assert_eq!(w.offset(p(2)), None, "it has read nothing yet: where it begins is its own word");
    w.commit(Some(("a", a.epoch)), p(0), 7).unwrap();
    w.topics(orders(4));
    assert_eq!([0, 1, 2, 3].map(|i| w.offset(p(i))), [Some(7), None, None, Some(0)]);
    // Also those that come while nobody is there.
    w.leave(&w.now_of("a")).unwrap();
    w.topics(orders(5));
    w.fail_over(orders(5));
    assert_eq!(w.offset(p(4)), None);
    w.join("a");
    assert_eq!((w.offset(p(4)), w.offset(p(0))), (Some(0), Some(7)));
    w.check();
}

/// So many partitions can come at once that their offsets need several entries of the log, and the coordinator can end in between.
#[test]
fn partitions_that_were_added_are_begun_though_a_coordinator_ends_over_it() {
    let mut w = World::new(1);
    let a = w.join("a");
    w.commit(Some(("a", a.epoch)), p(0), 7).unwrap();
    let before = w.log.len();
    w.topics(orders(4));
    for written in before..=w.log.len() {
        let mut next = tidemill_group::Coordinator::new(tidemill_group::Settings::default());
        w.log[..written].iter().for_each(|r| next.replay(r));
        next.loaded(w.now);
        next.set_topics(orders(4), w.now);
        let begun = next.group(&group()).unwrap().offsets.keys().map(|p| p.index).collect::<Vec<_>>();
        assert_eq!(begun, [0, 1, 2, 3], "{} records were written", written - before);
    }
}

#[test]
fn a_partition_added_after_a_reset_or_an_import_begins_at_zero() {
    for by_reset in [true, false] {
        let mut w = World::new(1);
        if by_reset {
            w.reset(Reset { set: vec![(p(0), Committed { offset: 5, ..Committed::default() })], ..reset() })
                .unwrap();
        } else {
            w.commit(None, p(0), 5).unwrap();
        }
        w.fail_over(orders(2));
        w.join("a");
        assert_eq!([w.offset(p(0)), w.offset(p(1))], [Some(5), Some(0)], "by reset: {by_reset}");
    }
}

/// A client gives a commit up, sends a newer one, and the older one comes last.
#[test]
fn a_commit_that_comes_late_takes_back_no_newer_one() {
    use CommitDone::{Superseded, Written};

    let mut w = World::new(2);
    let a = w.join("a");
    let by = |epoch| Some(("a", epoch));
    assert_eq!(w.commit_numbered(by(a.epoch), 2, p(0), 9), Ok(Written));
    let written = w.log.len();
    assert_eq!(w.commit_numbered(by(a.epoch), 1, p(0), 5), Ok(Superseded));
    assert_eq!((w.offset(p(0)), w.log.len()), (Some(9), written));
    // Each partition by itself, and the same one again is the same one.
    assert_eq!(w.commit_numbered(by(a.epoch), 1, p(1), 5), Ok(Written));
    assert_eq!(w.commit_numbered(by(a.epoch), 2, p(0), 9), Ok(Written));
    // The member goes back on purpose.
    assert_eq!(w.commit_numbered(by(a.epoch), 3, p(0), 4), Ok(Written));
    // Another coordinator, and the late one comes to that.
    w.fail_over(orders(2));
    assert_eq!(w.commit_numbered(by(a.epoch), 2, p(0), 9), Ok(Superseded));
    // Without a number it counts, and what has one is judged as before.
    w.commit(by(a.epoch), p(0), 6).unwrap();
    assert_eq!(w.commit_numbered(by(a.epoch), 2, p(0), 9), Ok(Superseded));
    assert_eq!(w.offset(p(0)), Some(6));
    // A new life counts from 1 again, and so does the next owner.
    let again = w.join("a");
    assert_eq!(w.commit_numbered(by(again.epoch), 1, p(0), 7), Ok(Written));
    w.leave(&again).unwrap();
    let b = w.join("b");
    assert_eq!(w.commit_numbered(Some(("b", b.epoch)), 1, p(0), 8), Ok(Written));
    w.fail_over(orders(2));
    assert_eq!(w.offset(p(0)), Some(8));
}

#[test]
fn a_group_without_members_forgets_deleted_topics() {
    let mut w = World::new(1);
    for id in (10..20).map(TopicId) {
        w.topics(Arc::new(Topics::new([(name("t"), TopicEntry { id, partitions: 1 })], [])));
        w.commit(None, PartitionId { topic: id, index: 0 }, 1).unwrap();
        assert_eq!(w.c.group(&group()).unwrap().topics.keys().collect::<Vec<_>>(), [&id]);
    }
}
