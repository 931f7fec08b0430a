//! Replaces an incomplete replica on a read-only bookie, which may stay too full to take the missing entries.
//!
//! For that ledger alone, the auditor and the target both treat the bookie as draining, so the repair is an ordinary replacement.

use tidemill_types::{BookieId, BookieState, LedgerRecord, LedgerState};

use super::{
    events::Held,
    job::{Job, job},
    look::survey,
    needs::{Copies, needs},
};
use crate::BookieTable;

fn is_replaceable(record: &LedgerRecord, table: &BookieTable, member: BookieId) -> bool {
    record.state == LedgerState::Closed && table.get(member).is_some_and(|b| b.state == BookieState::Ro)
}

/// The table in which `incomplete` leaves the ledger. `None` if it is to be filled, because it is writable or there is no spare.
#[must_use]
pub fn replacing(record: &LedgerRecord, table: &BookieTable, incomplete: BookieId) -> Option<BookieTable> {
    is_replaceable(record, table, incomplete)
        .then(|| table.clone().with_draining(incomplete))
        .filter(|table| matches!(needs(record, table, 0, |_| true).copies, Copies::Target { .. }))
}

/// Whether `target` must ask the members before it knows its job: the record does not say which replica is incomplete.
#[must_use]
pub fn may_replace_read_only(
    record: &LedgerRecord,
    table: &BookieTable,
    copies: usize,
    target: BookieId,
) -> bool {
    table.get(target).is_some_and(|b| b.state == BookieState::Rw)
        && record.fragments.iter().flat_map(|f| &f.ensemble).any(|b| is_replaceable(record, table, *b))
        && matches!(job(record, table, copies, target), None | Some(Job::Fill))
}

/// The table in which `target` replaces an incomplete read-only member, given what the members hold. Other members may be
/// incomplete too, so it looks for one that it can replace.
#[must_use]
pub fn replaced_by(
    record: &LedgerRecord,
    table: &BookieTable,
    copies: usize,
    target: BookieId,
    held: impl Fn(BookieId) -> Held,
) -> Option<BookieTable> {
    let (incomplete, _) = survey(record, table, held);
    let mut tables = incomplete.into_iter().filter_map(|member| replacing(record, table, member));
    tables.find(|table| matches!(job(record, table, copies, target), Some(Job::Replace { .. })))
}
