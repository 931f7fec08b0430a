//! A queue that continues where the queue of a mirror's source has stopped.

use tidemill_queue::{Action, Message, Runs, Store};

use crate::world::{World, offsets};

/// It has read nothing, and its source has settled 1 to 3, 6 and 7.
fn standby() -> World {
    let mut world = World::new(false, &[]);
    assert!(copy(&mut world, &Runs::from_ranges([1..2, 3..4])));
    assert!(copy(&mut world, &Runs::from_ranges([1..4, 6..8])));
    world
}

fn copy(world: &mut World, settled: &Runs) -> bool {
    world.run(|queue, _, now| queue.copy_settled(settled, now))
}

#[test]
fn delayed_and_leased_messages_are_not_settled() {
    let mut source = World::new(false, &[]);
    source.send(&[Message { delay_ms: Some(60_000), ..Message::default() }]);
    source.send_plain(5);
    for grant in source.receive(5).into_iter().filter(|grant| grant.offset != 3) {
        source.settle(grant, Action::Acknowledge).unwrap();
    }
    assert_eq!(source.queue().settled(2), (Runs::from_ranges([1..3, 4..6]), true));
    assert_eq!(source.queue().settled(1), (Runs::from_ranges(Some(1..3)), false));
}

#[test]
fn the_holes_of_a_long_backlog_are_found() {
    let mut source = World::new(false, &[]);
    let mut holes = Vec::new();
    for (messages, hole) in [(70_000, 1), (3, 1 << 40), (70_000, 200_000), (1, 2)] {
        source.send_plain(messages);
        holes.push(source.end..source.end + hole);
        source.end += hole;
    }
    source.send_plain(1);
    assert_eq!(source.queue().settled(100), (Runs::from_ranges(holes), true));
}

#[test]
fn settled_offsets_are_not_delivered_after_a_replay_or_a_snapshot() {
    let mut world = standby();
    world.fail_over();
    world.send_plain(2);
    let at = world.snapshot();
    world.log.drain(..at);
    world.fail_over();
    assert_eq!(world.queue().settled(10), (Runs::from_ranges([1..4, 6..8]), true), "for a failback");
    world.send_plain(7);
    assert_eq!(offsets(&world.receive(10)), [0, 4, 5, 8]);
}

#[test]
fn the_same_offsets_cause_no_write_and_fewer_are_refused() {
    let mut world = standby();
    let written = world.log.len();
    assert!(copy(&mut world, &Runs::from_ranges([1..4, 6..8])));
    assert!(!copy(&mut world, &Runs::from_ranges([1..3, 6..9])));
    assert_eq!(world.log.len(), written);
}

#[test]
fn settled_offsets_count_neither_as_unread_nor_as_purged() {
    let mut world = standby();
    assert_eq!([0, 3, 7, 9].map(|end| world.queue().unread_before(end)), [0, 1, 3, 4]);
    assert_eq!(world.run(|queue, _, now| queue.purge(9, now, crate::permit())), 4);
}

#[test]
fn a_restored_queue_delivers_new_messages_that_reuse_settled_offsets() {
    let mut world = standby();
    let saved = world.store.snapshot(None, usize::MAX).0.into_iter().map(|record| (record, 3)).collect();
    world.store = Store::default();
    world.store.adopt(saved, world.now);
    world.send_plain(7);
    assert_eq!(offsets(&world.receive(10)), [0, 3, 4, 5, 6]);
}
