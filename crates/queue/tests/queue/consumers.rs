//! Consumers, their credit, and the leases that they hold.

use std::collections::BTreeSet;

use tidemill_queue::{Action, CONSUMERS, Message, Polled, Record, Refusal, Role, Store, Taken, keys};
use tidemill_types::SessionId;

use crate::{
    links::{ANY, Broker, LIVE_AT, PLAIN},
    world::{LEASE_MS, RELEASE, World, in_group, offsets},
};

const NONE: [u64; 0] = [];

fn with_priority(priority: i32) -> Role {
    Role::Consumer { priority, exclusive: false }
}

fn send(w: &mut World, count: usize) {
    w.send_plain(count);
    w.dispatch();
}

fn end_sessions(w: &mut World, live: &[u64], revision: u64) -> bool {
    let (live, options, now): (BTreeSet<_>, _, _) =
        (live.iter().copied().map(SessionId).collect(), w.options.clone(), w.now);
    let is_decided = w.whole().end_sessions(&live, revision, &options, now);
    w.dispatch();
    is_decided
}

fn expire(w: &mut World, after_ms: u64) -> bool {
    w.pass(after_ms);
    let (options, now) = (w.options.clone(), w.now);
    w.whole().expire(&options, now)
}

#[test]
fn consumers_on_all_brokers_take_turns_within_their_prefetch() {
    let (mut w, mut a, mut b) = (World::new(false, &[]), Broker::new(1), Broker::new(2));
    a.consume(&mut w, 1, PLAIN, 2);
    b.consume(&mut w, 1, PLAIN, 3);
    send(&mut w, 1);
    send(&mut w, 6);
    assert_eq!((a.offsets(&mut w, 1), b.offsets(&mut w, 1)), (vec![0, 2], vec![1, 3, 4]));
    a.settle(&mut w, 2, Action::Acknowledge);
    assert_eq!(a.take(&mut w, 1), [(5, 1)]);
    b.settle(&mut w, 1, RELEASE);
    assert_eq!(b.take(&mut w, 1), [(1, 2)], "a requeue keeps the place and counts");
}

#[test]
fn a_dead_letter_frees_one_credit() {
    let (mut w, mut a) = (World::new(false, &[(keys::DEAD_LETTER_TOPIC, "dead")]), Broker::new(1));
    send(&mut w, 5);
    a.consume(&mut w, 1, PLAIN, 1);
    assert_eq!(a.offsets(&mut w, 1), [0]);
    a.settle(&mut w, 0, Action::Reject { error: None });
    w.apply(a.sent.last().unwrap());
    assert_eq!((a.offsets(&mut w, 1), w.queue().counts().in_flight), (vec![1], 1));
}

#[test]
fn a_lower_priority_gets_only_what_a_higher_one_has_no_credit_for() {
    let (mut w, mut a) = (World::new(false, &[]), Broker::new(1));
    a.consume(&mut w, 1, with_priority(-1), ANY);
    a.consume(&mut w, 2, with_priority(7), 2);
    send(&mut w, 3);
    assert_eq!((a.offsets(&mut w, 2), a.offsets(&mut w, 1)), (vec![0, 1], vec![2]));
}

#[test]
fn an_exclusive_consumer_is_alone_also_after_a_failover() {
    let (mut w, mut a, mut b) = (World::new(false, &[]), Broker::new(1), Broker::new(2));
    let exclusive = Role::Consumer { priority: 0, exclusive: true };
    assert_eq!(a.consume(&mut w, 1, PLAIN, ANY), None);
    assert_eq!(b.consume(&mut w, 1, exclusive, ANY), Some(Refusal::Exclusive));
    a.cancel(&mut w, 1);
    assert_eq!(b.consume(&mut w, 2, exclusive, ANY), None);
    let at = w.snapshot();
    w.log.drain(..at);
    w.fail_over();
    assert_eq!(a.consume(&mut w, 2, PLAIN, ANY), Some(Refusal::Exclusive));
    assert_eq!(w.whole().consumer_count(), 1);
}

#[test]
fn a_single_active_consumer_hands_over_when_it_leaves_or_has_settled_for_a_higher_priority() {
    let (mut w, mut a) = (World::new(false, &[(keys::SINGLE_ACTIVE_CONSUMER, "true")]), Broker::new(1));
    a.consume(&mut w, 1, PLAIN, 1);
    a.consume(&mut w, 2, PLAIN, 1);
    send(&mut w, 4);
    assert_eq!((a.offsets(&mut w, 1), a.offsets(&mut w, 2)), (vec![0], vec![]));
    a.cancel(&mut w, 1);
    assert_eq!(a.offsets(&mut w, 2), [1]);
    a.consume(&mut w, 3, with_priority(1), 1);
    assert_eq!(a.offsets(&mut w, 3), NONE);
    a.settle(&mut w, 1, Action::Acknowledge);
    assert_eq!((a.offsets(&mut w, 2), a.offsets(&mut w, 3)), (vec![], vec![2]));
}

#[test]
fn leases_have_no_timer_survive_a_failover_and_end_with_their_session() {
    let (mut w, mut a, mut b) = (World::new(false, &[]), Broker::new(1), Broker::new(2));
    a.consume(&mut w, 1, PLAIN, 3);
    send(&mut w, 1);
    assert_eq!(a.offsets(&mut w, 1), [0]);
    send(&mut w, 1);
    w.pass(1_000 * LEASE_MS);
    w.fail_over();
    send(&mut w, 2);
    assert_eq!(a.take(&mut w, 1), [(1, 1), (2, 1)], "what was on its way arrives once");
    a.settle(&mut w, 0, Action::Acknowledge);

    b.consume(&mut w, 1, PLAIN, ANY);
    assert!(!end_sessions(&mut w, &[2], LIVE_AT - 1), "this metadata is older than the session");
    assert_eq!(b.offsets(&mut w, 1), NONE);
    assert!(end_sessions(&mut w, &[2], LIVE_AT));
    assert_eq!((b.take(&mut w, 1), w.whole().consumer_count()), (vec![(1, 2), (2, 2), (3, 2)], 1));
}

#[test]
fn a_log_that_ends_after_the_end_of_a_session_leaves_no_lease() {
    let (mut w, mut a) = (World::new(false, &[]), Broker::new(1));
    a.consume(&mut w, 1, PLAIN, ANY);
    send(&mut w, 2);
    end_sessions(&mut w, &[], LIVE_AT);
    w.log.pop();
    w.fail_over();
    assert_eq!(offsets(&w.receive(9)), [0, 1]);
}

#[test]
fn what_a_cancelled_consumer_has_not_seen_returns_without_counting() {
    let (mut w, mut a) = (World::new(false, &[]), Broker::new(1));
    a.consume(&mut w, 1, PLAIN, ANY);
    send(&mut w, 1);
    assert_eq!(a.offsets(&mut w, 1), [0]);
    send(&mut w, 1);
    a.sync(&mut w);
    send(&mut w, 1);
    a.cancel(&mut w, 1);
    w.fail_over();
    w.apply(&a.sent[0]);
    assert_eq!(w.whole().consumer_count(), 0, "a late update is ignored");
    assert_eq!(w.receive(9).iter().map(|g| (g.offset, g.deliveries)).collect::<Vec<_>>(), [(1, 1), (2, 1)]);
    a.settle(&mut w, 0, Action::Acknowledge);
    assert!(a.link.is_idle() && !w.queue().contains(0));
}

#[test]
fn a_get_takes_one_message_even_if_its_update_is_repeated() {
    let (mut w, mut a) = (World::new(false, &[(keys::AUTO_DELETE, "true")]), Broker::new(1));
    assert_eq!(a.consume(&mut w, 1, Role::Get, 1), Some(Refusal::Empty));
    send(&mut w, 3);
    a.consume(&mut w, 2, Role::Get, 1);
    w.fail_over();
    let repeated = w.apply(a.sent.last().unwrap());
    assert_eq!((repeated.available, repeated.refused), (2, vec![]));
    assert_eq!(a.take(&mut w, 2), [(0, 1)]);
    a.cancel(&mut w, 2);
    assert!(!expire(&mut w, 2 * LEASE_MS), "a get is no consumer");
    assert_eq!(w.queue().counts().in_flight, 1);
}

#[test]
fn a_surplus_returns_in_order_and_an_outdated_poll_is_dropped() {
    let (mut w, mut a) = (World::new(true, &[]), Broker::new(1));
    a.consume(&mut w, 1, PLAIN, ANY);
    w.send(&[in_group(1); 3]);
    w.dispatch();
    let poll = a.link.poll();
    let Some(Polled::Leases(leases)) = w.whole().poll(&poll, 9) else { panic!("no leases") };
    assert!(a.link.accept(&poll, leases[0], Some((1, 1))));
    a.link.set_cap(1, 0);
    assert_eq!(a.link.take(1), Taken::Nothing);
    a.update(&mut w);
    assert!(!a.link.accept(&poll, leases[1], Some((1, 1))));
    assert_eq!(w.queue().counts().in_flight, 0);
    a.link.set_cap(1, ANY);
    assert_eq!(a.take(&mut w, 1), [(0, 1), (1, 1), (2, 1)]);
}

#[test]
fn a_client_that_does_not_read_gets_a_few_megabytes() {
    let (mut w, mut a) = (World::new(false, &[]), Broker::new(1));
    a.message_bytes = 1 << 20;
    a.consume(&mut w, 1, PLAIN, ANY);
    send(&mut w, 50);
    a.sync(&mut w);
    assert_eq!(w.queue().counts().in_flight, 4);
    assert_eq!((a.offsets(&mut w, 1), a.take(&mut w, 1)), (vec![0, 1, 2, 3], vec![(4, 1), (5, 1)]));
}

#[test]
fn a_consumer_gets_only_what_its_broker_has_memory_for_but_always_one_message() {
    let (mut w, mut a) = (World::new(false, &[]), Broker::new(1));
    a.link.add(1, PLAIN, ANY, ANY);
    a.link.limit_memory(1, 0);
    send(&mut w, 50);
    assert!(a.link.is_starved(1));
    assert_eq!((a.offsets(&mut w, 1), a.offsets(&mut w, 1)), (vec![0], vec![1]));
    a.sync(&mut w);
    assert!(!a.link.is_starved(1));
    a.link.limit_memory(1, 2 * a.message_bytes);
    assert_eq!((a.offsets(&mut w, 1), a.offsets(&mut w, 1)), (vec![2], vec![3, 4, 5]));
}

#[test]
fn a_purged_message_gives_its_credit_back() {
    let (mut w, mut a) = (World::new(false, &[]), Broker::new(1));
    a.consume(&mut w, 1, PLAIN, 1);
    send(&mut w, 2);
    w.run(|queue, _, now| queue.purge(1, now, crate::permit()));
    assert_eq!(a.offsets(&mut w, 1), [1]);
}

#[test]
fn with_a_time_to_live_of_0_only_a_waiting_consumer_gets_a_message() {
    for (settings, ttl_ms) in [(&[(keys::TTL, "0")][..], None), (&[][..], Some(0))] {
        let (mut w, mut a) = (World::new(false, settings), Broker::new(1));
        let message = Message { ttl_ms, ..Message::default() };
        w.send(&[message]);
        a.consume(&mut w, 1, PLAIN, 1);
        w.send(&[message; 2]);
        w.dispatch();
        assert_eq!(a.offsets(&mut w, 1), [1]);
        a.settle(&mut w, 1, RELEASE);
        assert_eq!((a.offsets(&mut w, 1), w.queue().counts().tally.expired), (vec![], 3));
    }
}

#[test]
fn a_queue_is_abandoned_when_its_last_consumer_leaves() {
    let (mut w, mut a, mut b) =
        (World::new(false, &[(keys::AUTO_DELETE, "true")]), Broker::new(1), Broker::new(2));
    assert!(!expire(&mut w, LEASE_MS), "it has had no consumer");
    a.consume(&mut w, 1, PLAIN, ANY);
    b.consume(&mut w, 1, PLAIN, ANY);
    a.cancel(&mut w, 1);
    assert!(!expire(&mut w, 0));
    end_sessions(&mut w, &[1], LIVE_AT);
    w.fail_over();
    assert!(expire(&mut w, 0));
    assert_eq!(w.next_visit_ms(), Some(0));
    assert_eq!(a.consume(&mut w, 2, PLAIN, ANY), Some(Refusal::Deleted));
}

#[test]
fn a_queue_expires_only_while_nobody_uses_it() {
    let (mut w, mut a) = (World::new(false, &[(keys::EXPIRES, "100")]), Broker::new(1));
    assert!(!expire(&mut w, 0) && !expire(&mut w, 99));
    assert_eq!(w.next_visit_ms(), Some(1));
    w.receive(1);
    assert!(!expire(&mut w, 99));
    a.consume(&mut w, 1, PLAIN, ANY);
    assert!(!expire(&mut w, 1_000));
    a.cancel(&mut w, 1);
    assert!(!expire(&mut w, 99) && expire(&mut w, 1));
    let (options, now) = (w.options.clone(), w.now);
    assert!(!w.whole().renew(&options, now));
}

#[test]
fn a_restored_queue_has_no_consumers_and_none_of_their_leases() {
    let (mut old, mut a) = (World::new(false, &[]), Broker::new(1));
    a.consume(&mut old, 1, PLAIN, ANY);
    send(&mut old, 2);
    let saved = old.store.snapshot(None, usize::MAX).0.into_iter().map(|record| (record, 2)).collect();
    let mut new = World { store: Store::default(), log: Vec::new(), ..old };
    new.log = new.store.adopt(saved, new.now).iter().map(|record| record.encode().unwrap()).collect();
    new.fail_over();
    assert_eq!((new.whole().consumer_count(), offsets(&new.receive(9))), (0, vec![0, 1]));
}

#[test]
fn the_events_of_consumers_have_their_bytes() {
    let (mut w, mut a) = (World::new(false, &[(keys::AUTO_DELETE, "true")]), Broker::new(9));
    a.consume(&mut w, 4, Role::Consumer { priority: -1, exclusive: true }, ANY);
    w.snapshot();
    a.cancel(&mut w, 4);
    end_sessions(&mut w, &[], LIVE_AT);
    w.log.retain(|bytes| Record::decode(bytes).unwrap().partition == CONSUMERS);
    let head = [1, 1, b'q', 0, 1];
    let events: [&[u8]; 4] = [
        &[2, 19, 0, 0, 9, 5, 1, 19, 2, 4, 1, 1],
        &[1, 19, 5, 1, 0, 9, 5, 1, 1, 4, 1, 1, 0],
        &[3, 19, 0, 0, 9, 5, 2, 19, 3, 1, 4, 19, 4, 1],
        &[1, 19, 1, 0],
    ];
    assert_eq!(w.log, events.map(|events| [&head[..], events].concat()));
}
