use tidemill_broker_base::api::{PartitionAction, PartitionUpdate};
use tidemill_types::TopicId;

use super::*;

const A: PartitionId = partition(0);
const B: PartitionId = partition(1);
pub(super) const WINDOW: usize = 4_000;
pub(super) const WAIT: Duration = Duration::from_secs(10);
/// The size of every record.
pub(super) const SIZE: usize = 100;

pub(super) const fn partition(index: u32) -> PartitionId {
    PartitionId { topic: TopicId(1), index }
}

/// Delivers `count` records from the partition's next offset on.
pub(super) fn deliver(a: &mut Assignments, id: PartitionId, count: i64) {
    let next = a.slot(id).unwrap().next.0;
    let items: Vec<_> = (1..=count).map(|n| (Offset(next + n), SIZE)).collect();
    a.deliver(id, Offset(next + count), &items);
}

pub(super) fn update(assignment: u64, processed: i64, action: Option<PartitionAction>) -> PartitionUpdate {
    PartitionUpdate { assignment, processed: Some(Offset(processed)), action, ..PartitionUpdate::default() }
}

/// `count` partitions whose assignments have the ids from 1 on, and five delivered records each.
fn reading(count: u32, now: Instant) -> Assignments {
    let mut a = Assignments::new(WINDOW, Some(WAIT));
    let grants: Vec<Grant> = (0..count).map(|index| (partition(index), 1)).collect();
    a.assign(&grants, &[], now);
    for grant in &grants {
        a.start(*grant, Offset(0), None);
    }
    while !a.take_notices().assigned.is_empty() {}
    for (id, _) in grants {
        deliver(&mut a, id, 5);
    }
    a
}

fn apply(a: &mut Assignments, update: &PartitionUpdate, now: Instant) {
    a.update(0, update, now, 1).unwrap();
}

/// Runs the commit that is due, and returns its offsets.
fn commit(a: &mut Assignments, outcome: CommitOutcome, now: Instant) -> Vec<i64> {
    let due = a.take_commit(now);
    for offset in &due {
        a.committed(*offset, outcome, now);
    }
    due.iter().map(|commit| commit.offset.0).collect()
}

#[test]
fn a_stuck_partition_holds_a_quarter_of_the_window_and_a_back_off_frees_that() {
    let now = Instant::now();
    let mut a = reading(2, now);
    deliver(&mut a, A, 5);
    assert_eq!((a.room(A, Offset(10)), a.room(B, Offset(5)), a.free_bytes()), (None, Some(500), 2_500));
    apply(&mut a, &update(1, 2, Some(PartitionAction::BackOff)), now);
    assert_eq!((a.room(A, Offset(2)), a.slot(A).unwrap().rewinds, a.free_bytes()), (None, 1, 3_500));

    a.changes = Changes::default();
    apply(&mut a, &update(1, 2, Some(PartitionAction::Resume)), now);
    assert!(a.changes.room && a.slot(A).unwrap().is_behind);
    assert_eq!((a.room(A, Offset(10)), a.room(A, Offset(2))), (None, Some(1_000)));
    deliver(&mut a, A, 2);
    assert_eq!(a.room(A, Offset(4)), None, "it gets one delivery until it advances");
    // The client can report a record that it had received before the back-off.
    apply(&mut a, &update(1, 7, None), now);
    assert_eq!(a.room(A, Offset(7)), Some(1_000));
}

#[test]
fn a_full_window_stops_every_partition_until_one_advances() {
    let now = Instant::now();
    let mut a = reading(8, now);
    assert_eq!(a.room(A, Offset(5)), Some(0));
    apply(&mut a, &update(2, 3, None), now);
    assert_eq!(a.room(A, Offset(5)), Some(300));
}

#[test]
fn only_changed_partitions_are_committed_after_a_delay_and_again_after_a_failure() {
    let now = Instant::now();
    let mut a = reading(2, now);
    apply(&mut a, &update(1, 3, None), now);
    apply(&mut a, &update(1, 2, None), now);
    assert!(commit(&mut a, CommitOutcome::Durable, now).is_empty());
    assert_eq!(commit(&mut a, CommitOutcome::Failed, now + COMMIT_DELAY), [3]);
    assert_eq!(a.take_notices(), Notices::default());
    assert_eq!(commit(&mut a, CommitOutcome::Durable, now + COMMIT_DELAY + COMMIT_RETRY), [3]);
    assert_eq!((a.take_notices().committed, a.commit_at()), (BTreeMap::from([(1, Offset(3))]), None));
}

#[test]
fn a_revoked_partition_is_held_until_its_last_progress_is_durable() {
    let now = Instant::now();
    let mut a = reading(2, now);
    apply(&mut a, &update(2, 2, None), now);
    let running = a.take_commit(now + COMMIT_DELAY);
    for expected in [vec![2], vec![]] {
        a.assign(&[(A, 1)], &[(B, 1)], now);
        assert_eq!((a.take_notices().revoked, a.room(B, Offset(5))), (expected, None));
    }
    apply(&mut a, &update(2, 4, Some(PartitionAction::Release)), now);
    a.committed(running[0], CommitOutcome::Durable, now);
    assert_eq!(commit(&mut a, CommitOutcome::Failed, now), [4]);
    assert!(a.held().contains(&B));
    assert_eq!(commit(&mut a, CommitOutcome::Durable, now + COMMIT_RETRY), [4]);
    assert_eq!((a.held(), a.take_notices()), (BTreeSet::from([A]), Notices::default()));
}

#[test]
fn only_progress_in_a_revoked_partition_extends_its_time() {
    let now = Instant::now();
    let mut a = reading(2, now);
    a.assign(&[(A, 1)], &[(B, 1)], now);
    apply(&mut a, &update(2, 1, None), now + WAIT / 2);
    apply(&mut a, &update(1, 1, None), now + WAIT);
    a.assign(&[(A, 1)], &[(B, 1)], now + WAIT);
    a.expire(now + WAIT);
    assert!(a.take_notices().lost.is_empty());
    let late = now + WAIT / 2 + WAIT;
    a.expire(late);
    assert_eq!((a.take_notices().lost, a.held().len()), (vec![2], 2));
    apply(&mut a, &update(2, 5, Some(PartitionAction::Release)), late);
    assert_eq!(commit(&mut a, CommitOutcome::Refused, late), [1, 1]);
    assert_eq!(a.held(), BTreeSet::from([A]));
}

#[test]
fn a_partition_is_assigned_again_only_in_a_response_after_its_loss() {
    let now = Instant::now();
    let mut a = reading(1, now);
    a.assign(&[(A, 2)], &[], now);
    a.start((A, 1), Offset(9), None);
    a.start((A, 2), Offset(3), None);
    assert_eq!(a.take_notices(), Notices { lost: vec![1], ..Notices::default() });
    assert_eq!((a.room(A, Offset(3)), a.free_bytes()), (None, WINDOW));
    assert_eq!(a.take_notices().assigned, [(2, A, Offset(3), None)]);
}

#[test]
fn a_hand_over_loses_nothing_and_resumes_the_released_partitions_if_it_is_given_up() {
    let now = Instant::now();
    let mut a = reading(2, now);
    a.hand_over(true);
    assert_eq!(a.take_notices().revoked, [1, 2]);
    apply(&mut a, &update(1, 0, Some(PartitionAction::Release)), now);
    a.expire(now + 9 * WAIT);
    assert_eq!((a.take_notices(), a.unstarted()), (Notices::default(), vec![]));
    a.hand_over(false);
    assert_eq!(a.unstarted(), [(A, 1)]);
    // Now another member waits for it.
    a.assign(&[(A, 1)], &[(B, 1)], now);
    a.expire(now + WAIT);
    assert_eq!(a.take_notices(), Notices { lost: vec![2], ..Notices::default() });
}

#[test]
fn an_invalid_update_names_its_field() {
    let now = Instant::now();
    let mut a = reading(1, now);
    for (bad, field) in [
        (update(0, 0, None), "updates[3].assignment"),
        (update(2, 0, None), "updates[3].assignment"),
        (update(1, 6, None), "updates[3].processed"),
        (update(1, 5, Some(PartitionAction::Release)), "updates[3].action"),
    ] {
        assert_eq!(a.update(3, &bad, now, 1).unwrap_err().violation().unwrap().0, field);
    }
    assert!(a.uncommitted().is_empty());
}

#[test]
fn the_report_lists_the_longest_failure_first_and_forgets_a_partition_that_advances() {
    let now = Instant::now();
    let mut a = reading(1_100, now);
    let failure = |assignment, processed, failing| PartitionUpdate {
        failures: 2,
        error: "x".repeat(2_000),
        failing,
        ..update(assignment, processed, None)
    };
    apply(&mut a, &update(1, 0, Some(PartitionAction::Pause)), now);
    apply(&mut a, &update(2, 0, Some(PartitionAction::BackOff)), now);
    apply(&mut a, &failure(5, 0, false), now);
    apply(&mut a, &failure(4, 1, true), now + WAIT);
    apply(&mut a, &failure(3, 1, false), now + WAIT);
    apply(&mut a, &failure(5, 0, true), now + 2 * WAIT);
    let listed = |a: &Assignments| -> Vec<(u32, Option<u64>, bool)> {
        a.report()
            .partitions
            .into_iter()
            .map(|p| (p.id.index, p.failures.map(|f| f.count), p.paused))
            .collect()
    };
    assert_eq!(listed(&a), [(4, Some(4), false), (3, Some(2), false), (0, None, true)]);
    assert_eq!(a.report().failures, Some(HandlerFailures::new(8, &"x".repeat(1_024), 1)));
    apply(&mut a, &update(5, 1, None), now);
    assert_eq!(listed(&a).len(), 2);

    for assignment in 1..=1_100 {
        apply(&mut a, &failure(assignment, 0, true), now);
    }
    let all = a.report().partitions;
    let texts = all.iter().filter(|p| !p.failures.as_ref().unwrap().last_error.is_empty()).count();
    assert_eq!((all.len(), texts), (1_000, 32));
    a.leave(now);
    assert_eq!(a.report(), tidemill_group::HandlerReport::default());
}

const HOUR_MS: i64 = 3_600_000;

/// Reports failures of the record at offset 2 with a back-off, and returns whether its dead letter is due.
fn fail(a: &mut Assignments, calls: u32, now_ms: i64) -> bool {
    let failed = Some(tidemill_broker_base::api::FailedRecord { offset: Offset(2), calls, exhausted: false });
    let backs_off = PartitionUpdate { failed, ..update(1, 2, Some(PartitionAction::BackOff)) };
    a.update(0, &backs_off, Instant::now(), now_ms).unwrap();
    !a.take_due_letters().is_empty()
}

fn giving_up() -> Assignments {
    let mut a = reading(1, Instant::now());
    a.rule = Some(GiveUp::default());
    a
}

#[test]
fn a_record_is_given_up_after_an_hour_without_its_pauses_and_then_skipped() {
    let (mut a, now) = (giving_up(), Instant::now());
    assert!(!fail(&mut a, 100, 0));
    for (action, at_ms) in [(PartitionAction::Pause, 10), (PartitionAction::Resume, 20)] {
        a.update(0, &update(1, 2, Some(action)), now, at_ms).unwrap();
    }
    assert_eq!([fail(&mut a, 1, HOUR_MS + 9), fail(&mut a, 1, HOUR_MS + 10)], [false, true]);
    apply(&mut a, &update(1, 2, Some(PartitionAction::Resume)), now);
    assert_eq!((a.room(A, Offset(2)), a.take_skips(now).len()), (None, 0));
    a.letter_written(1, Ok(()), now);
    let skip = a.take_skips(now).remove(0);
    assert_eq!((skip.offset, skip.next_offset, skip.dead_letter), (Offset(2), Offset(3), true));
    apply(&mut a, &update(1, 3, None), now);
    assert!(a.report().partitions.is_empty() && a.room(A, Offset(3)).is_some());
}

#[test]
fn a_stored_clock_continues_and_nothing_is_given_up_without_a_rule() {
    let stored = tidemill_group::FailingRecord::after_failures(None, 2, 4, 0);
    for (mut a, is_due) in [(giving_up(), true), (reading(1, Instant::now()), false)] {
        a.adopt(A, stored);
        assert_eq!(fail(&mut a, 1, HOUR_MS), is_due);
    }
}
