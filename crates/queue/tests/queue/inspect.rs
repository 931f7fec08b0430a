//! Pausing a queue, listing its messages and deleting chosen ones.

use tidemill_queue::{Action, Message, MessageState, Move, SkipReason, keys};

use crate::world::{LEASE_MS, PARTITION, World, in_group, offsets};

fn pause(w: &mut World, paused: bool) -> bool {
    w.store.queue_mut(&w.name).unwrap().set_paused(paused)
}

fn delete(w: &mut World, offset: u64) -> Result<(), SkipReason> {
    w.run(|queue, _, now| queue.delete(offset, now, crate::permit()))
}

/// Offset 0 is leased, 1 was rejected, 2 is delayed and 3 is available.
fn one_in_each_state() -> World {
    let mut w = World::new(false, &[(keys::DEAD_LETTER_TOPIC, "dead")]);
    w.run(|queue, _, now| queue.store_tally(now));
    let (plain, delayed) = (Message::default(), Message { delay_ms: Some(60_000), ..Message::default() });
    w.send(&[plain, plain, delayed, plain]);
    let grants = w.receive(2);
    w.settle(grants[1], Action::Reject { error: Some("boom".into()) }).unwrap();
    w
}

#[test]
fn a_paused_queue_takes_messages_and_settlements_and_leases_nothing() {
    let mut w = World::new(false, &[]);
    w.send_plain(2);
    let held = w.receive(2);
    assert_eq!([pause(&mut w, true), pause(&mut w, true)], [true, false]);
    w.send_plain(1);
    w.settle(held[0], Action::Acknowledge).unwrap();
    w.pass(LEASE_MS);
    assert_eq!(offsets(&w.receive(10)), [0_u64; 0]);
    assert_eq!(w.queue().counts().available, 2);
    assert!(pause(&mut w, false));
    assert_eq!(offsets(&w.receive(10)), [1, 2]);
}

#[test]
fn a_list_shows_every_state_and_changes_nothing() {
    let mut w = one_in_each_state();
    let listed = w.queue().list(0, 10);
    let found: Vec<_> =
        listed.iter().map(|m| (m.offset, m.state, m.deliveries, m.error.as_deref())).collect();
    assert_eq!(
        found,
        [
            (0, MessageState::Leased, 1, None),
            (1, MessageState::Moving, 1, Some("boom")),
            (2, MessageState::Delayed, 0, None),
            (3, MessageState::Available, 0, None),
        ]
    );
    assert_eq!(w.queue().list(1, 2), listed[1..3]);
    assert!(w.queue().list(4, 10).is_empty() && w.queue().list(u64::MAX, 10).is_empty());
}

#[test]
fn a_deletion_spares_leased_messages_and_survives_a_failover() {
    let mut w = one_in_each_state();
    let results = [0, 1, 2, 3, 3, 4].map(|offset| delete(&mut w, offset));
    let (leased, gone, unread) = (Err(SkipReason::Leased), Err(SkipReason::Gone), Err(SkipReason::Unread));
    assert_eq!(results, [leased, Ok(()), Ok(()), Ok(()), gone, unread]);
    w.fail_over();
    let counts = w.queue().counts();
    assert_eq!((counts.in_flight, counts.tally.purged, counts.accounted()), (1, 3, 4));
}

#[test]
fn a_message_whose_move_has_begun_is_not_deleted() {
    let mut w = one_in_each_state();
    let begun = Move { target: PARTITION, producer: 1, sequence: 0, offsets: vec![1] };
    assert!(w.run(|queue, _, now| queue.begin_move(begun, now)));
    assert_eq!(delete(&mut w, 1), Err(SkipReason::Moving));
}

#[test]
fn a_fifo_group_continues_after_its_deleted_messages() {
    let mut w = World::new(true, &[]);
    w.send(&[in_group(1); 4]);
    assert_eq!([delete(&mut w, 2), delete(&mut w, 0)], [Ok(()), Ok(())]);
    assert_eq!(offsets(&w.receive(10)), [1, 3]);
}
