//! Leases that are settled by offset.

use std::ops::RangeInclusive;

use tidemill_queue::{Action, GrantRequest, SettleError};
use tidemill_types::PartitionId;

use crate::world::{LEASE_MS, PARTITION, RELEASE, World, offsets};

const FIRST: RangeInclusive<u64> = 10..=19;
const SECOND: RangeInclusive<u64> = 20..=29;
const EXTEND: Action = Action::Extend { lease_ms: None };

fn acquire(w: &mut World, from: PartitionId, attempt: u64, max: usize) -> Vec<u64> {
    let request = GrantRequest { max, lease_ms: LEASE_MS, attempt, spread_groups: false };
    let grants = w.store.queue_mut(&w.name).unwrap().receive_from(&[from], request, &w.options, w.now);
    w.commit();
    grants.into_iter().map(|(_, grant)| grant.offset).collect()
}

fn settle(
    w: &mut World,
    holder: &RangeInclusive<u64>,
    ranges: &[(RangeInclusive<u64>, Action)],
) -> Result<(), SettleError> {
    w.run(|queue, options, now| queue.settle_held(holder, ranges, options, now))
}

#[test]
fn only_the_holder_settles_and_a_new_coordinator_knows_it() {
    let mut w = World::new(false, &[]);
    w.send_plain(4);
    assert_eq!(acquire(&mut w, PartitionId { index: 1, ..PARTITION }, 10, 2), [0; 0]);
    assert_eq!(acquire(&mut w, PARTITION, 11, 2), [0, 1]);
    assert_eq!(acquire(&mut w, PARTITION, 20, 1), [2]);
    w.fail_over();
    assert_eq!(acquire(&mut w, PARTITION, 11, 2), [0, 1], "a retry finds its leases");
    for refused in [0..=2, 3..=3, 4..=u64::MAX] {
        assert_eq!(settle(&mut w, &FIRST, &[(refused, Action::Acknowledge)]), Err(SettleError::Expired));
    }
    assert_eq!(w.queue().counts().in_flight, 3);
    assert_eq!(settle(&mut w, &FIRST, &[(0..=0, Action::Acknowledge), (1..=1, RELEASE)]), Ok(()));
    assert_eq!(settle(&mut w, &FIRST, &[(0..=0, Action::Acknowledge)]), Ok(()));
    assert_eq!(settle(&mut w, &FIRST, &[(0..=0, EXTEND)]), Err(SettleError::Gone));
    assert_eq!(offsets(&w.receive(9)), [1, 3]);
}

#[test]
fn a_lease_ends_with_its_holder_or_with_its_time() {
    let mut w = World::new(false, &[]);
    w.send_plain(3);
    acquire(&mut w, PARTITION, 19, 1);
    acquire(&mut w, PARTITION, 20, 2);
    w.pass(LEASE_MS - 1);
    w.run(|queue, options, now| queue.release_held(&FIRST, options, now));
    assert_eq!(w.receive(9).iter().map(|g| (g.offset, g.deliveries)).collect::<Vec<_>>(), [(0, 2)]);
    assert_eq!(settle(&mut w, &SECOND, &[(1..=1, EXTEND)]), Ok(()));
    w.pass(1);
    assert_eq!(settle(&mut w, &SECOND, &[(2..=2, Action::Acknowledge)]), Err(SettleError::Expired));
    assert_eq!(settle(&mut w, &SECOND, &[(1..=1, Action::Acknowledge)]), Ok(()));
}
