//! The file `damage`: magic `TMDG`, version 1, in the frame of the small files. Body: for each range of damaged entries ledger (8), first (8) and last
//! entry (8), ascending. In the first lane; it may be missing.
//!
//! Without it a restart would count damaged copies as held until the next pass of the scrub: a repair that is under way would find nothing
//! missing and end.

use std::{io, path::Path, sync::atomic::Ordering};

use tidemill_runtime::io::{Disk, read_all, write_durably};
use tidemill_types::LedgerId;

use crate::{
    format::codec::{Reader, frame, unframe},
    shared::Shared,
};

pub(crate) const NAME: &str = "damage";
const MAGIC: [u8; 4] = *b"TMDG";
const VERSION: u16 = 1;
/// Ranges in the file. A disk with more of them is to be replaced, and the scrub finds the others again.
const MOST: usize = 2_000;
const MAX_LEN: u64 = 64 << 10;

/// A range of entries of one ledger.
pub(crate) type Row = (LedgerId, i64, i64);

pub(crate) fn encode(rows: &[Row]) -> Vec<u8> {
    let mut body = Vec::with_capacity(rows.len() * 24);
    for (ledger, first, last) in rows {
        body.extend_from_slice(&ledger.0.to_be_bytes());
        body.extend_from_slice(&first.to_be_bytes());
        body.extend_from_slice(&last.to_be_bytes());
    }
    frame(MAGIC, VERSION, &body)
}

pub(crate) fn decode(bytes: &[u8]) -> Option<Vec<Row>> {
    let mut r = Reader(unframe(MAGIC, VERSION, bytes).ok()?);
    let mut rows: Vec<Row> = Vec::new();
    while !r.0.is_empty() {
        let row = (LedgerId(r.u64()?), r.i64()?, r.i64()?);
        let ascends = rows.last().is_none_or(|(l, _, last)| (*l, *last) < (row.0, row.1));
        if row.1 < 0 || row.2 < row.1 || !ascends || rows.len() >= MOST {
            return None;
        }
        rows.push(row);
    }
    Some(rows)
}

/// Writes down what is known, if that has changed. Whether a restart will know it.
pub(crate) fn keep(shared: &Shared) -> bool {
    let Some(lane) = shared.lanes.first() else { return false };
    // One at a time, to the end: who finds nothing new relies on what another one is writing.
    let _writing = shared.damage.writing.lock();
    if !shared.damage.changed.swap(false, Ordering::AcqRel) {
        return true;
    }
    let mut rows: Vec<Row> = Vec::new();
    for (ledger, ranges) in shared.damage.all() {
        rows.extend(ranges.iter().map(|r| (ledger, r.first.0, r.last.0)));
    }
    rows.truncate(MOST);
    if let Err(error) = write_durably(&*shared.disk, &lane.dir.join(NAME), &encode(&rows)) {
        tracing::warn!(%error, "cannot save the list of corrupt entries; will retry");
        shared.damage.changed.store(true, Ordering::Release);
        return false;
    }
    true
}

/// What was damaged before a restart. Nothing is read for it: a copy that was replaced since the file was written is known as good by the next
/// recovery add of the same bytes.
pub(crate) fn recall(shared: &Shared) {
    let Some(lane) = shared.lanes.first() else { return };
    match read(&*shared.disk, &lane.dir) {
        Ok(rows) => {
            for (ledger, first, last) in rows.unwrap_or_default() {
                if shared.ledgers.get(ledger).is_some() {
                    shared.damage.note(ledger, first, last);
                }
            }
        }
        Err(error) => {
            tracing::warn!(%error, "cannot read the saved list of corrupt entries; the scrubber will find them again");
        }
    }
}

fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Vec<Row>>> {
    Ok(read_all(disk, &dir.join(NAME), MAX_LEN)?.and_then(|bytes| decode(&bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let rows = vec![(LedgerId(2), 5, 7), (LedgerId(2), 50, 50), (LedgerId(9), 0, 0)];
        let bytes = encode(&rows);
        let hex: String = bytes[..36].iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, "544d44470001000000000048000000000000000200000000000000050000000000000007");
        assert_eq!(decode(&bytes), Some(rows));
        assert_eq!(decode(&encode(&[])), Some(vec![]));
        for bad in [vec![(LedgerId(2), 7, 5)], vec![(LedgerId(2), 5, 7), (LedgerId(2), 6, 8)]] {
            assert_eq!(decode(&encode(&bad)), None, "{bad:?}");
        }
    }
}
