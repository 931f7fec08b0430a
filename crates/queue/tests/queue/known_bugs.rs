//! Bugs that users of other systems have hit. Bugs 39 and 40 need brokers, and are in `broker/grpc/tests/cluster/queues`.

use tidemill_queue::{Action, Message, Move, Reason, SettleError, keys};

use crate::world::{LEASE_MS, PARTITION, RELEASE, World, in_group, offsets};

const CAPPED: [(&str, &str); 2] = [(keys::MAX_DELIVERIES, "3"), (keys::DEAD_LETTER_TOPIC, "dead")];

/// apache/pulsar#25533.
#[test]
fn bug_29_delivery_counts_survive_failovers() {
    let mut w = World::new(false, &CAPPED);
    w.send_plain(1);
    for delivery in 1..=3 {
        let grant = w.receive(1)[0];
        assert_eq!(grant.deliveries, delivery);
        w.settle(grant, RELEASE).unwrap();
        w.fail_over();
    }
    assert_eq!((w.receive(1), w.queue().reason(0)), (vec![], Some(Reason::MaxDeliveries)));
}

/// apache/pulsar#5881 and #17060.
#[test]
fn bug_30_a_crashed_worker_counts_and_a_message_that_was_not_started_does_not() {
    let mut w = World::new(false, &CAPPED);
    w.send_plain(1);
    for _ in 0..5 {
        let grant = w.receive(1)[0];
        assert_eq!(grant.deliveries, 1);
        w.settle(grant, Action::Release { delay_ms: None, error: None, not_started: true }).unwrap();
    }
    for delivery in 1..=3 {
        assert_eq!(w.receive(1)[0].deliveries, delivery);
        w.pass(LEASE_MS);
    }
    assert_eq!(w.queue().reason(0), Some(Reason::MaxDeliveries));
}

/// apache/pulsar#6960.
#[test]
fn bug_31_a_dead_letter_is_neither_redelivered_nor_moved_twice() {
    let mut w = World::new(false, &CAPPED);
    w.send_plain(2);
    let grants = w.receive(2);
    w.settle(grants[0], Action::Reject { error: None }).unwrap();
    let first = Move { target: PARTITION, producer: 1, sequence: 0, offsets: vec![0] };
    let second = Move { producer: 2, ..first.clone() };
    assert!(w.run(|queue, _, now| queue.begin_move(first.clone(), now)));
    w.fail_over();
    assert_eq!((w.settle(grants[0], RELEASE), w.receive(2)), (Ok(()), vec![]));
    assert!(!w.run(|queue, _, now| queue.begin_move(second.clone(), now)));
    assert_eq!(w.queue().current_move(), Some(&first));
    w.run(|queue, _, now| queue.end_move(&first, true, now));
    assert!(!w.run(|queue, _, now| queue.begin_move(second, now)));
    assert_eq!((w.queue().counts().totals.dead_lettered, w.queue().counts().in_flight), (1, 1));
}

/// apache/pulsar#22709.
#[test]
fn bug_32_any_number_of_acknowledged_ranges_survives_a_failover() {
    let mut w = World::new(false, &[]);
    w.send_plain(24_000);
    let grants = w.receive(24_000);
    for grant in grants.iter().step_by(2) {
        w.settle(*grant, Action::Acknowledge).unwrap();
    }
    let at = w.snapshot();
    w.log.drain(..at);
    w.fail_over();
    w.pass(LEASE_MS);
    assert_eq!(offsets(&w.receive(24_000)), (1..24_000).step_by(2).collect::<Vec<_>>());
}

/// apache/pulsar#23870, #25627, #23795 and #23802.
#[test]
fn bug_33_a_group_stays_in_order_and_is_unblocked_when_its_worker_is_gone() {
    let mut w = World::new(true, &[]);
    w.send(&[1, 1, 1, 2].map(in_group));
    let gone = w.receive(2);
    w.fail_over();
    w.send(&[in_group(1)]);
    assert_eq!(offsets(&w.receive(10)), [3]);
    w.pass(LEASE_MS);
    assert_eq!(w.settle(gone[1], Action::Acknowledge), Err(SettleError::Expired));
    assert_eq!(offsets(&w.receive(10)), [0, 1, 2, 4, 3]);
}

/// apache/pulsar#22716 and #20638.
#[test]
fn bug_34_a_failover_delivers_delayed_messages_neither_early_nor_again() {
    let mut w = World::new(false, &[]);
    w.send(&[1_000, 5_000].map(|ms| Message { delay_ms: Some(ms), ..Message::default() }));
    w.pass(1_000);
    let grant = w.receive(2)[0];
    w.settle(grant, Action::Acknowledge).unwrap();
    w.fail_over();
    w.pass(3_999);
    assert_eq!(w.receive(2), []);
    w.pass(1);
    assert_eq!(offsets(&w.receive(2)), [1]);
}

/// apache/kafka#20286 and #20310.
#[test]
fn bug_35_a_lease_that_ends_during_a_failed_write_is_as_it_was() {
    let mut w = World::new(false, &[]);
    w.send_plain(1);
    let grant = w.receive(1)[0];
    let stored = w.log.len();
    w.pass(LEASE_MS);
    w.receive(1);
    w.log.truncate(stored);
    w.fail_over();
    assert_eq!(w.receive(1), []);
    assert_eq!(w.settle(grant, Action::Acknowledge), Ok(()));
    assert!(w.queue().is_empty());
}

/// nats-io/nats-server#5638.
#[test]
fn bug_36_a_message_stays_until_it_is_acknowledged() {
    let mut w = World::new(false, &[]);
    w.send_plain(2);
    let grants = w.receive(2);
    w.settle(grants[1], Action::Acknowledge).unwrap();
    for delivery in 2..50 {
        w.pass(LEASE_MS);
        assert_eq!(
            w.receive(2).iter().map(|g| (g.offset, g.deliveries)).collect::<Vec<_>>(),
            [(0, delivery)]
        );
        let (runs, from) = w.queue().needed(10);
        assert_eq!((runs.ranges().flatten().collect::<Vec<_>>(), from), (vec![0], 2));
    }
}

/// nats-io/nats-server#5412 and #3996.
#[test]
fn bug_37_acknowledging_what_does_not_exist_yet_does_not_skip_it() {
    let mut w = World::new(false, &[]);
    w.send_plain(1);
    let grant = w.receive(1)[0];
    for offset in 0..5 {
        w.settle(tidemill_queue::Grant { offset, ..grant }, Action::Acknowledge).unwrap();
    }
    w.fail_over();
    assert_eq!(w.queue().cursor(), 1);
    w.send_plain(2);
    assert_eq!(offsets(&w.receive(5)), [1, 2]);
}

/// nats-io/nats-server#8036.
#[test]
fn bug_38_a_snapshot_that_was_cut_off_replays_nothing_again() {
    let mut w = World::new(false, &[]);
    w.send(&vec![Message { delay_ms: Some(1), ..Message::default() }; 40_000]);
    let at = w.snapshot();
    assert!(w.log.len() > at + 1, "the snapshot takes several records");
    w.log.pop();
    w.pass(1);
    let grant = w.receive(1)[0];
    w.settle(grant, Action::Acknowledge).unwrap();
    w.fail_over();
    // The partition is read again from an earlier offset.
    w.run(|queue, options, now| queue.index(&[Message::default()], 1, 1, options, now));
    assert_eq!((w.queue().counts().available, w.receive(1)[0].offset), (39_999, 1));
}
