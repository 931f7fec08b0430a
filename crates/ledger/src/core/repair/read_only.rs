//! Replaces an incomplete replica on a read-only bookie, which may stay too full to take the missing entries.
//!
//! For that ledger alone, the auditor and the target both treat the bookie as draining, so the repair is an ordinary replacement.

use tidemill_types::{BookieId, BookieState, LedgerRecord, LedgerState};

use super::{
    job::{Job, job},
    needs::{Copies, needs},
};
use crate::{BookieInfo, BookieTable};

fn is_replaceable(record: &LedgerRecord, table: &BookieTable, member: BookieId) -> bool {
    record.state == LedgerState::Closed && table.get(member).is_some_and(|b| b.state == BookieState::Ro)
}

/// The table in which `incomplete` leaves the ledger, or `None` if it is to be filled.
#[must_use]
pub fn replacing(record: &LedgerRecord, table: &BookieTable, incomplete: BookieId) -> Option<BookieTable> {
    is_replaceable(record, table, incomplete).then(|| table.clone().with_draining(incomplete))
}

/// The bookie that should take the place of `incomplete`, if that is read-only and there is a spare.
#[must_use]
pub fn replacement<'a>(
    record: &LedgerRecord,
    table: &'a BookieTable,
    incomplete: BookieId,
) -> Option<&'a BookieInfo> {
    match needs(record, &replacing(record, table, incomplete)?, 0, |_| true).copies {
        Copies::Target { bookie, .. } => table.get(bookie),
        Copies::Enough | Copies::Busy | Copies::NoTarget => None,
    }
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
