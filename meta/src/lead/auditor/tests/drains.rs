//! The order, the targets and the estimate of a drain.

use tidemill_proto::meta::DrainStatus;
use tidemill_types::{BookieState, LedgerId, MemberRole, meta::RepairOutcome};

use super::{Cluster, Memory, all, disks, id, memory, s};

/// Finishes the repairs that are running, as replacements of bookie 1.
pub(super) fn finish_all(c: &mut Cluster) {
    let running: Vec<LedgerId> = c.state.repairs(None).map(|l| l.id).collect();
    for ledger in running {
        c.finish(ledger, RepairOutcome::Replaced { from: id(1), fragments: all(0) });
    }
}

pub(super) fn status_of_first(c: &mut Cluster, m: &mut Memory, now: u64) -> DrainStatus {
    c.pass(m, s(now)).placement.drains.remove(0)
}

#[test]
fn a_drain_fills_the_emptiest_bookies_of_its_zone() {
    for (on_neighbour, expected) in [(12, [120, 120, 0]), (0, [60, 60, 0])] {
        let (mut c, mut m) = (Cluster::in_zones("abcaab"), memory());
        for first in std::iter::repeat_n(1, 12).chain(std::iter::repeat_n(4, on_neighbour)) {
            c.stored(&[first, 2, 3], 10);
        }
        c.set(1, BookieState::Draining);
        for now in 0..12 {
            c.pass(&mut m, s(now));
            finish_all(&mut c);
        }
        assert_eq!([4, 5, 6].map(|n| c.mib_on(n)), expected);
    }
}

#[test]
fn the_ledgers_with_the_fewest_replicas_go_first() {
    let (mut c, mut m) = (Cluster::in_zones("abcab"), memory());
    let ledgers = [2, 2, 2, 5].map(|second| c.stored(&[1, second, 3], 1));
    c.expire(5);
    c.set(1, BookieState::Draining);
    c.pass(&mut m, s(0));
    assert_eq!(ledgers.map(|l| c.record(l).repair.is_some()), [true, false, false, true]);
}

#[test]
fn a_drain_leaves_its_zone_only_after_a_long_absence_or_several_failures() {
    let draining = || {
        let mut c = Cluster::in_zones("abcab");
        let ledger = c.stored(&[1, 2, 3], 1);
        c.set(1, BookieState::Draining);
        (c, memory(), ledger)
    };
    let (mut c, mut m, ledger) = draining();
    c.expire(4);
    assert_eq!([0, 59, 60].map(|now| c.pass(&mut m, s(now)).commands.len()), [0, 0, 1]);
    assert_eq!(c.record(ledger).repair.unwrap().target, id(5));

    let (mut c, mut m, ledger) = draining();
    let targets = [0, 10, 20, 30].map(|now| {
        c.pass(&mut m, s(now));
        let target = c.record(ledger).repair.unwrap().target;
        c.finish(ledger, RepairOutcome::Abandoned);
        target
    });
    assert_eq!(targets, [4, 4, 4, 5].map(id));
}

#[test]
fn the_estimate_follows_the_receivers_and_becomes_the_progress() {
    let (mut c, mut m) = (Cluster::in_zones("abca"), memory());
    for _ in 0..4 {
        c.stored(&[1, 2, 3], 100);
    }
    let assumed = status_of_first(&mut c, &mut m, 0);
    assert_eq!((assumed.draining, assumed.measured, assumed.remaining_ms), (false, false, 4_000));
    m.drains.open_bytes.insert(id(1), 100 << 20);
    assert_eq!(status_of_first(&mut c, &mut m, 0).remaining_ms, 5_000);
    m.drains.open_bytes.clear();

    let report = |limit| {
        let mut capacity = disks(1);
        capacity.report.copy_bytes_per_second = 200 << 20;
        capacity.report.copy_limit_bytes_per_second = limit;
        capacity
    };
    for (limit, expected_ms) in [(0, 2_000), (10 << 20, 40_000)] {
        m.capacities.insert(id(4), report(limit));
        let estimate = status_of_first(&mut c, &mut m, 1);
        assert_eq!((estimate.measured, estimate.remaining_ms), (true, expected_ms));
    }

    c.set(1, BookieState::Draining);
    c.pass(&mut m, s(2));
    finish_all(&mut c);
    let half = status_of_first(&mut c, &mut m, 3);
    assert_eq!((half.draining, half.moved_bytes, half.remaining_bytes), (true, 200 << 20, 200 << 20));
    assert_eq!((half.remaining_ms, half.stalled), (20_000, false));
    assert!(status_of_first(&mut c, &mut m, 303).stalled);
}

#[test]
fn a_drain_continues_when_its_receiver_has_restarted() {
    let (mut c, mut m) = (Cluster::in_zones("abcab"), memory());
    let ledger = c.stored(&[1, 2, 3], 1);
    c.set(1, BookieState::Draining);
    c.expire(4);
    assert!(c.pass(&mut m, s(0)).commands.is_empty());
    c.open(4, MemberRole::Bookie, "a");
    c.pass(&mut m, s(5));
    assert_eq!(c.record(ledger).repair.unwrap().target, id(4));
}
