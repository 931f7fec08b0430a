//! Incomplete replicas on read-only bookies.

use tidemill_ledger::{
    BookieTable,
    core::repair::{Job, Verdict, job, may_replace_read_only, replacing},
};
use tidemill_types::{BookieId, BookieState, EntryId, EntryRange, LedgerId, meta::RepairOutcome};

use super::{Cluster, Memory, all, id, looked_at, memory, s};

fn with_read_only(bookies: &[u128]) -> (Cluster, LedgerId) {
    let mut c = Cluster::new();
    let ledger = c.ledger(&[1, 2, 3]);
    c.close(ledger, vec![EntryRange { first: EntryId(5), last: EntryId(9) }]);
    for bookie in bookies {
        c.set(*bookie, BookieState::Ro);
    }
    (c, ledger)
}

/// Reports that bookie 2 lacks entries, and returns the target of the repair that starts.
fn start_repair(c: &mut Cluster, m: &mut Memory, ledger: LedgerId) -> BookieId {
    let finding = looked_at(c, ledger, Verdict::Lacks { bookie: id(2), limbo_count: 0 });
    c.lead(m.found(finding, &BookieTable::from_members(c.state.members()), s(0)).unwrap());
    c.record(ledger).repair.unwrap().target
}

#[test]
fn the_spare_replaces_the_incomplete_one_among_read_only_members() {
    let (mut c, ledger) = with_read_only(&[1, 2, 3]);
    assert_eq!(start_repair(&mut c, &mut memory(), ledger), id(4));
    let (record, table) = (c.record(ledger), BookieTable::from_members(c.state.members()));
    assert_eq!([2, 4].map(|target| may_replace_read_only(&record, &table, 3, id(target))), [false, true]);
    let table = replacing(&record, &table, id(2)).unwrap();
    assert_eq!(job(&record, &table, 3, id(4)), Some(Job::Replace { from: id(2), fragments: all(0) }));
    c.finish(ledger, RepairOutcome::Replaced { from: id(2), fragments: all(0) });
    assert_eq!(c.ensemble(ledger), [1, 4, 3].map(id));
}

#[test]
fn a_member_is_filled_if_it_is_writable_has_no_spare_or_was_not_replaced() {
    for (read_only, targets) in [(&[1][..], [2, 2, 2]), (&[2, 4], [2, 2, 2]), (&[2], [4, 2, 4])] {
        let ((mut c, ledger), mut m) = (with_read_only(read_only), memory());
        for target in targets {
            assert_eq!(start_repair(&mut c, &mut m, ledger), id(target), "{read_only:?}");
            c.finish(ledger, RepairOutcome::Abandoned);
        }
    }
}
