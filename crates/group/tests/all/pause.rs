//! A paused group keeps its members, assigns them nothing, and can be reset once they have released their partitions.

use std::collections::BTreeSet;

use tidemill_group::{GroupError, Join, PAUSED_SETTING, Poll, PollAction, Reset};
use tidemill_types::GroupConfig;

use crate::harness::{World, committed, group, id, indexes, join, orders, p, reset, subscription};

fn paused() -> GroupConfig {
    let mut config = GroupConfig::default();
    config.settings.set(PAUSED_SETTING, Some("true".to_owned()));
    config
}

#[test]
fn a_reset_waits_for_the_release_and_keeps_the_members() {
    let mut w = World::new(2);
    let before = w.try_join(Join { incarnation: 1, ..join("a") }).unwrap();
    w.configure(paused());
    let rewind = || Reset { set: vec![(p(0), committed(1))], ..reset() };
    assert_eq!(w.reset(rewind()), Err(GroupError::Releasing { members: 1 }));
    let revoked = w.now_of("a");
    assert_eq!((indexes(&revoked.assigned), indexes(&revoked.revoking)), (vec![], vec![0, 1]));
    w.commit(Some(("a", before.epoch)), p(0), 9).unwrap();
    w.beat(&revoked).unwrap();

    w.reset(rewind()).unwrap();
    assert_eq!(w.try_join(Join { incarnation: 1, ..join("b") }).unwrap().assigned, []);
    w.configure(GroupConfig::default());
    w.fail_over(orders(2));
    assert_eq!(["a", "b"].map(|member| w.now_of(member).assigned.len()), [1, 1]);
    w.commit(Some(("a", before.epoch)), p(0), 9).unwrap_err();
    assert_eq!(w.offset(p(0)), Some(1));
}

#[test]
fn a_kafka_consumer_cannot_join() {
    let mut w = World::new(1);
    let poll = Poll {
        group: group(),
        member: id("k"),
        action: PollAction::Join { instance: None, client: String::new(), rebalance_ms: None },
        topics: Some(subscription().topics),
        pattern: None,
        owned: Some(BTreeSet::new()),
        zone: None,
    };
    w.configure(paused());
    assert_eq!(w.c.poll(poll.clone(), w.now).answer, Err(GroupError::Paused));
    w.configure(GroupConfig::default());
    w.c.poll(poll, w.now).answer.unwrap();
    assert!(w.c.group(&group()).unwrap().has_kafka_members());
}
