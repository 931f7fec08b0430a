//! A FIFO group that comes back waits behind the others.

use tidemill_queue::{Action, Grant};

use crate::world::{LEASE_MS, RELEASE, World, in_group, offsets};

/// A FIFO queue with one message for each of these groups.
fn queue_of(groups: &[u64]) -> World {
    let mut w = World::new(true, &[]);
    w.send(&groups.iter().copied().map(in_group).collect::<Vec<_>>());
    w
}

/// Receives `count` times, fails on the offsets in `bad`, and acknowledges the others.
fn work(w: &mut World, count: usize, bad: &[u64], fail: fn(&mut World, Grant)) -> Vec<u64> {
    let one = |_| {
        let grant = w.receive(1)[0];
        if bad.contains(&grant.offset) {
            fail(w, grant);
        } else {
            w.settle(grant, Action::Acknowledge).unwrap();
        }
        grant.offset
    };
    (0..count).map(one).collect()
}

fn release(w: &mut World, grant: Grant) {
    w.settle(grant, RELEASE).unwrap();
}

#[test]
fn a_failing_group_takes_turns_however_it_comes_back() {
    let ways: [fn(&mut World, Grant); 5] = [
        release,
        |w, grant| w.settle_leniently(grant, Action::Extend { lease_ms: Some(0) }).unwrap(),
        |w, _| w.pass(LEASE_MS),
        |w, grant| {
            w.settle(grant, Action::Release { delay_ms: Some(5), error: None, not_started: false }).unwrap();
            w.pass(5);
        },
        |w, grant| {
            release(w, grant);
            w.snapshot();
            w.fail_over();
        },
    ];
    for (way, fail) in ways.into_iter().enumerate() {
        let mut w = queue_of(&[1, 1, 2, 3]);
        assert_eq!(work(&mut w, 5, &[0], fail), [0, 2, 3, 0, 0], "way {way}");
        assert_eq!(work(&mut w, 2, &[], fail), [0, 1], "the group keeps its order");
    }
}

#[test]
fn failing_groups_alternate_and_later_messages_do_not_overtake_them() {
    let mut w = queue_of(&[1, 2, 3]);
    assert_eq!(work(&mut w, 5, &[0, 1], release), [0, 1, 2, 0, 1]);
    w.send(&[in_group(3)]);
    assert_eq!(work(&mut w, 5, &[0, 1], release), [0, 1, 3, 0, 1]);
}

#[test]
fn a_group_keeps_its_place_only_if_no_delivery_of_its_head_counts() {
    let not_started = Action::Release { delay_ms: None, error: None, not_started: true };
    for (head, expected) in [(not_started.clone(), [0, 1, 2]), (RELEASE, [2, 0, 1])] {
        let mut w = queue_of(&[1, 1, 2]);
        let grants = w.receive(2);
        w.settle(grants[0], head).unwrap();
        w.settle(grants[1], not_started.clone()).unwrap();
        assert_eq!(offsets(&w.receive(3)), expected);
    }
}

#[test]
fn a_purge_removes_the_groups_that_have_come_back() {
    let mut w = queue_of(&[1, 2]);
    work(&mut w, 2, &[0, 1], release);
    assert_eq!(w.run(|queue, _, now| queue.purge(1, now, crate::permit())), 1);
    assert_eq!(work(&mut w, 1, &[], release), [1]);
    assert_eq!(w.run(|queue, options, _| queue.next_priority(options)), None);
}
