//! Bookies whose disks hang.

use tidemill_types::{
    BookieState,
    meta::{Command, ControlAction, ControlCommand},
};

use super::{Cluster, id, memory, s};

fn control(c: &mut Cluster, action: ControlAction) {
    c.lead(Command::Control(ControlCommand { epoch: None, action }));
}

fn set_stalled(c: &mut Cluster, n: u128, stalled: bool) {
    let session = c.state.member(id(n)).unwrap().session.unwrap();
    control(c, ControlAction::SetStalled { bookie: id(n), session, stalled });
}

fn with_stalled(bookies: &[u128]) -> Cluster {
    let mut c = Cluster::new();
    control(&mut c, ControlAction::RaiseFeatureLevel { level: tidemill_metadata::FEATURE_LEVEL });
    for n in bookies {
        set_stalled(&mut c, *n, true);
    }
    c
}

fn lost(c: &Cluster) -> Vec<u128> {
    (1..=4).filter(|n| c.state.member(id(*n)).unwrap().state == BookieState::Lost).collect()
}

#[test]
fn a_bookie_that_stays_stalled_is_declared_lost_and_repaired() {
    let (mut c, mut m) = (with_stalled(&[]), memory());
    let ledger = c.ledger(&[1, 2, 3]);
    c.close(ledger, vec![]);
    set_stalled(&mut c, 3, true);
    c.pass(&mut m, s(0));
    c.pass(&mut m, s(3_599));
    assert!(lost(&c).is_empty());
    c.pass(&mut m, s(3_600));
    assert_eq!(lost(&c), [3]);
    c.pass(&mut m, s(3_601));
    assert_eq!(c.record(ledger).repair.unwrap().target, id(4));
}

#[test]
fn a_recovery_restarts_the_time_and_a_kill_does_not() {
    let (mut c, mut m) = (with_stalled(&[2]), memory());
    c.pass(&mut m, s(0));
    set_stalled(&mut c, 2, false);
    c.pass(&mut m, s(100));
    set_stalled(&mut c, 2, true);
    c.pass(&mut m, s(200));
    c.expire(2);
    c.pass(&mut m, s(3_799));
    assert!(lost(&c).is_empty());
    c.pass(&mut m, s(3_800));
    assert_eq!(lost(&c), [2]);
}

#[test]
fn stalls_on_several_nodes_are_not_given_up_and_do_not_hold_back_a_dead_bookie() {
    let (mut c, mut m) = (with_stalled(&[2, 3]), memory());
    c.pass(&mut m, s(0));
    c.pass(&mut m, s(3_600));
    assert!(lost(&c).is_empty());
    c.expire(3);
    c.pass(&mut m, s(3_601));
    assert_eq!(lost(&c), [3]);
}
