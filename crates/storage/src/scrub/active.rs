//! Checking the segment that still takes groups: on a quiet bookie it may do so for months.

use std::io;

use tidemill_types::LedgerId;

use super::check::{Checked, Row, check_rows};
use crate::{segment::Segment, shared::Shared};

/// Reads the entries that it has now, by the index in memory. `Ok(None)`: `pace` said no.
///
/// # Errors
/// A read failed.
pub(super) fn check(
    shared: &Shared,
    segment: &Segment,
    pace: &dyn Fn(u64) -> bool,
) -> io::Result<Option<Checked>> {
    let mut rows = Vec::new();
    for ledger in shared.ledgers.of_lane(segment.lane) {
        let state = ledger.state.lock();
        let here = state.active.iter().filter(|a| a.segment == segment.number).flat_map(|a| &a.rows);
        rows.extend(here.map(|r| Row { place: r.place, ledger: ledger.id, entry: r.entry }));
    }
    let checked = check_rows(segment, rows, pace, Checked::default())?;
    for &(ledger, entry) in checked.iter().flat_map(|c| &c.bad) {
        forget_bytes(shared, ledger, entry);
    }
    Ok(checked)
}

/// Good bytes in memory would hide the bad ones on the disk, also from the add that is to replace them.
fn forget_bytes(shared: &Shared, ledger: LedgerId, entry: i64) {
    if let Some(ledger) = shared.ledgers.get(ledger) {
        ledger.state.lock().forget_bytes(entry);
    }
}
