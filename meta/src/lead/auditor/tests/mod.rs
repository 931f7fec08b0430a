//! The auditor's decisions against the real state machine: what it proposes is applied, and the end is what was wished.

mod balance;
mod cluster;
mod drains;
mod read_only;
mod room;
mod spread;
mod stalled;

use std::time::Duration;

use tidemill_ledger::{BookieTable, core::repair::Verdict};
use tidemill_proto::meta::CapacityReport;
use tidemill_types::{
    BookieState, EntryId, EntryRange, LedgerId, LedgerState, MemberId, MemberRole, PartitionId, TopicId,
    Version,
    gate::{Cause, Guard},
    meta::{Command, CreateLedger, EnsembleChange, RepairOutcome, Reply},
};
use uuid::Uuid;

use self::cluster::Cluster;
use super::{
    compare::Compared,
    divergence::Divergence,
    findings::Finding,
    pass::{Memory, Settings, members},
};
use crate::lead::placement::Capacity;

const BROKER: u128 = 100;
const P: PartitionId = PartitionId { topic: TopicId(1), index: 0 };

fn id(n: u128) -> MemberId {
    MemberId(Uuid::from_u128(n))
}

fn s(n: u64) -> Duration {
    Duration::from_secs(n)
}

fn memory() -> Memory {
    Memory::new(Settings {
        grace: s(60),
        lost_after: s(3_600),
        per_bookie: 2,
        compare_every: s(1_000),
        balance_min_bytes: Some(8 << 20),
    })
}

/// The report of a bookie that does not pack, with 1 GiB free.
fn disks(gib: u64) -> Capacity {
    Capacity {
        report: CapacityReport {
            total_bytes: gib << 30,
            copy_room_bytes: Some(900 << 20),
            ..CapacityReport::default()
        },
        free_bytes: 1 << 30,
    }
}

fn all(first: i64) -> Vec<EntryId> {
    vec![EntryId(first)]
}

/// What a look brings that began just now.
fn looked_at(c: &Cluster, ledger: LedgerId, verdict: Verdict) -> Finding {
    let record = c.record(ledger);
    let as_of = members(&record, &BookieTable::from_members(c.state.members()));
    Finding::Looked { record: Box::new(record), as_of, verdict }
}

#[test]
fn a_lost_member_is_replaced_and_may_be_retired() {
    let mut c = Cluster::new();
    let mut m = memory();
    let l = c.ledger(&[1, 2, 3]);
    c.close(l, vec![]);
    assert_eq!(c.pass(&mut m, s(0)).report.ledgers, 0);
    c.expire(3);
    c.set(3, BookieState::Lost);
    let pass = c.pass(&mut m, s(1));
    assert_eq!((pass.commands.len(), pass.report.ledgers), (1, 1));
    assert_eq!(c.record(l).repair.unwrap().target, id(4));
    let pass = c.pass(&mut m, s(2));
    assert_eq!((pass.commands.len(), pass.report.in_progress), (0, 1), "one at a time");
    c.finish(l, RepairOutcome::Replaced { from: id(3), fragments: all(0) });
    assert_eq!(c.ensemble(l), [id(1), id(2), id(4)]);
    assert_eq!(c.pass(&mut m, s(3)).report.ledgers, 0);
    assert_eq!(c.state.named_count(id(3)), 0);
    c.set(3, BookieState::Retired);
}

#[test]
fn another_leader_goes_on_and_a_dead_worker_loses_its_repair() {
    let mut c = Cluster::new();
    let l = c.ledger(&[1, 2, 3]);
    c.close(l, vec![]);
    c.expire(3);
    c.set(3, BookieState::Lost);
    c.pass(&mut memory(), s(0));
    c.expire(4);
    let mut m = memory();
    assert!(c.pass(&mut m, s(0)).commands.is_empty(), "a worker that was just seen away may come back");
    c.pass(&mut m, s(31));
    assert_eq!(c.record(l).repair, None, "taken from it");
    let pass = c.pass(&mut m, s(32));
    assert_eq!((pass.commands.len(), pass.report.stuck), (0, 1), "nobody else could take the copies");
    c.bookie(5, "");
    c.pass(&mut m, s(33));
    assert_eq!(c.record(l).repair.unwrap().target, id(5));
}

#[test]
fn a_repair_that_was_given_up_waits_and_takes_another_target() {
    let mut c = Cluster::new();
    let mut m = memory();
    c.bookie(5, "");
    let l = c.ledger(&[1, 2, 3]);
    c.close(l, vec![]);
    c.expire(3);
    c.set(3, BookieState::Lost);
    c.pass(&mut m, s(0));
    let first = c.record(l).repair.unwrap().target;
    c.finish(l, RepairOutcome::Abandoned);
    assert!(c.pass(&mut m, Duration::from_millis(10)).commands.is_empty(), "not at once");
    c.pass(&mut m, s(2));
    assert_ne!(c.record(l).repair.unwrap().target, first);
}

#[test]
fn owners_get_the_grace_to_roll_before_their_ledger_is_recovered() {
    for state in [BookieState::Draining, BookieState::Lost] {
        let mut c = Cluster::new();
        let mut m = memory();
        let l = c.ledger(&[1, 2, 3]);
        if state == BookieState::Lost {
            c.expire(3);
        }
        c.set(3, state);
        assert!(c.pass(&mut m, s(0)).recoveries.is_empty());
        assert!(c.pass(&mut m, s(59)).recoveries.is_empty());
        let pass = c.pass(&mut m, s(60));
        assert_eq!(pass.recoveries.len(), 1);
        assert!(c.pass(&mut m, s(61)).recoveries.is_empty(), "once at a time");
        m.found(Finding::Recovered { ledger: l, done: Ok(()) }, &pass.table, s(62));
        c.close(l, vec![]);
        c.pass(&mut m, s(63));
        assert_eq!(c.record(l).repair.unwrap().target, id(4), "then its copies move");
    }
}

#[test]
fn a_ledger_without_a_live_owner_is_closed_after_the_grace() {
    let mut c = Cluster::new();
    let mut m = memory();
    c.ledger(&[1, 2, 3]);
    assert!(c.pass(&mut m, s(0)).recoveries.is_empty());
    c.expire(BROKER);
    assert!(c.pass(&mut m, s(1)).recoveries.is_empty());
    assert_eq!(c.pass(&mut m, s(61)).recoveries.len(), 1);
}

/// An open ledger in which bookie 4 has replaced bookie 3, which lacks the entries in `under`.
fn after_ensemble_change(c: &mut Cluster, under: Vec<EntryRange>) -> LedgerId {
    let ledger = c.ledger(&[1, 2, 3]);
    let change = EnsembleChange {
        ledger,
        version: c.record(ledger).version,
        first_entry: EntryId(5),
        ensemble: vec![id(1), id(2), id(4)],
        replaced: vec![(2, id(3))],
        under,
    };
    c.broker(Command::ChangeEnsemble(change));
    ledger
}

#[test]
fn an_under_replicated_ledger_that_its_owner_keeps_open_is_closed_and_verified() {
    let mut c = Cluster::new();
    let mut m = memory();
    let l = after_ensemble_change(&mut c, vec![EntryRange { first: EntryId(3), last: EntryId(4) }]);
    let pass = c.pass(&mut m, s(0));
    assert_eq!((pass.recoveries.len(), pass.report.ledgers), (0, 1));
    assert!(c.pass(&mut m, s(59)).recoveries.is_empty());
    let pass = c.pass(&mut m, s(60));
    assert_eq!(pass.recoveries.len(), 1);
    c.close(l, vec![]);
    m.found(Finding::Recovered { ledger: l, done: Ok(()) }, &pass.table, s(61));
    assert_eq!(c.pass(&mut m, s(62)).looks.len(), 1);
    let checked = m.found(looked_at(&c, l, Verdict::Complete), &pass.table, s(63)).unwrap();
    c.lead(checked);
    assert!(c.record(l).fragments.iter().all(|f| f.under.is_empty()));
}

#[test]
fn a_changed_ledger_stays_open_if_it_is_complete_or_one_of_its_bookies_is_down() {
    for complete in [true, false] {
        let mut c = Cluster::new();
        let mut m = memory();
        if complete {
            after_ensemble_change(&mut c, vec![]);
        } else {
            after_ensemble_change(&mut c, vec![EntryRange { first: EntryId(3), last: EntryId(4) }]);
            c.expire(4);
        }
        c.pass(&mut m, s(0));
        assert!(c.pass(&mut m, s(600)).recoveries.is_empty(), "complete: {complete}");
    }
}

#[test]
fn what_is_under_is_looked_at_and_cleared_only_by_a_whole_pass() {
    let mut c = Cluster::new();
    let mut m = memory();
    let l = c.ledger(&[1, 2, 3]);
    c.close(l, vec![EntryRange { first: EntryId(3), last: EntryId(4) }]);
    let pass = c.pass(&mut m, s(0));
    assert_eq!(pass.looks.len(), 1);
    let looked = |c: &Cluster, verdict| looked_at(c, l, verdict);
    assert_eq!(m.found(looked(&c, Verdict::Unknown), &pass.table, s(0)), None);
    assert!(c.pass(&mut m, s(0)).looks.is_empty(), "not at once again");
    assert_eq!(c.pass(&mut m, s(5)).looks.len(), 1);
    let verdict = Verdict::Lacks { bookie: id(2), limbo_count: 0 };
    let start = m.found(looked(&c, verdict), &pass.table, s(5)).unwrap();
    c.lead(start);
    c.finish(l, RepairOutcome::Filled);
    assert!(!c.record(l).fragments[0].under.is_empty(), "a repair clears nothing");
    assert_eq!(c.pass(&mut m, s(90)).looks.len(), 1);
    let checked = m.found(looked(&c, Verdict::Complete), &pass.table, s(91)).unwrap();
    c.lead(checked);
    assert!(c.record(l).fragments[0].under.is_empty());
    assert_eq!(c.pass(&mut m, s(200)).report.ledgers, 0);
}

/// A member that nobody could replace comes back from the dead, without what was written meanwhile.
#[test]
fn what_a_lost_member_lacks_stays_noted_until_it_was_asked() {
    let mut c = Cluster::new();
    let mut m = memory();
    c.expire(4);
    c.set(4, BookieState::Lost);
    let l = c.ledger(&[1, 2, 3]);
    c.close(l, vec![EntryRange { first: EntryId(3), last: EntryId(4) }]);
    c.expire(3);
    c.set(3, BookieState::Lost);
    let pass = c.pass(&mut m, s(0));
    assert_eq!((pass.looks.len(), pass.report.stuck), (1, 1));
    let looked = |c: &Cluster, verdict| looked_at(c, l, verdict);
    assert_eq!(m.found(looked(&c, Verdict::Complete), &pass.table, s(0)), None, "one was not asked");
    let pass = c.pass(&mut m, s(90));
    assert_eq!((pass.looks.len(), pass.report.ledgers), (0, 1), "nothing new, and still to do");

    let before = looked(&c, Verdict::Complete);
    c.comes_back(3);
    let pass = c.pass(&mut m, s(91));
    assert_eq!(pass.looks.len(), 1, "it is asked at once");
    assert_eq!(m.found(before, &pass.table, s(91)), None, "a look that began before did not ask it");
    let checked = m.found(looked(&c, Verdict::Complete), &pass.table, s(92)).unwrap();
    c.lead(checked);
    assert_eq!(c.pass(&mut m, s(200)).report.ledgers, 0);
}

/// Seed 103 of the simulated clusters: the leader could not commit it, and the ledger stayed unchecked for as long as it led.
#[test]
fn a_check_that_was_not_written_is_made_again() {
    let mut c = Cluster::new();
    let mut m = memory();
    let l = c.ledger(&[1, 2, 3]);
    c.close(l, vec![EntryRange { first: EntryId(3), last: EntryId(4) }]);
    let pass = c.pass(&mut m, s(0));
    let complete = |c: &Cluster| looked_at(c, l, Verdict::Complete);
    let lost = m.found(complete(&c), &pass.table, s(0));
    assert!(matches!(lost, Some(Command::MarkChecked { .. })));
    assert!(c.pass(&mut m, s(0)).looks.is_empty(), "it may be on its way");
    let pass = c.pass(&mut m, s(5));
    assert_eq!((pass.looks.len(), pass.report.ledgers), (1, 1));
    let written = m.found(complete(&c), &pass.table, s(5)).unwrap();
    c.lead(written);
    assert_eq!(c.pass(&mut m, s(90)).report.ledgers, 0);
}

#[test]
fn closed_ledgers_grow_to_the_copies_that_the_topic_wants() {
    let mut c = Cluster::new();
    let mut m = memory();
    let l = c.ledger(&[1, 2]);
    assert_eq!(c.pass(&mut m, s(0)).report.ledgers, 0, "its writer's as long as it is open");
    c.close(l, vec![]);
    c.pass(&mut m, s(1));
    let target = c.record(l).repair.unwrap().target;
    c.finish(l, RepairOutcome::Grown { fragments: all(0) });
    assert_eq!(c.ensemble(l), [id(1), id(2), target]);
    assert_eq!(c.pass(&mut m, s(2)).report.ledgers, 0);
}

#[test]
fn ledgers_that_nobody_can_link_any_more_are_removed() {
    let mut c = Cluster::new();
    let mut m = memory();
    let epoch = c.state.partition(P).unwrap().epoch;
    let create = CreateLedger { partition: P, epoch, ensemble: vec![id(1), id(2)], ack_quorum: 2 };
    let Reply::Ledger(spare) = c.broker(Command::CreateLedger(create)) else { panic!() };
    assert!(c.pass(&mut m, s(0)).commands.is_empty(), "of the current epoch");
    c.expire(BROKER);
    c.open(BROKER, MemberRole::Broker, "");
    c.acquire();
    assert_eq!(c.pass(&mut m, s(1)).report.unlinked, 1);
    assert_eq!(c.state.ledger(spare.id), None);
    assert_eq!(c.pass(&mut m, s(2)).report.unlinked, 0);
}

#[test]
fn one_bookie_or_one_zone_is_given_up_by_itself_and_no_more() {
    let lost = |zones: [&str; 4], gone: &[u128]| {
        let mut c = Cluster::new();
        for (n, zone) in (1..=4).zip(zones) {
            c.expire(n);
            c.open(n, MemberRole::Bookie, zone);
        }
        let mut m = memory();
        c.pass(&mut m, s(0));
        for n in gone {
            c.expire(*n);
        }
        c.pass(&mut m, s(10));
        assert!(c.pass(&mut m, s(3_600)).commands.is_empty(), "not a second before its time");
        c.pass(&mut m, s(3_610));
        let is_lost = |n: &u128| c.state.member(id(*n)).unwrap().state == BookieState::Lost;
        (1..=4).filter(is_lost).collect::<Vec<u128>>()
    };
    assert_eq!(lost(["", "", "", ""], &[2]), [2]);
    assert_eq!(lost(["", "", "", ""], &[2, 3]), [0; 0], "a person should look");
    assert_eq!(lost(["a", "a", "b", "b"], &[1, 2]), [1, 2]);
    assert_eq!(lost(["a", "a", "b", "b"], &[2, 3]), [0; 0]);
}

#[test]
fn rare_passes_queue_more_comparisons() {
    let mut c = Cluster::new();
    for _ in 0..150 {
        let l = c.ledger(&[1, 2, 3]);
        c.close(l, vec![]);
    }
    assert_eq!([0, 1, 20, 600].map(|secs| c.pass(&mut memory(), s(secs)).compares.len()), [2, 2, 40, 128]);
}

#[test]
fn closed_ledgers_are_compared_again_and_again() {
    let mut c = Cluster::new();
    let mut m = memory();
    let l = c.ledger(&[1, 2, 3]);
    assert!(c.pass(&mut m, s(0)).compares.is_empty(), "an open one has no end");
    c.close(l, vec![]);
    let pass = c.pass(&mut m, s(1));
    assert_eq!(pass.compares.len(), 1);
    assert!(c.pass(&mut m, s(2)).compares.is_empty(), "once at a time");
    let same = Compared::Same { copies: 30 };
    let found = |c: &Cluster, compared| Finding::Compared { record: Box::new(c.record(l)), compared };
    assert_eq!(m.found(found(&c, same.clone()), &pass.table, s(3)), None);
    assert!(c.pass(&mut m, s(1_002)).compares.is_empty());
    assert_eq!(c.pass(&mut m, s(1_003)).compares.len(), 1);
    let lacks = Compared::Lacks { bookie: id(2), limbo_count: 0 };
    let start = m.found(found(&c, lacks), &pass.table, s(1_004)).unwrap();
    c.lead(start);
    assert_eq!(c.record(l).repair.unwrap().target, id(2), "what is missing is filled up");
    assert_eq!(m.found(found(&c, third_differs()), &pass.table, s(1_005)), None, "an alarm, never a choice");
    assert_eq!(c.pass(&mut m, s(1_006)).report.divergent, 1);
    m.found(found(&c, same), &pass.table, s(1_007));
    assert_eq!(c.pass(&mut m, s(1_008)).report.divergent, 0, "somebody mended it");
}

fn third_differs() -> Compared {
    let digests = [(id(1), Some(7)), (id(2), Some(7)), (id(3), Some(8))];
    Compared::Differs(vec![Divergence::new(EntryId(1), digests)])
}

#[test]
fn a_divergent_ledger_is_compared_again_as_soon_as_it_is_repaired() {
    let (mut c, mut m) = (Cluster::new(), memory());
    let l = c.ledger(&[1, 2, 3]);
    c.close(l, vec![]);
    let table = c.pass(&mut m, s(0)).table;
    let found = |c: &Cluster, compared| Finding::Compared { record: Box::new(c.record(l)), compared };
    let look = |c: &mut Cluster, m: &mut Memory, now| {
        let pass = c.pass(m, s(now));
        (pass.compares.len(), pass.report.divergent)
    };
    m.found(found(&c, third_differs()), &table, s(1));
    assert_eq!(look(&mut c, &mut m, 2), (0, 1));

    c.expire(3);
    c.set(3, BookieState::Lost);
    assert_eq!(look(&mut c, &mut m, 3), (0, 1));
    c.finish(l, RepairOutcome::Replaced { from: id(3), fragments: all(0) });
    assert_eq!(look(&mut c, &mut m, 4), (1, 1), "the repair may have copied the damage");
    m.found(found(&c, Compared::Unknown), &table, s(5));
    assert_eq!(look(&mut c, &mut m, 6), (0, 1), "a failed comparison is not repeated at once");
    assert_eq!(look(&mut c, &mut m, 605), (1, 1));
    m.found(found(&c, Compared::Same { copies: 30 }), &table, s(606));
    assert_eq!(look(&mut c, &mut m, 607), (0, 0));
}

#[test]
fn a_deleted_ledger_is_not_divergent() {
    let (mut c, mut m) = (Cluster::new(), memory());
    let l = c.ledger(&[1, 2, 3]);
    c.close(l, vec![]);
    let table = c.pass(&mut m, s(0)).table;
    m.found(Finding::Compared { record: Box::new(c.record(l)), compared: third_differs() }, &table, s(1));
    assert_eq!(c.pass(&mut m, s(2)).report.divergent, 1);
    c.broker(Guard::default().permit(Cause::Request).unwrap().delete_topic(P.topic));
    assert_eq!(c.pass(&mut m, s(3)).report.divergent, 0);
}

#[test]
fn work_per_bookie_is_bounded() {
    let mut c = Cluster::new();
    let mut m = memory();
    let ledgers: Vec<LedgerId> = (0..5)
        .map(|_| {
            let l = c.ledger(&[1, 2, 3]);
            c.close(l, vec![]);
            l
        })
        .collect();
    c.expire(3);
    c.set(3, BookieState::Lost);
    assert_eq!(c.pass(&mut m, s(0)).commands.len(), 2);
    assert_eq!(c.pass(&mut m, s(1)).commands.len(), 0);
    let mut now = 2;
    while c.state.named_count(id(3)) > 0 {
        let busy = ledgers.iter().find(|l| c.record(**l).repair.is_some()).copied().unwrap();
        c.finish(busy, RepairOutcome::Replaced { from: id(3), fragments: all(0) });
        c.pass(&mut m, s(now));
        now += 1;
        assert!(c.state.repairs(None).count() <= 2);
    }
    assert!(
        ledgers
            .iter()
            .all(|l| c.record(*l).state == LedgerState::Closed && c.record(*l).version > Version(1))
    );
}
