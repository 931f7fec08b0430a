//! A queue knows how long its workers have finished nothing, and which message keeps failing.

use tidemill_queue::{Action, Message};
use tidemill_types::HandlerFailures;

use crate::world::{LEASE_MS, World};

fn failure(error: &str, delay_ms: u64) -> Action {
    Action::Release { delay_ms: Some(delay_ms), error: Some(error.to_owned()), not_started: false }
}

/// Lets `ms` pass, and returns since when the partition is stalled at the next visit.
fn stalled_after(w: &mut World, ms: u64) -> Option<i64> {
    w.pass(ms);
    w.store.queue_mut(&w.name).unwrap().note_progress(w.now);
    w.queue().stalled_since_ms()
}

fn failures(w: &World) -> Option<HandlerFailures> {
    w.store.queue(&w.name).unwrap().failures()
}

#[test]
fn a_stall_lasts_through_failures_and_ends_with_an_acknowledgement() {
    let mut w = World::new(false, &[]);
    assert_eq!(stalled_after(&mut w, 99), None);
    w.send_plain(2);
    assert_eq!((stalled_after(&mut w, 0), w.queue().is_attempted()), (Some(100), false));
    for grant in w.receive(2) {
        w.settle(grant, failure("e", 1_000)).unwrap();
    }
    assert_eq!((stalled_after(&mut w, 500), w.queue().is_attempted()), (Some(100), true));
    assert_eq!(stalled_after(&mut w, 500), Some(100));
    for expected in [Some(1_100), None] {
        let grant = w.receive(1)[0];
        w.settle(grant, Action::Acknowledge).unwrap();
        assert_eq!(stalled_after(&mut w, 0), expected);
    }
}

#[test]
fn neither_a_delay_nor_a_pause_is_a_stall() {
    let mut w = World::new(false, &[]);
    w.send(&[Message { delay_ms: Some(999), ..Message::default() }]);
    assert_eq!(stalled_after(&mut w, 500), None);
    assert_eq!(stalled_after(&mut w, 499), Some(1_000));
    for (paused, expected) in [(true, None), (false, Some(3_000))] {
        w.store.queue_mut(&w.name).unwrap().set_paused(paused);
        assert_eq!(stalled_after(&mut w, 1_000), expected);
    }
}

#[test]
fn the_message_that_fails_most_often_is_named_until_it_leaves() {
    let mut w = World::new(false, &[]);
    w.send_plain(2);
    let grants = w.receive(2);
    w.settle(grants[0], failure("once", 60_000)).unwrap();
    w.settle(grants[1], failure("first", 0)).unwrap();
    let grant = w.receive(1)[0];
    w.settle(grant, failure("second", 0)).unwrap();
    assert_eq!(w.queue().worst_message(), Some((1, HandlerFailures::new(2, "second", 1))));

    let grant = w.receive(1)[0];
    w.settle(grant, Action::Reject { error: Some("rejected".to_owned()) }).unwrap();
    assert_eq!(w.queue().worst_message(), Some((0, HandlerFailures::new(1, "once", 1))));
    assert_eq!(failures(&w), Some(HandlerFailures::new(4, "rejected", 1)));
    w.fail_over();
    assert_eq!((w.queue().worst_message(), failures(&w)), (None, None));
}

#[test]
fn only_what_a_worker_reports_after_starting_is_a_failure_and_it_counts_once() {
    let mut w = World::new(false, &[]);
    w.send_plain(1);
    let grant = w.receive(1)[0];
    w.settle(grant, Action::Release { delay_ms: None, error: None, not_started: true }).unwrap();
    w.receive(1);
    w.pass(LEASE_MS);
    assert_eq!(failures(&w), None);

    let grant = w.receive(1)[0];
    for _ in 0..2 {
        w.settle(grant, failure("e", 0)).unwrap();
    }
    let grant = w.receive(1)[0];
    w.settle_leniently(grant, Action::Extend { lease_ms: Some(0) }).unwrap();
    assert_eq!(failures(&w).unwrap().count, 2);
}
