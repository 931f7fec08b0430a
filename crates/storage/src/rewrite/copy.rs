//! Copying what is live into a new sealed segment, sorted by ledger and entry.

use std::{
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use tidemill_runtime::io::File;
use tidemill_types::LedgerId;

use super::{Handles, Purpose, Stop, batch::BatchReader, groups::Groups, sample::Saving, unlink};
use crate::{
    counters::add,
    format::{
        BLOCK, block_up,
        control::segment_name,
        group::GROUP_HEAD,
        header::SegmentHeader,
        index::{self, Place, Run},
        record,
    },
    lane::{Lane, seal},
    ledger::Located,
    lookup::{self, Resolved},
    scrub::check::BadPart,
    segment::{IndexError, Segment},
    shared::Shared,
};

/// The new segment, sealed and synced, not listed yet.
pub(super) struct Copied {
    pub(super) segment: Arc<Segment>,
    pub(super) runs: Vec<Run>,
    /// Every ledger that the sources name, by the handle that it had when it was copied.
    pub(super) ledgers: Handles,
    /// The entries that went into new blocks.
    packed_entries: u64,
    /// The live bytes of the sources.
    source_bytes: u64,
}

impl Copied {
    /// Counts what packing has done, once the copy has replaced its sources.
    pub(super) fn count(&self, shared: &Shared, lane: &Lane) {
        if self.packed_entries > 0 {
            tracing::debug!(target: "tidemill_rare", "packed entries of segments");
        }
        add(&shared.counters.packed_entries, self.packed_entries);
        let copied_bytes = self.segment.copied_bytes.load(Ordering::Relaxed);
        add(&lane.packed_away_bytes, self.source_bytes.saturating_sub(copied_bytes));
    }
}

/// A live entry, or consecutive live entries of one block.
pub(super) struct Live {
    pub(super) ledger: LedgerId,
    pub(super) entry: i64,
    pub(super) count: u32,
    pub(super) segment: Arc<Segment>,
    pub(super) place: Place,
}

impl Live {
    /// The entry after the last one.
    pub(super) fn end(&self) -> i64 {
        self.entry + i64::from(self.count)
    }
}

/// Appends `next`, without the entries that the last element has already. Neighbours in one block become one element.
fn append(all: &mut Vec<Live>, mut next: Live) {
    if let Some(last) =
        all.last_mut().filter(|l| l.ledger == next.ledger && (l.entry..=l.end()).contains(&next.entry))
    {
        next.count = u32::try_from(next.end() - last.end()).unwrap_or(0);
        next.entry = last.end();
        if next.count == 0 || (last.segment.number, last.place) == (next.segment.number, next.place) {
            last.count += next.count;
            return;
        }
    }
    all.push(next);
}

pub(super) fn kept(error: &io::Error, segment: &Segment) -> Stop {
    tracing::warn!(%error, path = %segment.path.display(), "cannot rewrite segments; keeping the old ones");
    Stop::Kept
}

/// A damaged entry in a source: the source is kept until that entry is repaired (R14).
pub(super) fn await_repair(segment: &Segment, ledger: LedgerId, entry: i64) -> Stop {
    tracing::warn!(path = %segment.path.display(), ledger = ledger.0, entry, "a segment is rewritten once its corrupt entry is repaired");
    segment.notes.lock().damaged_entry = Some((ledger, entry));
    Stop::Kept
}

/// Damaged metadata in a source: it is kept while anything in it is live, so that what it held is never denied (R14).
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
        let lost_page =
            shared.damage.segments.lock().get(&(lane.index, source.number)) == Some(&BadPart::Page);
        for run in runs {
            let Some(ledger) = shared.ledgers.get(run.ledger) else { continue };
            ledgers.entry(run.ledger).or_insert_with(|| Arc::clone(&ledger));
            let entries: Result<Vec<i64>, IndexError> = (run.row..run.row + run.count)
                .map(|row| source.row(&shared.cache, run.first, row).map(|(entry, _)| entry))
                .collect();
            let entries = match entries {
                Ok(entries) => entries,
                // The scrub could not rebuild the page, so each entry that it may have named must be found elsewhere.
                Err(IndexError::Damaged) if lost_page => (run.first..=run.last).collect(),
                Err(e) => return Err(index_error(&e, source)),
            };
            for entry in entries {
                let located = ledger.state.lock().locate(entry);
                let Located::Sealed(extents) = located else { continue };
                match lookup::resolve(shared, lane, &extents, entry) {
                    Resolved::At(s, place) if sources.iter().any(|source| source.number == s.number) => {
                        append(&mut out, Live { ledger: run.ledger, entry, count: 1, segment: s, place });
                    }
                    Resolved::Failed(IndexError::Damaged)
                        if lost_page || shared.damage.has(run.ledger, entry) =>
                    {
                        shared.damage.note(run.ledger, entry, entry);
                        return Err(await_repair(source, run.ledger, entry));
                    }
                    Resolved::Failed(e) => return Err(index_error(&e, source)),
                    Resolved::At(..) | Resolved::Absent | Resolved::Moved => {}
                }
            }
        }
    }
    out.sort_unstable_by_key(|l| (l.ledger, l.entry));
    let mut distinct = Vec::with_capacity(out.len());
    for next in out {
        append(&mut distinct, next);
    }
    Ok(distinct)
}

/// The most bytes that the new segment will have: on a full disk it may not take more than it says.
fn size(entries: &[Live], group_bytes: usize, packs: bool) -> u64 {
    let (mut data, mut group, mut ledgers) = (0, 0, 0);
    let slack = group_slack(packs);
    let close = |group: u64| if group == 0 { 0 } else { block_up(GROUP_HEAD as u64 + group) + slack };
    for (i, l) in entries.iter().enumerate() {
        let len = u64::from(l.place.len);
        if group > 0 && group + len > group_bytes as u64 {
            data += close(std::mem::take(&mut group));
        }
        group += record::RECORD_HEAD as u64 + len;
        ledgers += u64::from(i == 0 || entries[i - 1].ledger != l.ledger);
    }
    let pages =
        entries.iter().map(|l| u64::from(l.count)).sum::<u64>().div_ceil(u64::from(index::ROWS_PER_PAGE));
    BLOCK + data + close(group) + pages * BLOCK + block_up(ledgers * index::RUN as u64) + BLOCK
}

/// Blocks are smaller than their entries, but may fall into more groups, each with its own padding.
pub(super) fn group_slack(packs: bool) -> u64 {
    if packs { 2 * BLOCK } else { 0 }
}

/// Short ones: no sync is saved by a long one here, and adds wait behind each.
pub(super) fn group_bytes(shared: &Shared) -> usize {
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
    let packs = shared.packs();
    if packs {
        tracing::debug!(target: "tidemill_rare", "begins to pack segments");
    }
    let size = size(&entries, group_bytes(shared), packs);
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
        live_entries: AtomicI64::new(0),
        copied_bytes: AtomicU64::new(0),
        keep: AtomicBool::new(false),
        footer: OnceLock::new(),
        notes: Mutex::default(),
    };
    if packs {
        segment.notes.lock().saving = Saving::Nothing;
    }
    let reader = BatchReader::new(shared, purpose, sources);
    match fill(shared, lane, &segment, &entries, reader, purpose, packs) {
        Ok((runs, packed_entries)) => {
            let source_bytes = entries.iter().map(|l| u64::from(l.place.len)).sum();
            Ok(Copied { segment: Arc::new(segment), runs, ledgers, packed_entries, source_bytes })
        }
        Err(stop) => {
            if matches!(stop, Stop::Kept) {
                unlink(&*shared.disk, &segment.path);
            }
            Err(stop)
        }
    }
}

/// Returns the directory, and the number of entries that were packed.
fn fill(
    shared: &Shared,
    lane: &Lane,
    segment: &Segment,
    entries: &[Live],
    mut reader: BatchReader<'_>,
    purpose: Purpose<'_>,
    packs: bool,
) -> Result<(Vec<Run>, u64), Stop> {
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
    let at = write(&[&header.encode()], 0)?;
    let fatal = |e: io::Error, path| Stop::Fatal(shared.poison("sync", path, &e));
    // Durable before the first group: a boot that finds groups under a header that it cannot read must take them for data (R21).
    segment.file.sync_data().map_err(|e| fatal(e, &segment.path))?;
    let packer = packs.then(|| shared.packer());
    let mut groups = Groups::new(segment.uuid, at, group_bytes(shared), packer, &write);
    let mut rest = entries.iter();
    while !rest.as_slice().is_empty() {
        for (stored, live) in reader.read(rest.as_slice())?.into_iter().zip(&mut rest) {
            if !groups.add(stored, live.entry..live.end())? {
                return Err(reader.damaged(live));
            }
        }
    }
    let written = groups.finish()?;
    debug_assert_eq!(written.end, block_up(written.end.max(GROUP_HEAD as u64)));
    let built = index::build(segment.uuid, &written.rows);
    segment.copied_bytes.store(built.runs.iter().map(|run| u64::from(run.bytes)).sum(), Ordering::Relaxed);
    let tail = seal::tail(segment, written.groups, written.end, &built, None);
    write(&[&tail.bytes], written.end)?;
    let len = tail.footer.file_len();
    segment.file.set_len(len).map_err(|e| kept(&e, segment))?;
    segment.file.sync_data().map_err(|e| fatal(e, &segment.path))?;
    shared.disk.sync_dir(&lane.dir).map_err(|e| fatal(e, &lane.dir))?;
    segment.len.store(len, Ordering::Relaxed);
    segment.set_sealed(tail.footer);
    Ok((built.runs, written.packed_entries))
}
