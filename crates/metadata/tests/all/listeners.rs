//! `AdvertiseListeners`.

use tidemill_metadata::{State, needed_level};
use tidemill_types::meta::{
    Answer, Command, ControlAction, ControlAnswer, ControlCommand, ControlQuery, MemberSpec, Query,
    Rejection, Reply,
};
use tidemill_types::{BrokerListeners, Endpoint, MemberRole, SessionId, TopicConfig};

use crate::harness::*;

pub(crate) fn advertise(session: SessionId, listener: &str, port: u16) -> ControlAction {
    let addresses = [(listener.to_owned(), Endpoint { host: "localhost".into(), port })].into();
    ControlAction::AdvertiseListeners { session, addresses }
}

fn command(action: ControlAction) -> Command {
    Command::Control(ControlCommand { epoch: None, action })
}

pub(crate) fn records(state: &State) -> Vec<BrokerListeners> {
    match state.query(&Query::Control(ControlQuery::Listeners)) {
        Answer::Control(ControlAnswer::Listeners(records)) => records,
        other => panic!("{other:?}"),
    }
}

/// Opens a session for a broker, advertises a port and returns the broker's record.
fn start(c: &mut Cluster, n: u32, name: &str, port: u16) -> BrokerListeners {
    let spec = MemberSpec { name: name.into(), ..member_spec(n, MemberRole::Broker, u64::from(port)) };
    let Reply::Session { session, .. } = c.lead(Command::OpenSession(spec)) else { panic!() };
    c.control(advertise(session, "kafka", port));
    records(&c.state).into_iter().find(|record| record.member == member(n)).unwrap()
}

#[test]
fn ids_follow_names_and_survive_restarts_and_snapshots() {
    let mut c = Cluster::controlled();
    assert_eq!(start(&mut c, 21, "broker-1", 1).broker_id, 1);
    assert_eq!(start(&mut c, 22, "other-1", 2).broker_id, 0);
    assert_eq!(start(&mut c, 23, "plain", 3).broker_id, 2);
    c.expire(22);
    let restarted = start(&mut c, 22, "other-1", 4);
    assert_eq!((restarted.broker_id, restarted.addresses["kafka"].port), (0, 4));
    assert_eq!(restarted.session, c.session(22));
    let restored = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(records(&restored), records(&c.state));
}

#[test]
fn only_a_live_broker_advertises_and_only_from_level_9() {
    let mut old = Cluster::new();
    old.control(ControlAction::RaiseFeatureLevel { level: 8 });
    let s = old.session(11);
    assert_eq!(needed_level(&command(advertise(s, "kafka", 1))), 9);
    let too_low = Rejection::FeatureLevel { needed: 9, level: 8 };
    assert_eq!(old.no(s, command(advertise(s, "kafka", 1))), too_low);
    let heartbeats = || Command::CreateTopic {
        name: name("__debezium-heartbeat.db"),
        partitions: 1,
        config: TopicConfig::default(),
    };
    assert_eq!(old.no(s, heartbeats()), too_low);

    let mut c = Cluster::controlled();
    let (s, bookie) = (c.session(11), c.session(1));
    c.ok(s, heartbeats());
    assert_invalid(&c.no(s, command(advertise(s, "", 1))), "listener");
    assert!(matches!(c.no(s, command(advertise(bookie, "kafka", 1))), Rejection::Conflict { .. }));
    assert_eq!(c.no(s, command(advertise(SessionId(9_999), "kafka", 1))), Rejection::SessionExpired);
    assert_eq!(records(&c.state), []);
}
