//! Keeps the files of removed log segments for later ones, because a sync of blocks that were written before changes no extents.
//!
//! After its last group, a reused segment holds stale bytes instead of zeros. They were all written before the segment's uuid was drawn,
//! so none of them is a group of this segment, and a scan passes them as it passes zeros (R19).
//!
//! A spare file has a temporary name until its new header is durable, so a boot never finds a header that contradicts the file's name.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_runtime::io::{Disk, File, OpenMode, TEMP_SUFFIX};
use tidemill_types::erasure::ErasureTime;

use super::{
    Lane,
    core::Core,
    next_segment::{CreateError, NewSegment, SPARE_SEGMENTS},
    runway::SMALL,
};
use crate::{
    error::Poison,
    format::{control::segment_name, header::SegmentHeader},
    rewrite::unlink,
    segment::Segment,
    shared::Shared,
};

/// One is for the next roll, and one makes up for a sort that finishes late.
const MAX_SPARES: usize = 2;
/// The bytes of a removed segment may include deleted records, so they are erased after this long.
const ERASE_AFTER: Duration = Duration::from_secs(600);
/// The most bytes that are erased at once. Adds wait for each step.
const ERASE_STEP: u64 = 256 << 10;

/// What is left of a removed segment in its file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stale {
    /// The offset at which the bytes end.
    pub(super) end: u64,
    /// The clock's `boottime`.
    erase_at: Duration,
}

/// The file of a removed segment.
#[derive(Clone, Debug)]
pub(super) struct Spare {
    pub(super) path: PathBuf,
    stale: Stale,
}

impl Spare {
    /// Turns the file into an empty segment of the same length.
    pub(super) fn into_segment(
        self,
        disk: &dyn Disk,
        dir: PathBuf,
        header: SegmentHeader,
    ) -> Result<NewSegment, CreateError> {
        let give_up = |error| {
            unlink(disk, &self.path);
            CreateError::Write(error)
        };
        let file = disk.open(&self.path, OpenMode::ReadWrite).map_err(give_up)?;
        file.write_blocks_at(&[&header.encode()], 0).map_err(give_up)?;
        file.sync_data().map_err(|error| CreateError::Sync(self.path.clone(), error))?;
        let path = dir.join(segment_name(header.number));
        disk.rename(&self.path, &path).map_err(give_up)?;
        disk.sync_dir(&dir).map_err(|error| CreateError::Sync(dir, error))?;
        Ok(NewSegment { header, path, file, size: self.stale.end, stale: Some(self.stale) })
    }
}

/// The spare files of a lane, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Spares(Vec<Spare>);

impl Spares {
    /// The bytes that they take on the disk.
    pub(super) fn bytes(&self) -> u64 {
        self.0.iter().map(|spare| spare.stale.end).sum()
    }

    /// The newest one that can replace a new file of `size` bytes. Sealing shortens a file a little each time, so it may be a quarter shorter.
    pub(super) fn take(&mut self, size: u64) -> Option<Spare> {
        let found = self.0.iter().rposition(|spare| spare.stale.end >= size / 4 * 3)?;
        Some(self.0.remove(found))
    }

    pub(super) fn delete_all(&mut self, disk: &dyn Disk) {
        for spare in self.0.drain(..) {
            unlink(disk, &spare.path);
        }
    }
}

/// Whether the file of a segment that was just removed should serve as another one. Users wait for the space of deleted data, so a
/// segment that was not sorted is kept only if its groups were small, which is where reuse gains most.
pub(crate) fn is_reusable(shared: &Shared, segment: &Segment, was_sorted: bool) -> bool {
    let Some(footer) = segment.footer.get() else { return false };
    let groups = (footer.last_group + 1).saturating_sub(footer.first_group);
    let sizes = shared.config.segment_bytes / 16..=shared.config.segment_bytes;
    // Damage may come from bad sectors.
    let is_damaged = || {
        segment.keep.load(Ordering::Relaxed)
            || segment.notes.lock().had_damage()
            || shared.damage.segments.lock().contains_key(&(segment.lane, segment.number))
    };
    shared.reuses()
        && !segment.rewritten
        && (was_sorted || footer.index_at <= groups.saturating_mul(SMALL))
        && sizes.contains(&segment.len.load(Ordering::Relaxed))
        && !is_damaged()
}

/// Keeps the file of an unlisted segment as a spare, or deletes it. Owning the segment proves that no reader has it.
pub(crate) fn keep_as_spare(shared: &Shared, lane: &Lane, segment: Segment) {
    let Segment { path: old, number, len, file, .. } = segment;
    drop(file);
    let (disk, core) = (&*shared.disk, &shared.cores[usize::from(lane.index)]);
    if !core.lock().may_keep_spares(shared) {
        return unlink(disk, &old);
    }
    let path = lane.dir.join(format!("{number:08x}.spare{TEMP_SUFFIX}"));
    if let Err(error) = disk.rename(&old, &path) {
        tracing::warn!(%error, path = %old.display(), "cannot keep a segment's file for reuse; deleting it");
        return unlink(disk, &old);
    }
    // The old name must be gone before the header changes.
    if let Err(error) = disk.sync_dir(&lane.dir) {
        shared.poison("sync", &lane.dir, &error);
        return;
    }
    let stale = Stale {
        end: len.into_inner(),
        erase_at: shared.config.clock.boottime() + ErasureTime::limit(shared.config.erasure, ERASE_AFTER),
    };
    let surplus = core.lock().add_spare(shared, Spare { path, stale });
    if let Some(spare) = surplus {
        unlink(disk, &spare.path);
    }
}

/// Erases the stale bytes of a lane that are due. `throttle` is called with the bytes written and may sleep.
pub(crate) fn erase_stale(shared: &Shared, lane: &Lane, throttle: &dyn Fn(u64)) -> Result<(), Poison> {
    if !shared.reuses() {
        return Ok(());
    }
    loop {
        let written = shared.cores[usize::from(lane.index)].lock().erase_step(shared)?;
        if written == 0 {
            return Ok(());
        }
        throttle(written);
    }
}

impl Core {
    /// Spares go first when space gets short, so that they never keep a sort or a roll from starting.
    fn may_keep_spares(&self, shared: &Shared) -> bool {
        !self.stopped && self.has_spare_segments(shared, SPARE_SEGMENTS)
    }

    /// Returns a spare that is one too many.
    fn add_spare(&mut self, shared: &Shared, spare: Spare) -> Option<Spare> {
        if !self.may_keep_spares(shared) {
            return Some(spare);
        }
        self.spares.0.push(spare);
        (self.spares.0.len() > MAX_SPARES).then(|| self.spares.0.remove(0))
    }

    pub(super) fn delete_spares_if_short(&mut self, shared: &Shared) {
        if !self.spares.0.is_empty() && !self.may_keep_spares(shared) {
            self.spares.delete_all(&*shared.disk);
        }
    }

    /// Deletes the unused files that are due, and overwrites the end of the active segment's stale bytes. Returns the bytes written.
    fn erase_step(&mut self, shared: &Shared) -> Result<u64, Poison> {
        if self.stopped || shared.poisoned().is_some() {
            return Ok(0);
        }
        let now = shared.config.clock.boottime();
        let is_due = |stale: &Stale| stale.erase_at <= now;
        for spare in self.spares.0.extract_if(.., |spare| is_due(&spare.stale)) {
            unlink(&*shared.disk, &spare.path);
        }
        self.check_next_segment(shared)?;
        if self.next.stale().as_ref().is_some_and(is_due) {
            self.discard_next_segment(shared)?;
        }
        let Some(active) = &mut self.active else { return Ok(0) };
        let Some(stale) = active.stale.filter(is_due) else { return Ok(0) };
        let from = stale.end.saturating_sub(ERASE_STEP).max(active.data_end);
        let len = stale.end.saturating_sub(from);
        if len > 0 {
            let segment = Arc::clone(&active.segment);
            let zeros = vec![0; usize::try_from(len).unwrap_or(0)];
            if let Err(error) = segment.file.write_blocks_at(&[&zeros], from) {
                tracing::warn!(%error, path = %segment.path.display(), "cannot erase the old bytes of a reused segment; will retry");
                return Ok(0);
            }
            segment.file.sync_data().map_err(|error| shared.poison("sync", &segment.path, &error))?;
            Self::count_written(shared, len);
        }
        active.stale = (from > active.data_end).then_some(Stale { end: from, ..stale });
        Ok(len)
    }
}
