//! The outcomes of messages that a dead-letter exchange routes.

use tidemill_queue::{Action, Counts, Message, Reason, keys};

use crate::world::World;

#[test]
fn a_dead_letter_that_reaches_nothing_is_dropped_for_its_own_reason() {
    let mut w = World::new(false, &[(keys::DEAD_LETTER_EXCHANGE, "dead")]);
    w.run(|queue, _, now| queue.store_tally(now));
    let expiring = Message { ttl_ms: Some(10), ..Message::default() };
    w.send(&[Message::default(), Message::default(), expiring]);
    for grant in w.receive(2) {
        w.settle(grant, Action::Reject { error: None }).unwrap();
    }
    w.pass(10);
    let reasons = [0, 1, 2].map(|offset| w.queue().reason(offset));
    assert_eq!(reasons, [Some(Reason::Rejected), Some(Reason::Rejected), Some(Reason::Expired)]);

    for _ in 0..2 {
        w.run(|queue, _, now| queue.end_without_move(vec![0], now));
        w.run(|queue, _, now| queue.drop_pending(&[1, 2], now, crate::permit()));
    }
    w.fail_over();
    let Counts { totals, tally, moving, .. } = w.queue().counts();
    assert_eq!(
        (totals.dead_lettered, totals.dropped, tally.rejected, tally.expired, moving),
        (1, 2, 1, 1, 0)
    );
    assert_eq!((w.queue().counts().accounted(), tally.accepted), (3, 3));
    assert!(w.queue().current_move().is_none());
}
