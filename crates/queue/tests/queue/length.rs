//! Length limits, maximum priorities, exact times to live, and a purge that spares leased messages.

use tidemill_queue::{Action, ConsumerRoom, Length, Message, Overflow, Reason, Vacancy, keys};

use crate::{
    links::{ANY, Broker, PLAIN},
    world::{RELEASE, World, offsets},
};

const DEAD_LETTERS: (&str, &str) = (keys::DEAD_LETTER_TOPIC, "dead");

fn world(settings: &[(&str, &str)]) -> World {
    let mut w = World::new(false, settings);
    w.run(|queue, _, now| queue.store_tally(now));
    w
}

fn send(w: &mut World, sizes: &[u32]) {
    w.send(&sizes.iter().map(|bytes| Message { bytes: *bytes, ..Message::default() }).collect::<Vec<_>>());
    w.dispatch();
}

fn dead_letters(w: &mut World) -> Vec<u64> {
    let pending = w.queue().pending(0, usize::MAX);
    assert!(pending.iter().all(|message| message.reason == Reason::Overflow));
    pending.into_iter().map(|message| message.offset).collect()
}

/// Replays the log and then a snapshot, and checks that neither changes anything.
fn fail_over_twice(w: &mut World) {
    let before = (w.queue().counts(), w.whole().length());
    w.fail_over();
    assert_eq!((w.queue().counts(), w.whole().length()), before);
    let at = w.snapshot();
    w.log.drain(..at);
    w.fail_over();
    assert_eq!((w.queue().counts(), w.whole().length()), before);
    assert_eq!(before.0.accounted(), w.end);
}

#[test]
fn the_oldest_waiting_messages_are_dropped_and_counted() {
    let (mut w, mut a) = (world(&[(keys::MAX_LENGTH, "2")]), Broker::new(1));
    a.consume(&mut w, 1, PLAIN, 1);
    send(&mut w, &[0; 5]);
    assert_eq!(a.offsets(&mut w, 1), [0], "a consumer gets its message first");
    fail_over_twice(&mut w);
    let counts = w.queue().counts();
    assert_eq!((counts.overflowed, counts.totals.dropped, counts.in_flight), (2, 2, 1));
    assert_eq!(offsets(&w.receive(9)), [3, 4]);
}

#[test]
fn a_limit_in_bytes_counts_the_bodies_that_wait() {
    let mut w = world(&[(keys::MAX_LENGTH_BYTES, "100"), DEAD_LETTERS]);
    send(&mut w, &[60, 30]);
    let leased = w.receive(1);
    send(&mut w, &[70]);
    fail_over_twice(&mut w);
    assert_eq!((w.whole().length(), dead_letters(&mut w)), (Length { messages: 2, bytes: 100 }, vec![]));
    w.settle(leased[0], RELEASE).unwrap();
    send(&mut w, &[1]);
    assert_eq!((w.whole().length(), dead_letters(&mut w)), (Length { messages: 2, bytes: 71 }, vec![0, 1]));
    let next = w.receive(1);
    w.settle(next[0], Action::Acknowledge).unwrap();
    fail_over_twice(&mut w);
    w.run(|queue, _, now| queue.purge(4, now, crate::permit()));
    assert_eq!(w.whole().length(), Length::default());
}

#[test]
fn a_queue_that_refuses_drops_nothing_that_was_accepted() {
    for overflow in ["reject-publish", "reject-publish-dlx"] {
        let mut w = world(&[(keys::MAX_LENGTH, "1"), (keys::OVERFLOW, overflow)]);
        send(&mut w, &[0; 3]);
        assert_eq!((w.options.on_overflow(), w.whole().length().messages), (Some(Overflow::Reject), 3));
    }
}

#[test]
fn new_messages_beyond_the_limit_and_refused_ones_become_dead_letters() {
    let mut w = world(&[(keys::MAX_LENGTH, "2"), (keys::OVERFLOW, "reject-publish-dlx"), DEAD_LETTERS]);
    w.send(&[Message { refused: true, ..Message::default() }]);
    send(&mut w, &[0; 3]);
    assert_eq!(dead_letters(&mut w), [0, 3]);
    let leased = w.receive(1);
    send(&mut w, &[0]);
    w.settle(leased[0], RELEASE).unwrap();
    w.dispatch();
    assert_eq!(
        (dead_letters(&mut w), w.whole().length().messages),
        (vec![0, 3], 3),
        "a requeue removes none"
    );
    fail_over_twice(&mut w);
}

#[test]
fn a_purge_can_spare_leased_messages() {
    let mut w = world(&[]);
    send(&mut w, &[0; 4]);
    let leased = w.receive(2);
    w.settle(leased[1], RELEASE).unwrap();
    w.end += 2;
    assert_eq!(
        w.run(|queue, _, now| queue.purge_waiting(6, now, crate::permit())),
        5,
        "two of them were not read yet"
    );
    fail_over_twice(&mut w);
    w.settle(leased[0], RELEASE).unwrap();
    assert_eq!((offsets(&w.receive(9)), w.queue().counts().tally.purged), (vec![0], 5));
}

#[test]
fn priorities_above_the_maximum_count_as_the_maximum() {
    for (max, order) in [("0", [0, 1, 2]), ("100", [1, 2, 0]), ("255", [2, 1, 0])] {
        let mut w = world(&[(keys::MAX_PRIORITY, max)]);
        w.send(&[10, 100, 255].map(|priority| Message { priority, ..Message::default() }));
        assert_eq!(offsets(&w.receive(9)), order);
    }
}

#[test]
fn an_exact_time_to_live_does_not_wait_for_later_messages() {
    for (exact, left) in [("false", 2), ("true", 1)] {
        let mut w = world(&[(keys::TTL, "100"), (keys::TTL_EXACT, exact)]);
        w.send_plain(1);
        w.pass(50);
        w.send_plain(1);
        w.pass(50);
        assert_eq!(w.queue().counts().available, left);
    }
}

fn room(w: &mut World) -> (u64, bool) {
    let room = w.store.queue(&w.name).unwrap().consumer_room(0, &w.options, w.now);
    (room.credit, room.expects_credit)
}

#[test]
fn a_burst_beyond_the_window_reaches_a_consumer_that_has_room() {
    let limits = [(keys::MAX_LENGTH, "10"), (keys::MAX_LENGTH_BYTES, "100")];
    for (limit, overflow) in limits.into_iter().flat_map(|l| [(l, "drop-head"), (l, "reject-publish-dlx")]) {
        let (mut w, mut a) = (world(&[limit, (keys::OVERFLOW, overflow), DEAD_LETTERS]), Broker::new(1));
        a.consume(&mut w, 1, PLAIN, 2_500);
        send(&mut w, &vec![10; 3_000]);
        let taken: Vec<u64> = (0..4).flat_map(|_| a.offsets(&mut w, 1)).collect();
        assert!(taken.into_iter().eq(0..2_500), "{limit:?} {overflow}");
        assert_eq!((w.whole().length().messages, dead_letters(&mut w).len()), (10, 490));
    }
}

#[test]
fn the_limit_applies_once_a_consumer_stops_reading_or_stays_behind() {
    for reads in [false, true] {
        let (mut w, mut a) = (world(&[(keys::MAX_LENGTH, "10")]), Broker::new(1));
        a.consume(&mut w, 1, PLAIN, ANY);
        send(&mut w, &vec![0; 20_000]);
        let mut seconds = 0;
        while w.whole().length().messages > 10 {
            w.pass(1_000);
            w.dispatch();
            seconds += 1;
            if reads {
                a.offsets(&mut w, 1);
                a.update(&mut w);
            }
        }
        assert_eq!(seconds, if reads { 5 } else { 2 });
    }
}

#[test]
fn a_waiting_receive_has_room_beyond_the_limit() {
    let mut w = world(&[(keys::MAX_LENGTH, "1")]);
    let options = w.options.clone();
    for _ in 0..2 {
        w.whole().set_waiting_receives(5, &options);
        assert_eq!(room(&mut w), (5, false));
        send(&mut w, &[0; 8]);
        assert_eq!(w.receive(5).len(), 5);
        w.dispatch();
        assert_eq!(w.receive(5).len(), 1, "the limit applies to the rest");
        w.pass(6_000);
    }
}

#[test]
fn only_credit_that_a_new_message_would_use_counts_as_room() {
    let limit = [(keys::MAX_LENGTH, "1"), (keys::OVERFLOW, "reject-publish")];
    let (mut w, mut a) = (world(&limit), Broker::new(1));
    assert_eq!(room(&mut w), (0, false));
    a.consume(&mut w, 1, PLAIN, 5);
    send(&mut w, &[0; 2]);
    assert_eq!(room(&mut w), (3, false));
    a.consume(&mut w, 2, PLAIN, ANY);
    w.pass(60_000);
    assert_eq!(room(&mut w), (1_027, true));
    w.whole().set_paused(true);
    assert_eq!(room(&mut w), (0, false));

    let mut w = world(&[limit[0], limit[1], (keys::SINGLE_ACTIVE_CONSUMER, "true")]);
    let mut a = Broker::new(1);
    a.consume(&mut w, 1, PLAIN, 5);
    a.consume(&mut w, 2, PLAIN, ANY);
    assert_eq!(room(&mut w), (5, false));
}

#[test]
fn a_message_that_a_consumer_takes_uses_none_of_the_limits() {
    let consumers = ConsumerRoom { credit: 2, expects_credit: false };
    let mut vacancy = Vacancy { consumers, waiting: Length { messages: 2, bytes: 10 } };
    assert_eq!(
        [99, 99, 11, 10, 1, 0, 0].map(|bytes| vacancy.take(bytes)),
        [true, true, false, true, false, true, false]
    );
}

#[test]
fn refused_messages_stay_counted_after_a_failover() {
    let mut w = world(&[(keys::MAX_LENGTH, "0"), (keys::OVERFLOW, "reject-publish")]);
    for messages in [3, 4] {
        let records = w.store.count_refused(&w.name, messages);
        w.log.extend(records.iter().map(|record| record.encode().unwrap()));
    }
    w.fail_over();
    let counts = w.store.partition(&w.name, tidemill_queue::RETIRED).unwrap().counts();
    assert_eq!((counts.tally.accepted, counts.accounted(), counts.overflowed), (7, 7, 7));
}
