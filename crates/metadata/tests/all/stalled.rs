//! `SetStalled`: the metadata stores that a bookie's disk hangs.

use tidemill_metadata::{State, needed_level};
use tidemill_types::meta::{Command, ControlAction, ControlCommand, Rejection};
use tidemill_types::{MemberRole, SessionId};

use crate::harness::*;

pub(crate) fn action(bookie: u32, session: SessionId, stalled: bool) -> ControlAction {
    ControlAction::SetStalled { bookie: member(bookie), session, stalled }
}

fn stall(bookie: u32, session: SessionId) -> Command {
    Command::Control(ControlCommand { epoch: None, action: action(bookie, session, true) })
}

#[test]
fn the_mark_survives_a_snapshot_and_ends_with_a_recovery_or_with_the_session() {
    let mut c = Cluster::controlled();
    let session = c.session(1);
    c.control(crate::nodes::action(1, 100, "a"));
    c.control(ControlAction::AnnounceRestart { member: member(1), restarting: true });
    c.lead(stall(1, session));
    assert!(c.member(1).stalled && !c.member(1).is_working());
    let read = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(read.member(member(1)), Some(c.member(1)));
    c.control(action(1, session, false));
    assert!(c.member(1).is_working());

    c.lead(stall(1, session));
    c.expire(1);
    assert!(!c.member(1).stalled);
    c.open(1, MemberRole::Bookie, 100);
    assert_conflict(&c.no(SessionId::NONE, stall(1, session)), "has ended");
    assert!(c.member(1).is_working());
}

#[test]
fn it_needs_level_18_and_a_bookie() {
    let mut c = Cluster::new();
    let (bookie, broker) = (stall(1, c.session(1)), stall(11, c.session(11)));
    assert_eq!(needed_level(&bookie), 18);
    c.control(ControlAction::RaiseFeatureLevel { level: 17 });
    assert_eq!(c.no(SessionId::NONE, bookie), Rejection::FeatureLevel { needed: 18, level: 17 });
    c.control(ControlAction::RaiseFeatureLevel { level: 18 });
    assert!(matches!(c.no(SessionId::NONE, broker), Rejection::NotFound { .. }));
}
