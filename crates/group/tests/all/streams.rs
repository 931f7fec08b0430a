//! Fast leave after a broken stream.

use std::time::Duration;

use tidemill_group::{Assignment, Join, StreamId};

use crate::harness::{World, group, id, indexes, join, orders};

const GRACE: Duration = Duration::from_secs(2);
const SESSION: Duration = Duration::from_secs(45);
const MOMENT: Duration = Duration::from_millis(1);

/// Member "a" has the only partition and a stream; "b" waits for the partition and never times out.
fn group_with(a: Join) -> (World, Assignment, StreamId) {
    let mut w = World::new(1);
    let a = w.try_join(a).unwrap();
    w.try_join(Join { session_ms: Some(3_600_000), ..join("b") }).unwrap();
    let stream = w.c.stream_opened(&group(), &id("a")).unwrap();
    (w, a, stream)
}

/// Asserts that the partition moves to "b" after exactly `time`.
#[track_caller]
fn moves_after(w: &mut World, time: Duration) {
    w.pass(time.saturating_sub(MOMENT));
    assert!(w.now_of("b").assigned.is_empty(), "it moved early");
    w.pass(MOMENT);
    assert_eq!(indexes(&w.now_of("b").assigned), [0]);
    w.check();
}

#[test]
fn partitions_move_after_the_grace_period() {
    let (mut w, _, stream) = group_with(join("a"));
    w.c.stream_broke(&group(), &id("a"), stream, w.now);
    moves_after(&mut w, GRACE);
}

#[test]
fn a_heartbeat_restores_the_session() {
    let (mut w, a, stream) = group_with(join("a"));
    w.c.stream_broke(&group(), &id("a"), stream, w.now);
    w.beat(&a).unwrap();
    moves_after(&mut w, SESSION);
}

#[test]
fn a_static_member_keeps_its_session() {
    let (mut w, _, stream) = group_with(Join { instance: Some("pod-0".into()), ..join("a") });
    w.c.stream_broke(&group(), &id("a"), stream, w.now);
    moves_after(&mut w, SESSION);
}

#[test]
fn a_replaced_stream_does_not_count() {
    let (mut w, _, old) = group_with(join("a"));
    w.c.stream_opened(&group(), &id("a")).unwrap();
    w.c.stream_broke(&group(), &id("a"), old, w.now);
    moves_after(&mut w, SESSION);
}

#[test]
fn a_break_never_extends_a_short_session() {
    let (mut w, _, stream) = group_with(Join { session_ms: Some(500), ..join("a") });
    w.c.stream_broke(&group(), &id("a"), stream, w.now);
    moves_after(&mut w, Duration::from_millis(500));
}

#[test]
fn a_new_coordinator_grants_the_full_session() {
    let (mut w, _, stream) = group_with(join("a"));
    w.c.stream_broke(&group(), &id("a"), stream, w.now);
    w.fail_over(orders(1));
    moves_after(&mut w, SESSION);
}

#[test]
fn a_stalled_coordinator_still_knows_its_streams() {
    let (mut w, _, stream) = group_with(join("a"));
    w.c.loaded(w.now);
    w.c.stream_broke(&group(), &id("a"), stream, w.now);
    moves_after(&mut w, GRACE);
}

#[test]
fn only_what_can_bring_a_deadline_forward_counts_as_a_change() {
    let (mut w, a, stream) = group_with(join("a"));
    let joined = w.c.member_changes();
    assert!(joined > 0);
    w.beat(&a).unwrap();
    w.pass(GRACE);
    assert_eq!(w.c.member_changes(), joined);
    w.c.stream_broke(&group(), &id("a"), stream, w.now);
    assert!(w.c.member_changes() > joined);
}
