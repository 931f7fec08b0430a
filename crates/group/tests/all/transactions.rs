//! Offsets that are committed inside a transaction.

use tidemill_group::{
    Commit, Coordinator, Enrolment, GroupError, Staged,
    log::{self, Key, Record, Value},
};

use crate::harness::*;

const PRODUCER: i64 = 7;

fn request(member: Option<(&str, u64)>, offsets: &[(u32, i64)]) -> Commit {
    let offsets = offsets.iter().map(|(index, offset)| (p(*index), committed(*offset))).collect();
    Commit { group: group(), member: member.map(|(m, epoch)| (id(m), epoch)), number: 0, offsets }
}

fn enrolment(number: u64, guard: u64) -> Enrolment {
    Enrolment { producer_id: PRODUCER, producer_epoch: 0, number, guard, member_optional: false }
}

fn stage(w: &mut World, number: u64, commit: Commit) -> Result<bool, GroupError> {
    let guard = w.c.guard_staging(&commit, PRODUCER)?;
    let outcome = w.c.stage(commit, enrolment(number, guard), w.now);
    w.took(outcome)
}

fn end(w: &mut World, number: u64, commit: bool) {
    let effects = w.c.end_transaction(&group(), PRODUCER, number, commit, w.now);
    w.wrote(effects);
}

/// The committed offset of partition 0 and whether it is unstable. Also checks that the log, its compacted form and a snapshot
/// all give the state in memory.
fn offset(w: &World) -> (Option<i64>, bool) {
    let last_of_key = |(i, r): &(usize, &Record)| w.log[i + 1..].iter().all(|later| later.key != r.key);
    let compacted = w.log.iter().enumerate().filter(last_of_key).map(|(_, r)| r.clone()).collect();
    for records in [w.log.clone(), compacted, w.c.snapshot(None, usize::MAX).0] {
        let mut replayed = Coordinator::default();
        records.iter().for_each(|record| replayed.replay(record));
        assert!(replayed.states().eq(w.c.states()));
    }
    let found = w.c.fetch(&group(), None, Some(&[p(0)])).unwrap();
    (found[0].1.as_ref().map(|c| c.offset), w.c.is_unstable(&group(), Some(p(0))))
}

#[test]
fn staged_offsets_count_only_after_a_commit_marker() {
    let mut w = World::new(2);
    assert_eq!(stage(&mut w, 1, request(None, &[(0, 5)])), Ok(true));
    assert_eq!((offset(&w), w.c.is_unstable(&group(), Some(p(1)))), ((None, true), false));
    end(&mut w, 1, false);
    assert_eq!(offset(&w), (None, false));

    assert_eq!(stage(&mut w, 2, request(None, &[(0, 6)])), Ok(true));
    assert_eq!(stage(&mut w, 2, request(None, &[(1, 9)])), Ok(true));
    end(&mut w, 1, false);
    assert_eq!(offset(&w), (None, true), "a repeated marker changes nothing");
    end(&mut w, 2, true);
    assert_eq!(offset(&w), (Some(6), false));
    assert_eq!(w.c.group(&group()).unwrap().offsets[&p(1)].offset, 9);
}

#[test]
fn bug_17_a_transaction_takes_effect_at_its_marker_and_holds_off_expiry() {
    let mut w = World::new(1);
    w.configure(tidemill_types::GroupConfig { offsets_retention_ms: Some(1), ..Default::default() });
    w.commit(None, p(0), 1).unwrap();
    stage(&mut w, 1, request(None, &[(0, 5)])).unwrap();
    w.commit(None, p(0), 9).unwrap();
    assert!(w.c.expire_offsets(i64::MAX).is_empty());
    assert_eq!(w.c.delete(&group()).answer, Err(GroupError::Unstable));
    assert_eq!(w.c.reset(reset(), w.now).answer.unwrap_err(), GroupError::Unstable);
    assert_eq!(offset(&w), (Some(9), true));
    end(&mut w, 1, true);
    assert_eq!(offset(&w), (Some(5), false));
    let effects = w.c.expire_offsets(i64::MAX);
    w.wrote(effects);
    assert_eq!(offset(&w), (None, false));
}

/// Staged offsets are an ordinary keyed record, and the marker leaves a tombstone for it.
#[test]
fn bug_18_transactions_leave_one_record_per_key_after_compaction() {
    let mut w = World::new(1);
    for number in 1..=100_u32 {
        stage(&mut w, number.into(), request(None, &[(0, number.into())])).unwrap();
        end(&mut w, number.into(), number % 2 == 1);
    }
    let compacted: std::collections::BTreeMap<_, _> = w.log.iter().map(|r| (&r.key, &r.value)).collect();
    let live: Vec<_> =
        compacted.into_iter().filter(|(_, value)| value.is_some()).map(|(key, _)| key.clone()).collect();
    assert_eq!(live, [Key::Group(group()), Key::Offset(group(), p(0))]);
    assert_eq!(offset(&w), (Some(99), false));
}

#[test]
fn a_marker_voids_the_guard() {
    let mut w = World::new(1);
    let late = request(None, &[(0, 5)]);
    let guard = w.c.guard_staging(&late, PRODUCER).unwrap();
    end(&mut w, 1, false);
    w.c.guard_staging(&late, PRODUCER).unwrap();
    assert_eq!(w.c.stage(late, enrolment(1, guard), w.now).answer, Ok(false));
    assert_eq!(offset(&w), (None, false));
}

#[test]
fn a_stale_member_or_one_bad_offset_stages_nothing() {
    let mut w = World::new(1);
    let a = w.join("a");
    let member = Some(("a", a.epoch));
    assert!(matches!(stage(&mut w, 1, request(member, &[(0, 5), (1, 5)])), Err(GroupError::Fenced { .. })));
    assert!(matches!(stage(&mut w, 1, request(member, &[(0, -1)])), Err(GroupError::Invalid { .. })));
    assert!(matches!(stage(&mut w, 1, request(None, &[(0, 5)])), Err(GroupError::NotEmpty { .. })));
    // The member leaves while the transaction coordinator is being asked.
    let commit = request(member, &[(0, 5)]);
    let guard = w.c.guard_staging(&commit, PRODUCER).unwrap();
    w.leave(&a).unwrap();
    assert_eq!(w.c.stage(commit, enrolment(1, guard), w.now).answer, Err(GroupError::UnknownMember));
    assert_eq!(offset(&w), (None, false));

    w.join("b");
    let optional = Enrolment { member_optional: true, ..enrolment(1, guard) };
    assert_eq!(w.c.stage(request(None, &[(0, 5)]), optional, w.now).answer, Ok(true));
}

#[test]
fn a_kafka_member_stages_partitions_that_nobody_owns_but_not_those_of_others() {
    let mut w = World::new(1);
    w.join("a");
    let b = w.join("b");
    let guard = w.c.guard_staging(&request(None, &[(0, 5)]), PRODUCER).unwrap();
    let optional = Enrolment { member_optional: true, ..enrolment(1, guard) };
    let mut staged = |index| w.c.stage(request(Some(("b", b.epoch)), &[(index, 5)]), optional, w.now).answer;
    assert!(matches!(staged(0), Err(GroupError::Fenced { .. })));
    assert_eq!(staged(1), Ok(true));
}

#[test]
fn staged_offsets_keep_their_bytes() {
    let staged =
        Staged { producer_epoch: 1, number: 3, staged_ms: 4, offsets: [(p(2), committed(5))].into() };
    let record = Record { key: Key::Staged(group(), PRODUCER), value: Some(Value::Staged(staged)) };
    let (key, value) = log::encode(&record).unwrap();
    assert_eq!(key, b"\x01\x04\x07billing\x0e");
    assert_eq!(value.as_deref(), Some(&[1, 5, 2, 3, 8, 1, 1, 2, 10, 1, 0, 0][..]));
    assert_eq!(log::decode(&key, value.as_deref()).unwrap(), record);
}
