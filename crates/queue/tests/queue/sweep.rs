//! A sweep visits only the queues that may have something to do.

use tidemill_queue::{Action, Message, Now, Options, Store, keys};
use tidemill_types::{GroupName, PartitionId, TopicId};

use crate::world::{LEASE_MS, World};

fn visited(store: &mut Store) -> Vec<String> {
    let mut names = Vec::new();
    store.sweep(|name, _| names.push(name.to_string()));
    names
}

#[test]
fn a_sweep_skips_queues_until_they_are_used_or_woken() {
    let [a, b] = ["a", "b"].map(|name| GroupName::new(name).unwrap());
    let (id, now, mut store) =
        (PartitionId { topic: TopicId(1), index: 0 }, Now::default(), Store::default());
    store.open(&a, id, false, (0, 0), now);
    store.open(&b, id, false, (0, 0), now);
    assert_eq!([visited(&mut store), visited(&mut store)], [["a", "b"], ["a", "b"]]);
    assert_eq!(visited(&mut store), [""; 0]);

    store.partition_mut(&b, id).unwrap().index(&[Message::default()], 0, 1, &Options::default(), now);
    assert_eq!(store.sweep(|_, _| {}).len(), 1, "its events are taken");
    assert_eq!(visited(&mut store), ["b"]);
    assert_eq!(visited(&mut store), [""; 0], "a message that only waits needs no visit");
    store.wake(&a);
    assert_eq!(visited(&mut store), ["a"]);
    store.wake_all();
    assert_eq!(visited(&mut store), ["a", "b"]);
}

#[test]
fn the_next_visit_is_at_the_end_of_the_first_delay_or_lease() {
    let mut w = World::new(false, &[]);
    w.send_plain(1);
    assert_eq!(w.next_visit_ms(), None);
    let grant = w.receive(1)[0];
    assert_eq!(w.next_visit_ms(), Some(LEASE_MS.into()));
    w.send(&[Message { delay_ms: Some(700), ..Message::default() }]);
    assert_eq!(w.next_visit_ms(), Some(700));
    w.pass(700);
    assert_eq!(w.next_visit_ms(), Some((LEASE_MS - 700).into()));
    w.settle(grant, Action::Acknowledge).unwrap();
    assert_eq!(w.next_visit_ms(), None);
}

#[test]
fn a_leased_message_that_has_expired_hides_no_later_expiry() {
    let mut w = World::new(false, &[(keys::TTL, "5000")]);
    w.send(&[Message { ttl_ms: Some(100), ..Message::default() }]);
    assert_eq!(w.next_visit_ms(), Some(100));
    assert_eq!(w.receive(1).len(), 1);
    w.pass(2_000);
    w.send_plain(1);
    assert_eq!(w.next_visit_ms(), Some(3_000));
    w.pass(3_000);
    assert_eq!(w.next_visit_ms(), Some(2_000));
    w.pass(2_000);
    assert!(!w.queue().contains(1));
    assert_eq!(w.next_visit_ms(), Some((LEASE_MS - 7_000).into()));
}

#[test]
fn a_dead_letter_is_visited_until_it_has_moved() {
    let mut w = World::new(false, &[(keys::DEAD_LETTER_TOPIC, "dead")]);
    w.send_plain(1);
    let grant = w.receive(1)[0];
    let before = w.whole().fingerprint();
    w.settle(grant, Action::Reject { error: None }).unwrap();
    assert_eq!(w.next_visit_ms(), Some(0));
    assert_ne!(w.whole().fingerprint(), before);
}
