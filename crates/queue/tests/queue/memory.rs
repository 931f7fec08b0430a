//! A queue stays within its memory limits, and still delivers everything in order.

use tidemill_queue::{Action, Admission, Footprint, Message, Unread, keys};

use crate::world::{LEASE_MS, World, in_group, offsets};

const LIMIT: u64 = 64 << 10;

fn limited(fifo: bool, settings: &[(&str, &str)]) -> World {
    let mut w = World::new(fifo, settings);
    limit(&mut w);
    w
}

fn limit(w: &mut World) {
    w.queue().limit_memory(Footprint { index: LIMIT, deliveries: LIMIT });
}

fn log(count: u64, message: impl Fn(u64) -> Message) -> Vec<Message> {
    (0..count).map(|offset| Message { offset, ..message(offset) }).collect()
}

/// Reads as much of the log as fits, and returns whether that was all.
fn read(w: &mut World, log: &[Message]) -> bool {
    let unread = Unread { messages: log, filtered: &[], time_ms: 1, to: log.len() as u64 };
    w.run(|queue, options, now| queue.index_fitting(unread, options, now))
}

#[test]
fn a_fifo_backlog_passes_through_a_small_index_in_order() {
    let mut w = limited(true, &[]);
    let log = log(3_000, |n| in_group(n % 1_000));
    assert!(!read(&mut w, &log));
    assert_eq!((w.queue().has_room(), w.queue().admission()), (false, Admission::All));
    let mut delivered = vec![Vec::new(); 1_000];
    while !w.queue().is_empty() {
        for grant in w.receive(100) {
            delivered[usize::try_from(grant.offset % 1_000).unwrap()].push(grant.offset);
            w.settle(grant, Action::Acknowledge).unwrap();
        }
        if w.attempt == 7 {
            w.snapshot();
            w.fail_over();
            limit(&mut w);
        }
        if w.queue().should_resume() {
            read(&mut w, &log);
        }
        assert!(w.queue().memory().index < LIMIT + 4_096);
        assert_eq!(w.queue().counts().accounted(), w.queue().cursor());
    }
    assert_eq!(delivered, (0..1_000).map(|key| vec![key, key + 1_000, key + 2_000]).collect::<Vec<_>>());
    assert_eq!(w.queue().memory(), Footprint::default());
}

#[test]
fn a_batch_with_one_delay_hides_no_later_message() {
    let mut w = limited(false, &[]);
    let delayed = |n| Message { delay_ms: (n < 50_000).then_some(5_000), ..Message::default() };
    assert!(read(&mut w, &log(50_001, delayed)));
    assert_eq!((offsets(&w.receive(5)), w.queue().admission()), (vec![50_000], Admission::All));
    w.pass(5_000);
    assert_eq!(offsets(&w.receive(2)), [0, 1]);
}

#[test]
fn sends_are_refused_before_delays_fill_the_index() {
    let mut w = limited(false, &[]);
    let log = log(1_000, |n| Message { delay_ms: Some(1_000 + n), ..Message::default() });
    for (count, fits, admission) in
        [(400, true, Admission::All), (600, true, Admission::Undelayed), (1_000, false, Admission::Nothing)]
    {
        assert_eq!((read(&mut w, &log[..count]), w.queue().admission()), (fits, admission), "{count}");
    }
    w.pass(2_000);
    assert!(w.queue().should_resume() && read(&mut w, &log));
    assert_eq!((w.queue().counts().available, w.queue().admission()), (1_000, Admission::All));
}

#[test]
fn acknowledgements_do_not_split_a_time_to_live() {
    let mut w = World::new(false, &[]);
    w.send(&vec![Message { ttl_ms: Some(2 * LEASE_MS), ..Message::default() }; 2_000]);
    for grant in w.receive(2_000).into_iter().step_by(2) {
        w.settle(grant, Action::Acknowledge).unwrap();
    }
    w.snapshot();
    w.fail_over();
    assert!(w.queue().memory().index < 40_000, "{:?}", w.queue().memory());
    w.pass(2 * LEASE_MS);
    assert_eq!((w.queue().counts().tally.expired, w.queue().memory()), (1_000, Footprint::default()));
}

#[test]
fn with_full_deliveries_only_retries_are_leased() {
    let mut w = limited(false, &[]);
    w.send_plain(300);
    assert_eq!(w.receive(1_000).len(), 205);
    assert!(w.run(|queue, options, _| queue.is_full(options)));
    // A new message of a higher priority must not block the retries that can make room for it.
    w.send(&[Message { priority: 9, ..Message::default() }]);
    w.pass(LEASE_MS);
    let retries = w.receive(1_000);
    assert_eq!(offsets(&retries), (0..205).collect::<Vec<_>>());
    w.settle(retries[0], Action::Acknowledge).unwrap();
    assert_eq!(offsets(&w.receive(1_000)), [300]);
}

#[test]
fn errors_are_shortened_once_they_take_half_of_the_memory() {
    let mut w = limited(false, &[(keys::DEAD_LETTER_TOPIC, "dead")]);
    w.send_plain(40);
    for grant in w.receive(40) {
        w.settle(grant, Action::Reject { error: Some("e".repeat(1_024)) }).unwrap();
    }
    let lengths: Vec<_> = w.queue().pending(0, 40).into_iter().map(|m| m.error.unwrap().len()).collect();
    assert_eq!(lengths, [vec![1_024; 33], vec![64; 7]].concat());
}

#[test]
fn a_snapshot_is_not_held_in_memory_as_a_whole() {
    let mut w = World::new(false, &[]);
    w.send(&vec![Message { delay_ms: Some(5_000), ..Message::default() }; 300_000]);
    let used = allocation_counter::measure(|| {
        assert_eq!(w.store.snapshot_records(None, usize::MAX).0.count(), 11);
    });
    assert!(used.bytes_max < 2 << 20, "{}", used.bytes_max);
}
