//! A jump of the quorum's time expires and releases nothing older until it is trusted.

use tidemill_queue::{Action, Message, PartitionQueue, keys};
use tidemill_types::time_jump::TimeJump;

use crate::world::World;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

fn jump(w: &mut World, gap_ms: u64) {
    w.now.wall_ms += gap_ms.cast_signed();
    w.now.jump = Some(TimeJump { boundary_ms: w.now.wall_ms, gap_ms, is_back: false });
    w.run(PartitionQueue::advance);
}

fn trust(w: &mut World) {
    w.now.jump = None;
    w.run(PartitionQueue::advance);
}

fn received(w: &mut World) -> Vec<u64> {
    w.receive(10).iter().map(|grant| grant.offset).collect()
}

fn with_ttl(ttl_ms: u64) -> Message {
    Message { ttl_ms: Some(ttl_ms), ..Message::default() }
}

fn with_delay(delay_ms: u64) -> Message {
    Message { delay_ms: Some(delay_ms), ..Message::default() }
}

#[test]
fn the_queues_time_to_live_waits_until_a_jump_is_trusted() {
    let mut w = World::new(false, &[(keys::TTL, &HOUR_MS.to_string())]);
    w.send_plain(1);
    jump(&mut w, 2 * HOUR_MS);
    w.send_plain(1);
    w.pass(MINUTE_MS);
    assert_eq!(w.queue().first(), Some(0));
    trust(&mut w);
    assert_eq!(w.queue().first(), Some(1));
}

#[test]
fn only_a_new_message_expires_by_the_new_time() {
    let mut w = World::new(false, &[]);
    w.send(&[with_ttl(MINUTE_MS), with_ttl(2 * HOUR_MS + 10), with_ttl(100)]);
    jump(&mut w, 2 * HOUR_MS);
    w.send(&[with_ttl(50), with_ttl(HOUR_MS)]);
    w.pass(49);
    assert!((0..5).all(|offset| w.queue().contains(offset)));
    w.pass(51);
    assert_eq!(received(&mut w), [0, 1, 4]);
}

#[test]
fn only_new_delays_and_retries_end_by_the_new_time() {
    let mut w = World::new(false, &[]);
    w.send(&[with_delay(MINUTE_MS), with_delay(2 * HOUR_MS + 10), Message::default()]);
    jump(&mut w, 2 * HOUR_MS);
    w.send(&[with_delay(50)]);
    let grants = w.receive(10);
    assert_eq!(grants.iter().map(|grant| grant.offset).collect::<Vec<_>>(), [2]);
    w.settle(grants[0], Action::Release { delay_ms: Some(50), error: None, not_started: false }).unwrap();
    w.pass(49);
    assert_eq!(received(&mut w), [0; 0]);
    w.pass(1);
    assert_eq!(received(&mut w), [2, 3]);
    trust(&mut w);
    assert_eq!(received(&mut w), [0, 1]);
}

#[test]
fn a_message_that_is_first_read_after_a_jump_keeps_its_delay() {
    let mut w = World::new(false, &[]);
    let append_ms = w.now.wall_ms;
    jump(&mut w, 2 * HOUR_MS);
    w.run(|queue, options, now| queue.index(&[with_delay(MINUTE_MS)], append_ms, 1, options, now));
    w.pass(MINUTE_MS - 1);
    assert_eq!(received(&mut w), [0; 0]);
    w.pass(1);
    assert_eq!(received(&mut w), [0]);
}

#[test]
fn an_append_time_that_a_wrong_jump_has_left_ahead_counts_as_now() {
    let mut w = World::new(false, &[]);
    let append_ms = w.now.wall_ms + HOUR_MS.cast_signed();
    let messages = [with_delay(2_000), Message { offset: 1, ..with_ttl(50) }];
    w.run(|queue, options, now| queue.index(&messages, append_ms, 2, options, now));
    w.pass(1_999);
    assert_eq!(received(&mut w), [0; 0]);
    w.pass(1);
    assert_eq!(received(&mut w), [0]);
}

fn step_back(w: &mut World) {
    w.now.jump = Some(TimeJump { boundary_ms: w.now.wall_ms, gap_ms: MINUTE_MS, is_back: true });
    w.run(PartitionQueue::advance);
}

#[test]
fn a_step_back_lengthens_no_delay_and_shortens_no_time_to_live() {
    let mut w = World::new(false, &[]);
    w.send(&[
        with_delay(8_000),
        with_delay(2 * MINUTE_MS),
        Message { ttl_ms: Some(9_000), ..with_delay(HOUR_MS) },
    ]);
    w.pass(3_000);
    step_back(&mut w);
    w.pass(4_999);
    assert_eq!(received(&mut w), [0; 0]);
    w.pass(1);
    let grants = w.receive(10);
    assert_eq!(grants.iter().map(|grant| grant.offset).collect::<Vec<_>>(), [0]);
    w.settle(grants[0], Action::Acknowledge).unwrap();
    w.pass(2_000);
    assert!(w.queue().contains(2));

    (w.now.wall_ms, w.now.jump) = (w.now.wall_ms - MINUTE_MS.cast_signed(), None);
    w.send(&[with_delay(2 * MINUTE_MS)]);
    w.pass(2 * MINUTE_MS - 10_001);
    assert_eq!(received(&mut w), [0; 0]);
    w.pass(1);
    assert_eq!(received(&mut w), [1]);
}

#[test]
fn a_message_that_is_first_read_after_a_step_back_has_served_its_delay() {
    let mut w = World::new(false, &[]);
    let append_ms = w.now.wall_ms;
    w.pass(10_000);
    step_back(&mut w);
    w.run(|queue, options, now| queue.index(&[with_delay(8_000)], append_ms, 1, options, now));
    assert_eq!(received(&mut w), [0]);
}

#[test]
fn a_delay_from_during_a_wrong_jump_keeps_its_length() {
    let mut w = World::new(false, &[]);
    w.send(&[with_delay(HOUR_MS + 4_000)]);
    jump(&mut w, HOUR_MS);
    w.send(&[with_delay(8_000)]);
    w.now.wall_ms -= HOUR_MS.cast_signed();
    trust(&mut w);
    w.pass(7_999);
    assert_eq!(received(&mut w), [0; 0]);
    w.pass(1);
    assert_eq!(received(&mut w), [1]);
}
