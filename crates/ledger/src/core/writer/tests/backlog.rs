//! What counts against a member that is behind (R28).

use proptest::prelude::*;

use super::*;

fn backlogs(w: &W) -> Vec<u64> {
    w.core.backlogs().map(|(_, bytes)| bytes).collect()
}

#[test]
fn only_entries_that_the_ack_quorum_has_confirmed_are_a_backlog() {
    let mut w = W::new();
    (0..3).for_each(|_| w.add_one());
    w.ack(0, 0);
    w.ack(0, 1);
    w.ack(1, 1);
    assert_eq!(backlogs(&w), [0, 0, 0]);
    w.ack(2, 0);
    assert_eq!(backlogs(&w), [0, 57, 57]);
    let awaited = [0, 1, 2, 3].map(|n| w.core.first_awaited(b(n)).map(|entry| entry.0));
    assert_eq!(awaited, [Some(2), Some(0), Some(1), None]);
    w.ack(1, 0);
    w.core.step(Input::Shed { bookie: b(2) }, &mut w.out);
    assert_eq!((backlogs(&w), w.core.first_awaited(b(2))), (vec![0, 0, 0], Some(EntryId(2))));
}

proptest! {
    #[test]
    fn the_backlog_matches_the_entries_in_memory(steps in prop::collection::vec((0..12u8, 0..3u8, 0..4i64), 0..120)) {
        let (mut w, mut change) = (W::new(), None);
        for (step, index, ahead) in steps {
            let members: Vec<BookieId> = w.core.backlogs().map(|(bookie, _)| bookie).collect();
            let bookie = members[usize::from(index)];
            match step {
                0 | 1 => w.add_one(),
                2 => w.core.step(Input::Shed { bookie }, &mut w.out),
                3 if change.is_none() => {
                    let spares: Vec<BookieId> = (0..5).map(b).filter(|spare| !members.contains(spare)).collect();
                    w.core.step(Input::Replace { failed: &[bookie], spares: &spares }, &mut w.out);
                    change = w.core.is_changing().then(|| w.proposed());
                }
                3 => w.commit(&change.take().unwrap()),
                4 if change.take().is_some() => w.core.step(Input::ChangeNotSent, &mut w.out),
                _ => w.ack(index, w.core.lac().0 - 1 + ahead),
            }
            let confirmed = || (w.core.first.0..=w.core.lac().0).zip(&w.core.ops).map(|(_, op)| op);
            let lacking = |i| confirmed().filter(|op| op.misses(bit(i))).map(|op| op.len).sum::<u64>();
            prop_assert_eq!(backlogs(&w), [0, 1, 2].map(lacking));
        }
    }
}
