//! Declarations: whose a group is, and resets that happen once.

use std::sync::Arc;

use tidemill_group::{Declare, GroupError, MAX_RESETS, Release, Released, Reset, ResetOutcome, Topics};
use tidemill_types::{Claim, GroupConfig};

use crate::harness::*;

fn claim(uid: &str, owner: &str) -> Claim {
    Claim { uid: uid.into(), owner: owner.into() }
}

fn declare(w: &mut World, claim: Claim, from: Option<&str>) -> Result<bool, GroupError> {
    let d =
        Declare { group: group(), claim, from_uid: from.map(str::to_owned), topics: [name("orders")].into() };
    let outcome = w.c.declare(d, w.now);
    w.took(outcome)
}

fn release(w: &mut World, uid: &str, delete: bool) -> Result<Released, GroupError> {
    let outcome = w.c.release(&Release { group: group(), uid: uid.into(), delete });
    w.took(outcome)
}

fn once(id: &str, offset: i64) -> Reset {
    Reset { once: Some((id.into(), "earliest".into())), set: vec![(p(0), committed(offset))], ..reset() }
}

#[test]
fn one_object_wins_and_the_others_are_told_which() {
    let mut w = World::new(2);
    assert_eq!(declare(&mut w, claim("1", "ConsumerGroup a/x"), None), Ok(true));
    assert_eq!(declare(&mut w, claim("1", "ConsumerGroup a/x"), None), Ok(false), "nothing is written twice");
    let other = || claim("2", "ConsumerGroup a/y");
    let lost = GroupError::Claimed { owner: "ConsumerGroup a/x".into() };
    assert_eq!(declare(&mut w, other(), None), Err(lost.clone()));
    assert_eq!(declare(&mut w, other(), Some("9")), Err(lost));
    let held = Some(claim("1", "ConsumerGroup a/x"));
    assert_eq!(release(&mut w, "2", true), Ok(Released::NotHolder(held)));
    // Made anew under its name it is the same owner.
    assert_eq!(declare(&mut w, claim("3", "ConsumerGroup a/x"), None), Ok(true));
    // And one whose object is gone is followed.
    assert_eq!(declare(&mut w, other(), Some("3")), Ok(true));
    w.fail_over(orders(2));
    assert_eq!(w.c.group(&group()).unwrap().declared.claim, Some(other()));
    assert_eq!(release(&mut w, "2", false), Ok(Released::Done));
    assert_eq!(release(&mut w, "2", false), Ok(Released::NotHolder(None)));
    assert_eq!(declare(&mut w, claim("4", "ConsumerGroup a/z"), None), Ok(true));
}

#[test]
fn a_declared_group_is_not_forgotten_and_a_deleted_one_is_gone() {
    let mut w = World::new(2);
    declare(&mut w, claim("1", "o"), None).unwrap();
    let week = 7 * 24 * 3_600 * 1_000;
    let effects = w.c.expire_offsets(w.now.wall_ms + 9 * week);
    assert!(effects.is_empty());
    let a = w.join("a");
    assert_eq!(release(&mut w, "1", true), Err(GroupError::NotEmpty { members: 1 }));
    w.leave(&a).unwrap();
    let deleted = w.c.delete(&group());
    assert_eq!(
        w.took(deleted),
        Err(GroupError::Claimed { owner: "o".into() }),
        "the object would bring it back"
    );
    w.reset(once("r", 3)).unwrap();
    assert_eq!(release(&mut w, "1", true), Ok(Released::Done));
    assert_eq!(release(&mut w, "1", true), Ok(Released::Absent));
    w.fail_over(orders(2));
    assert!(w.c.is_empty());
    // A group of that name is a new one.
    assert_eq!(w.reset(once("r", 1)), Ok(ResetOutcome::Done));
}

const DAY_MS: i64 = 86_400_000;

/// The offset of partition 0 after the group has been idle for `days`.
fn offset_after(w: &mut World, days: i64) -> Option<i64> {
    let effects = w.c.expire_offsets(w.now.wall_ms + days * DAY_MS);
    w.wrote(effects);
    w.offset(p(0))
}

#[test]
fn a_declared_group_keeps_its_offsets_also_after_its_claim_is_released() {
    for topics in [vec![name("orders")], Vec::new()] {
        let mut w = World::new(2);
        let topics = topics.into_iter().collect();
        w.commit_from_kafka(p(0), 40);
        let outcome =
            w.c.declare(Declare { group: group(), claim: claim("1", "o"), from_uid: None, topics }, w.now);
        w.took(outcome).unwrap();
        assert_eq!(offset_after(&mut w, 8), Some(40));
        assert_eq!(release(&mut w, "1", false), Ok(Released::Done));
        w.fail_over(orders(2));
        assert_eq!(offset_after(&mut w, 3_650), Some(40));

        // A new group with the same name has the default retention.
        let deleted = w.c.delete(&group());
        w.took(deleted).unwrap();
        w.commit_from_kafka(p(0), 5);
        assert_eq!([offset_after(&mut w, 6), offset_after(&mut w, 7)], [Some(5), None]);
    }
}

#[test]
fn a_configured_retention_applies_to_a_declared_group() {
    let mut w = World::new(2);
    declare(&mut w, claim("1", "o"), None).unwrap();
    let config =
        GroupConfig { offsets_retention_ms: Some(30 * DAY_MS.unsigned_abs()), ..GroupConfig::default() };
    let effects = w.c.set_config(&group(), Some(Arc::new(config)), w.now);
    w.wrote(effects);
    w.commit(None, p(0), 40).unwrap();
    assert_eq!([offset_after(&mut w, 29), offset_after(&mut w, 30)], [Some(40), None]);
    assert_eq!(w.c.group(&group()).unwrap().declared.claim, Some(claim("1", "o")));
}

#[test]
fn offsets_do_not_expire_while_their_group_is_held() {
    let mut w = World::new(2);
    w.commit(None, p(0), 40).unwrap();
    for (hold, expected) in [(Some("1".to_owned()), Some(40)), (None, None)] {
        let mut config = GroupConfig { offsets_retention_ms: Some(1), ..GroupConfig::default() };
        config.settings.set(tidemill_types::hold::RESTORE_HOLD, hold);
        let effects = w.c.set_config(&group(), Some(Arc::new(config)), w.now);
        w.wrote(effects);
        assert_eq!(offset_after(&mut w, 30), expected);
    }
}

#[test]
fn a_group_without_a_configuration_keeps_its_offsets_in_a_held_topic() {
    let mut w = World::new(2);
    w.commit_from_kafka(p(0), 40);
    for (is_held, expected) in [(true, Some(40)), (false, None)] {
        let mut topics = Topics::clone(&orders(2));
        topics.set_held(p(0).topic, is_held);
        w.fail_over(topics.into());
        assert_eq!(offset_after(&mut w, 30), expected);
    }
}

#[test]
fn a_declared_reset_happens_once_whoever_asks_again() {
    let mut w = World::new(2);
    assert_eq!(w.reset(once("r1", 3)), Ok(ResetOutcome::Done));
    w.commit(None, p(0), 7).unwrap();
    w.fail_over(orders(2));
    assert_eq!(w.reset(once("r1", 3)), Ok(ResetOutcome::Already));
    assert_eq!(w.offset(p(0)), Some(7), "it moved nothing");
    assert_eq!(w.reset(once("r2", 4)), Ok(ResetOutcome::Done));
    // Back to the older id, as after a revert: it was carried out, it is not again.
    assert_eq!(w.reset(once("r1", 3)), Ok(ResetOutcome::Already));
    assert_eq!(w.offset(p(0)), Some(4));
    // A new owner changes nothing about that.
    declare(&mut w, claim("1", "o"), None).unwrap();
    release(&mut w, "1", false).unwrap();
    declare(&mut w, claim("2", "p"), None).unwrap();
    assert_eq!(w.reset(once("r2", 3)), Ok(ResetOutcome::Already));
    // Members or not: what is done is done.
    w.join("a");
    assert_eq!(w.reset(once("r2", 3)), Ok(ResetOutcome::Already));
}

#[test]
fn a_reset_waits_for_members_or_removes_them() {
    let mut w = World::new(2);
    let a = w.join("a");
    w.commit(Some(("a", a.epoch)), p(0), 9).unwrap();
    assert_eq!(w.reset(once("r1", 3)), Err(GroupError::NotEmpty { members: 1 }));
    assert_eq!(w.reset(Reset { evict: true, ..once("r1", 3) }), Ok(ResetOutcome::Done));
    w.check();
    // What the member still does is void: its commit would undo the reset.
    assert!(w.commit(Some(("a", a.epoch)), p(0), 10).is_err());
    assert!(w.beat(&a).is_err());
    assert_eq!(w.offset(p(0)), Some(3));
    let again = w.join("a");
    assert!(again.epoch > a.epoch && indexes(&again.assigned) == [0, 1]);
    w.fail_over(orders(2));
    assert_eq!(w.offset(p(0)), Some(3));
}

#[test]
fn the_memory_of_resets_is_bounded() {
    let mut w = World::new(1);
    for i in 0..MAX_RESETS + 3 {
        w.reset(once(&format!("r{i}"), 1)).unwrap();
    }
    let resets = &w.c.group(&group()).unwrap().declared.resets;
    assert_eq!((resets.len(), resets[0].id.as_str()), (MAX_RESETS, "r3"));
    for bad in [String::new(), "x".repeat(250)] {
        let r = Reset { once: Some((bad, "earliest".into())), ..reset() };
        assert!(matches!(w.reset(r), Err(GroupError::Invalid { field: "id", .. })));
    }
}
