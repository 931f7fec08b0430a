//! Restores the header, index and footer of a sealed segment in place.
//!
//! The header and the footer are in memory, and the index follows from the groups. It is used only if it has the checksum in the
//! footer. Only blocks that differ are written, so a crash in between damages nothing that was intact.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use tidemill_runtime::io::File;
use tidemill_types::{LedgerId, entry::crc32c};

use crate::{
    format::{
        BLOCK_LEN,
        footer::Footer,
        header::SegmentHeader,
        index::{self, IndexRow, ROWS_PER_PAGE},
        scan::scan,
    },
    lane::Lane,
    segment::Segment,
    shared::Shared,
};

/// Restores what can be restored. A checkpoint cannot, and neither can the index of a segment whose groups are damaged too.
pub(super) fn rebuild(shared: &Shared, lane: &Lane, segment: &Segment) -> io::Result<()> {
    let Some(footer) = segment.footer.get() else { return Ok(()) };
    let header = SegmentHeader {
        lane: lane.uuid,
        uuid: segment.uuid,
        number: segment.number,
        rewritten: segment.rewritten,
        first_group: segment.first_group,
    };
    let mut tail = read(segment, footer.index_at, footer.at() - footer.index_at)?;
    if let Some(index) = index_from_groups(shared, segment, footer, &tail)? {
        tail[..index.len()].copy_from_slice(&index);
    }
    tail.extend_from_slice(&footer.encode());
    restore(shared, segment, 0, &header.encode())?;
    restore(shared, segment, footer.index_at, &tail)
}

/// What is beyond the end of the file reads as zeros.
fn read(segment: &Segment, at: u64, len: u64) -> io::Result<Vec<u8>> {
    let size = |len: u64| usize::try_from(len).map_err(io::Error::other);
    let mut bytes = vec![0; size(len)?];
    let present = size(segment.file.len()?.saturating_sub(at).min(len))?;
    segment.file.read_exact_at(&mut bytes[..present], at)?;
    Ok(bytes)
}

/// The pages and the directory as they were sealed. `tail` is what the disk has in their place.
fn index_from_groups(
    shared: &Shared,
    segment: &Segment,
    footer: &Footer,
    tail: &[u8],
) -> io::Result<Option<Vec<u8>>> {
    let mut rows = BTreeMap::new();
    scan(&segment.file, segment.uuid, segment.first_group, &mut |record, offset| {
        if let Ok(offset) = u32::try_from(offset) {
            rows.extend(record.rows(offset).map(|row| ((row.ledger, row.entry), row)));
        }
    })?;
    // The index leaves out the ledgers that were collected before the segment was sealed.
    let indexed: BTreeSet<LedgerId> = match segment.read_runs(footer) {
        Ok(runs) => runs.iter().map(|run| run.ledger).collect(),
        Err(_) => {
            let offsets = indexed_offsets(segment, footer, tail);
            let is_indexed = |row: &&IndexRow| {
                offsets.contains(&row.place.offset) || shared.ledgers.get(row.ledger).is_some()
            };
            rows.values().filter(is_indexed).map(|row| row.ledger).collect()
        }
    };
    Ok([false, true].into_iter().find_map(|with_all| {
        let rows: Vec<_> =
            rows.values().filter(|row| with_all || indexed.contains(&row.ledger)).copied().collect();
        let built = index::build(segment.uuid, &rows);
        let runs = index::encode_runs(&built.runs);
        let is_original = built.rows == footer.rows
            && runs.len() as u64 == footer.runs_len()
            && crc32c(&[segment.uuid.as_bytes(), &runs]) == footer.runs_crc;
        is_original.then(|| [built.pages, runs].concat())
    }))
}

/// The offsets of the entries on intact pages.
fn indexed_offsets(segment: &Segment, footer: &Footer, tail: &[u8]) -> BTreeSet<u32> {
    (0..footer.rows.div_ceil(ROWS_PER_PAGE))
        .zip(tail.chunks(BLOCK_LEN))
        .filter(|(number, page)| index::check_page(segment.uuid, *number, page))
        .flat_map(|(_, page)| (0..ROWS_PER_PAGE).filter_map(|row| index::page_row(page, row)))
        .map(|(_, place)| place.offset)
        .collect()
}

fn restore(shared: &Shared, segment: &Segment, at: u64, blocks: &[u8]) -> io::Result<()> {
    let found = read(segment, at, blocks.len() as u64)?;
    if found == blocks {
        return Ok(());
    }
    for ((offset, block), found) in
        (at..).step_by(BLOCK_LEN).zip(blocks.chunks(BLOCK_LEN)).zip(found.chunks(BLOCK_LEN))
    {
        if block != found {
            segment.file.write_blocks_at(&[block], offset)?;
        }
    }
    // R17: a failed sync stops the process.
    segment.file.sync_data().map_err(|e| io::Error::other(shared.poison("sync", &segment.path, &e).why))?;
    segment.file.unpin();
    Ok(())
}
