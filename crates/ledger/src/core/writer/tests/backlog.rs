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

fn entries_in_memory(w: &W) -> usize {
    w.core.ops.iter().filter(|op| op.entry.is_some()).count()
}

#[test]
fn entries_that_wait_for_a_change_are_charged_and_can_be_given_up() {
    let mut w = W::new();
    let write = |w: &mut W| {
        let entry = w.add().0;
        (0..2).for_each(|index| w.ack(index, entry));
    };
    w.add();
    w.ack(2, 0);
    w.replace(2, 3);
    let change = w.proposed();
    (0..2).for_each(|index| w.ack(index, 0));
    write(&mut w);
    assert_eq!((backlogs(&w), entries_in_memory(&w)), (vec![0, 0, 114], 2));
    w.core.step(Input::Shed { bookie: b(2) }, &mut w.out);
    assert_eq!((backlogs(&w), entries_in_memory(&w)), (vec![0, 0, 0], 0));
    write(&mut w);
    w.out.clear();
    w.commit(&change);
    assert_eq!(w.sends(), [(2, b(3), 2)]);
    w.ack(2, 2);
    w.core.begin_close(&mut w.out).unwrap();
    let given_up = tidemill_types::EntryRange { first: EntryId(0), last: EntryId(1) };
    assert_eq!(w.core.close_command().unwrap().under, [given_up]);
}

#[test]
fn a_fenced_writer_keeps_only_unacknowledged_entries() {
    let mut w = W::new();
    (0..2).for_each(|_| w.add_one());
    (0..2).for_each(|index| w.ack(index, 0));
    w.core.set_fenced(&mut w.out);
    assert_eq!((entries_in_memory(&w), w.core.pending().count()), (1, 1));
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
            let mut kept = [0; 3];
            for (id, op) in (w.core.first.0..=w.core.lac().0).zip(&w.core.ops) {
                let settled = op.settled(w.core.provisional_acks(EntryId(id)));
                (0..3).filter(|i| settled & bit(*i) == 0).for_each(|i| kept[i] += op.len);
                prop_assert_eq!(op.entry.is_some(), settled != 0b111);
            }
            prop_assert_eq!(backlogs(&w), kept);
        }
    }
}
