//! A worker that handles FIFO groups in parallel gets as many groups as possible.

use tidemill_queue::{GrantRequest, Message};
use tidemill_types::PartitionId;

use crate::world::{LEASE_MS, PARTITION, World, in_group, offsets};

/// A FIFO queue whose 12 messages belong to three groups in turn.
fn three_groups() -> World {
    let mut w = World::new(true, &[]);
    w.send(&(0..12).map(|n| in_group(1 + n % 3)).collect::<Vec<_>>());
    w
}

/// The partition and the offset of each message.
fn spread(w: &mut World, max: usize) -> Vec<(u32, u64)> {
    w.attempt += 1;
    let request = GrantRequest { max, lease_ms: LEASE_MS, attempt: w.attempt, spread_groups: true };
    let grants = w.store.queue_mut(&w.name).unwrap().receive(request, &w.options, w.now);
    grants.into_iter().map(|(id, grant)| (id.index, grant.offset)).collect()
}

#[test]
fn one_group_does_not_use_up_the_request() {
    assert_eq!(offsets(&three_groups().receive(3)), [0, 3, 6]);
    let mut w = three_groups();
    assert_eq!(spread(&mut w, 2), [(0, 0), (0, 1)]);
    assert_eq!(spread(&mut w, 2), [(0, 2), (0, 5)], "the other groups are locked");
    assert!(spread(&mut w, 2).is_empty());
}

#[test]
fn the_rest_of_a_request_is_shared_and_each_group_stays_in_order() {
    let leased: Vec<u64> = spread(&mut three_groups(), 7).into_iter().map(|(_, offset)| offset).collect();
    assert_eq!(leased, [0, 3, 6, 1, 4, 2, 5]);
}

#[test]
fn the_groups_of_one_partition_do_not_use_up_the_request() {
    let (mut w, second) = (three_groups(), PartitionId { index: 1, ..PARTITION });
    w.store.open(&w.name, second, true, (0, 3), w.now);
    let messages = [0, 1, 2].map(|offset| Message { offset, ..in_group(10 + offset) });
    w.store.partition_mut(&w.name, second).unwrap().index(&messages, 1, 3, &w.options, w.now);
    assert_eq!(spread(&mut w, 6), [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2)]);
}
