//! Copying what is live into a new sealed segment, sorted by ledger and entry.

use std::{
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use tidemill_runtime::io::File;
use tidemill_types::{EntryHeader, LedgerId};

use super::{Handles, Purpose, Stop, batch::BatchReader, unlink};
use crate::{
    counters::add,
    format::{
        BLOCK, block_up,
        control::segment_name,
        group::{GROUP_HEAD, GroupBuilder},
        header::SegmentHeader,
        index::{self, IndexRow, Place, Run},
        record,
    },
    lane::{Lane, seal},
    ledger::Located,
    lookup::{self, Resolved},
    segment::{IndexError, Segment},
    shared::Shared,
};

/// The new segment, sealed and synced, not listed yet.
pub(super) struct Copied {
    pub(super) segment: Arc<Segment>,
    pub(super) runs: Vec<Run>,
    /// Every ledger that the sources name, by the handle that it had when it was copied.
    pub(super) ledgers: Handles,
}

pub(super) struct Live {
    pub(super) ledger: LedgerId,
    pub(super) entry: i64,
    pub(super) segment: Arc<Segment>,
    pub(super) place: Place,
}

pub(super) fn kept(error: &io::Error, segment: &Segment) -> Stop {
    tracing::warn!(%error, path = %segment.path.display(), "cannot rewrite segments; keeping the old ones");
    Stop::Kept
}

/// Damage in a source: it is kept while anything in it is live, so that what it held is never denied (R14).
pub(super) fn keep(segment: &Segment) -> Stop {
    tracing::error!(path = %segment.path.display(), "a segment is corrupt, so it is not rewritten");
    segment.keep.store(true, Ordering::Relaxed);
    Stop::Kept
}

pub(super) fn index_error(e: &IndexError, segment: &Segment) -> Stop {
    match e {
        IndexError::Io(e) => kept(e, segment),
        IndexError::Damaged => keep(segment),
    }
}

/// Lists the live entries of the sources.
fn live(
    shared: &Shared,
    lane: &Lane,
    sources: &[Arc<Segment>],
    ledgers: &mut Handles,
) -> Result<Vec<Live>, Stop> {
    let mut out = Vec::new();
    for source in sources {
        let Some(footer) = source.footer.get() else { return Err(keep(source)) };
        let runs = source.read_runs(footer).map_err(|e| index_error(&e, source))?;
        for run in runs {
            let Some(ledger) = shared.ledgers.get(run.ledger) else { continue };
            ledgers.entry(run.ledger).or_insert_with(|| Arc::clone(&ledger));
            for row in run.row..run.row + run.count {
                let (entry, _) =
                    source.row(&shared.cache, run.first, row).map_err(|e| index_error(&e, source))?;
                let located = ledger.state.lock().locate(entry);
                let Located::Sealed(extents) = located else { continue };
                match lookup::resolve(shared, lane, &extents, entry) {
                    Resolved::At(s, place) if sources.iter().any(|source| source.number == s.number) => {
                        out.push(Live { ledger: run.ledger, entry, segment: s, place });
                    }
                    Resolved::Failed(e) => return Err(index_error(&e, source)),
                    Resolved::At(..) | Resolved::Absent | Resolved::Moved => {}
                }
            }
        }
    }
    out.sort_unstable_by_key(|l| (l.ledger, l.entry));
    out.dedup_by_key(|l| (l.ledger, l.entry));
    Ok(out)
}

/// Bytes that the new segment will have: on a full disk it may not take more than it says.
fn size(entries: &[Live], group_bytes: usize) -> u64 {
    let (mut data, mut group, mut ledgers) = (0, 0, 0);
    let close = |group: u64| if group == 0 { 0 } else { block_up(GROUP_HEAD as u64 + group) };
    for (i, l) in entries.iter().enumerate() {
        let len = u64::from(l.place.len);
        if group > 0 && group + len > group_bytes as u64 {
            data += close(std::mem::take(&mut group));
        }
        group += record::RECORD_HEAD as u64 + len;
        ledgers += u64::from(i == 0 || entries[i - 1].ledger != l.ledger);
    }
    let pages = (entries.len() as u64).div_ceil(u64::from(index::ROWS_PER_PAGE));
    BLOCK + data + close(group) + pages * BLOCK + block_up(ledgers * index::RUN as u64) + BLOCK
}

/// Short ones: no sync is saved by a long one here, and adds wait behind each.
fn group_bytes(shared: &Shared) -> usize {
    shared.config.group_bytes.min(1 << 20)
}

/// Writes the new segment.
pub(super) fn copy(
    shared: &Shared,
    lane: &Lane,
    sources: &[Arc<Segment>],
    purpose: Purpose<'_>,
) -> Result<Copied, Stop> {
    // The number comes first: a deletion made from now on has a bound above it and hides what is being copied.
    let number = lane.control.lock().allocate();
    let mut ledgers = Handles::new();
    let entries = live(shared, lane, sources, &mut ledgers)?;
    let path = lane.dir.join(segment_name(number));
    let size = size(&entries, group_bytes(shared));
    let created = match purpose {
        // Nobody takes the room between the reserve's end and this file's beginning.
        Purpose::Reclaim { .. } => {
            shared.cores[usize::from(lane.index)].lock().copy_file(shared, &path, size)
        }
        Purpose::Sort { .. } => shared.disk.create(&path, size),
    };
    let file = match created {
        Ok(f) => f,
        Err(error) => {
            tracing::warn!(%error, size, "not enough free space to rewrite segments");
            return Err(Stop::Kept);
        }
    };
    let segment = Segment {
        lane: lane.index,
        number,
        uuid: (shared.config.new_uuid)(),
        rewritten: true,
        file: shared.files.adopt(path.clone(), file),
        path,
        first_group: 1,
        len: AtomicU64::new(size),
        live: AtomicI64::new(0),
        copied_bytes: AtomicU64::new(entries.iter().map(|l| u64::from(l.place.len)).sum()),
        keep: AtomicBool::new(false),
        footer: OnceLock::new(),
    };
    let reader = BatchReader::new(shared, purpose, sources);
    match fill(shared, lane, &segment, &entries, reader, purpose) {
        Ok(runs) => Ok(Copied { segment: Arc::new(segment), runs, ledgers }),
        Err(stop) => {
            if matches!(stop, Stop::Kept) {
                unlink(&*shared.disk, &segment.path);
            }
            Err(stop)
        }
    }
}

fn fill(
    shared: &Shared,
    lane: &Lane,
    segment: &Segment,
    entries: &[Live],
    mut reader: BatchReader<'_>,
    purpose: Purpose<'_>,
) -> Result<Vec<Run>, Stop> {
    let write = |parts: &[&[u8]], at: u64| {
        segment.file.write_blocks_at(parts, at).map_err(|e| kept(&e, segment))?;
        let len = parts.iter().map(|p| p.len() as u64).sum();
        add(&shared.counters.rewritten_bytes, len);
        purpose.after_write(len)?;
        Ok::<u64, Stop>(at + len)
    };
    let header = SegmentHeader {
        lane: lane.uuid,
        uuid: segment.uuid,
        number: segment.number,
        rewritten: true,
        first_group: 1,
    };
    let mut at = write(&[&header.encode()], 0)?;
    let fatal = |e: io::Error, path| Stop::Fatal(shared.poison("sync", path, &e));
    // Durable before the first group: a boot that finds groups under a header that it cannot read must take them for data (R21).
    segment.file.sync_data().map_err(|e| fatal(e, &segment.path))?;
    let mut rows = Vec::with_capacity(entries.len());
    let mut builder = GroupBuilder::default();
    builder.clear();
    let mut group = 1;
    let mut batch = Bytes::new();
    for (i, l) in entries.iter().enumerate() {
        if batch.is_empty() {
            batch = reader.read(&entries[i..])?;
        }
        let bytes = batch.split_to(l.place.len as usize);
        if !builder.is_empty() && builder.len() + bytes.len() > group_bytes(shared) {
            at = write(&builder.finish(segment.uuid, group, false), at)?;
            group += 1;
            builder.clear();
        }
        let in_group = builder.push(|b| record::put_entry(b, record::ADD, &bytes));
        let place =
            Place { offset: u32::try_from(at + in_group as u64).map_err(|_| Stop::Kept)?, len: l.place.len };
        let lac = EntryHeader::parse(&bytes).map_or(-1, |h| h.lac.0);
        rows.push(IndexRow { ledger: l.ledger, entry: l.entry, place, lac });
    }
    if !builder.is_empty() {
        at = write(&builder.finish(segment.uuid, group, false), at)?;
        group += 1;
    }
    debug_assert_eq!(at, block_up(at.max(GROUP_HEAD as u64)));
    let built = index::build(segment.uuid, &rows);
    let tail = seal::tail(segment, group - 1, at, &built, None);
    write(&[&tail.bytes], at)?;
    let len = tail.footer.file_len();
    segment.file.set_len(len).map_err(|e| kept(&e, segment))?;
    segment.file.sync_data().map_err(|e| fatal(e, &segment.path))?;
    shared.disk.sync_dir(&lane.dir).map_err(|e| fatal(e, &lane.dir))?;
    segment.len.store(len, Ordering::Relaxed);
    segment.set_sealed(tail.footer);
    Ok(built.runs)
}
