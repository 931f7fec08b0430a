//! `LowerTime`: an administrator ends a wrong jump of the time.

use tidemill_metadata::needed_level;
use tidemill_types::meta::{Change, Command, ControlAction, ControlCommand, Rejection};
use tidemill_types::restore::{ImportId, ImportScope, RestoreCommand};
use tidemill_types::{SessionId, TopicId};

use crate::harness::*;

const NOW_MS: i64 = 2_000_000;
const AHEAD_MS: i64 = NOW_MS + 365 * 86_400_000;

fn lower(wall_ms: i64) -> Command {
    Command::Control(ControlCommand { epoch: None, action: ControlAction::LowerTime { wall_ms } })
}

fn delete(c: &mut Cluster) {
    let deletion = crate::permit().tombstone_topic(name("t"), None, 500);
    c.control(ControlAction::TombstoneTopics(vec![deletion]));
}

fn deadline(c: &Cluster) -> i64 {
    c.state.topic_control(TopicId(1)).unwrap().tombstone.as_ref().unwrap().purge_at_ms
}

#[test]
fn what_was_stamped_ahead_waits_from_the_new_time() {
    let mut c = Cluster::controlled();
    c.acquire(11, 0);
    let before = c.create(0);
    c.lead(Command::Tick { wall_ms: AHEAD_MS, jump: true });
    let during = c.create(0);
    let version = c.ledger(during).version;
    delete(&mut c);
    assert!(c.send(SessionId::NONE, lower(NOW_MS)).changes.contains(&Change::Time(NOW_MS)));
    assert_eq!((c.state.wall_ms(), c.state.jumped_ms(), deadline(&c)), (NOW_MS, NOW_MS, NOW_MS + 500));
    assert_eq!([before, during].map(|l| c.ledger(l).created_ms), [1_000_000, NOW_MS]);
    assert_eq!(c.ledger(during).version, version);
    c.lead(Command::Tick { wall_ms: NOW_MS + 10, jump: false });
    assert_eq!(c.state.wall_ms(), NOW_MS + 10);
}

#[test]
fn it_keeps_an_earlier_deadline_and_never_raises_the_time() {
    let mut c = Cluster::controlled();
    delete(&mut c);
    c.lead(Command::Tick { wall_ms: AHEAD_MS, jump: true });
    c.lead(lower(NOW_MS));
    assert_eq!(c.send(SessionId::NONE, lower(NOW_MS + 1)).changes, []);
    assert_eq!((c.state.wall_ms(), deadline(&c)), (NOW_MS, 1_000_500));
}

#[test]
fn a_hold_stays_and_ages_from_the_new_time() {
    let mut old = Cluster::controlled();
    old.lead(Command::Tick { wall_ms: AHEAD_MS, jump: true });
    delete(&mut old);
    old.state.prepare_quorum_restore(NOW_MS);
    let mut c = Cluster::empty();
    c.lead(Command::Init { cluster: CLUSTER });
    c.control(ControlAction::RaiseFeatureLevel { level: 19 });
    let bytes = old.state.snapshot().encode().unwrap();
    let id = ImportId::of(&bytes);
    c.lead(Command::Restore(RestoreCommand::Piece { id, index: 0, bytes }));
    c.lead(Command::Restore(RestoreCommand::Finish { id, scope: ImportScope::Quorum }));
    assert_eq!(c.state.holds().since_ms, Some(AHEAD_MS));
    c.lead(lower(NOW_MS));
    assert_eq!(c.state.holds().since_ms, Some(NOW_MS));
    assert!(c.state.is_purge_held(TopicId(1)));
}

#[test]
fn it_needs_level_19_and_a_time() {
    let mut c = Cluster::new();
    assert_eq!(needed_level(&lower(1)), 19);
    c.control(ControlAction::RaiseFeatureLevel { level: 18 });
    assert_eq!(c.no(SessionId::NONE, lower(1)), Rejection::FeatureLevel { needed: 19, level: 18 });
    c.control(ControlAction::RaiseFeatureLevel { level: 19 });
    assert_invalid(&c.no(SessionId::NONE, lower(0)), "wall_ms");
}
