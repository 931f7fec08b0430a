//! Creates and syncs the next segment in the background, so that a roll stops the lane for three syncs instead of seven.
//!
//! The file has a header and no groups of its own, and the control file lists it only at the roll. After a crash, the boot therefore
//! removes it as a leftover.

use std::{
    io,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    thread::JoinHandle,
    time::Duration,
};

use tidemill_runtime::io::{Disk, File};

use super::{core::Core, headroom::spare_bytes, reuse::Stale, roll::staggered};
use crate::{
    config::Driver,
    error::Poison,
    format::{BLOCK, control::segment_name, header::SegmentHeader},
    rewrite::unlink,
    shared::Shared,
};

/// A segment is prepared only if the disk has room for this many. A sort needs the other three.
pub(super) const SPARE_SEGMENTS: u64 = 4;
/// The least time between two preparations of which the first was not used.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The file of a log segment whose header and name are durable, and that is not listed yet.
#[derive(Debug)]
pub(super) struct NewSegment {
    pub(super) header: SegmentHeader,
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn File>,
    pub(super) size: u64,
    /// `None` unless the file is reused.
    pub(super) stale: Option<Stale>,
}

/// Why a segment was not created.
#[derive(Debug)]
pub(super) enum CreateError {
    /// Nothing has changed, so it can be retried.
    Write(io::Error),
    /// A sync of this path failed (R17).
    Sync(PathBuf, io::Error),
}

impl NewSegment {
    /// Writes the header, and syncs the file and its directory.
    pub(super) fn initialise(self, disk: &dyn Disk, dir: PathBuf) -> Result<Self, CreateError> {
        if let Err(error) = self.file.write_blocks_at(&[&self.header.encode()], 0) {
            unlink(disk, &self.path);
            return Err(CreateError::Write(error));
        }
        self.file.sync_data().map_err(|error| CreateError::Sync(self.path.clone(), error))?;
        disk.sync_dir(&dir).map_err(|error| CreateError::Sync(dir, error))?;
        Ok(self)
    }
}

/// The segment that will follow the active one.
#[derive(Debug, Default)]
pub(super) struct NextSegment {
    running: Option<JoinHandle<Result<NewSegment, CreateError>>>,
    ready: Option<NewSegment>,
    /// The bound of the newest deletion. It would hide a ledger that is created again in a segment with a lower number.
    pub(super) min_number: u32,
    retry_at: Duration,
}

impl NextSegment {
    /// The bytes that the prepared file takes on the disk.
    pub(super) fn bytes(&self) -> u64 {
        self.ready.as_ref().map_or(0, |segment| segment.size)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.ready.is_some()
    }

    /// What the prepared file holds of an earlier segment.
    pub(super) fn stale(&self) -> Option<Stale> {
        self.ready.as_ref()?.stale
    }

    /// Waits for the background thread, so that nothing writes to the directory after the lane has stopped.
    pub(super) fn abandon(&mut self) {
        if let Some(thread) = self.running.take() {
            // The lane has stopped, so only the next boot looks at the result.
            drop(thread.join());
        }
    }
}

impl Core {
    /// Takes the result of the background thread if it has finished. A failed sync stops the engine (R17).
    pub(super) fn check_next_segment(&mut self, shared: &Shared) -> Result<(), Poison> {
        if self.next.running.as_ref().is_some_and(JoinHandle::is_finished) {
            self.wait_for_next_segment(shared)?;
        }
        // The check of the free space may have taken the result.
        shared.poisoned().cloned().map_or(Ok(()), Err)
    }

    /// Starts to prepare the next segment once the active one is three quarters of the way to its roll, so most idle lanes take no extra space.
    pub(super) fn prepare_next_segment(&mut self, shared: &Shared, now: Duration) -> Result<(), Poison> {
        if self.next.ready.as_ref().is_some_and(|segment| segment.header.number < self.next.min_number) {
            self.discard_next_segment(shared)?;
        }
        let Some(active) = &self.active else { return Ok(()) };
        let len = active.segment.len.load(Ordering::Relaxed);
        let is_started = self.next.running.is_some() || self.next.ready.is_some();
        let is_near =
            self.open_bytes() <= len / 4 || active.early.at.is_some_and(|at| active.data_end >= at / 4 * 3);
        if is_started || !is_near || now < self.next.retry_at {
            return Ok(());
        }
        // Every group takes at least one block, so the active segment cannot reach this number.
        let first_group = self.next_group + len.saturating_sub(active.data_end) / BLOCK;
        let early_size = active.early.file_size().map(|size| size.min(self.largest_segment_bytes(shared)));
        self.next.retry_at = now + RETRY_AFTER;
        if !self.has_spare_segments(shared, SPARE_SEGMENTS) {
            return Ok(());
        }
        let header = self.new_header(shared, first_group);
        let size = early_size.unwrap_or_else(|| staggered(self.segment_bytes(shared), header.uuid));
        let spare = self.spares.take(size);
        let spare_path = spare.as_ref().map(|spare| spare.path.clone());
        let disk = Arc::clone(&shared.disk);
        let dir = self.lane.dir.clone();
        let create = move || {
            if let Some(spare) = spare {
                return spare.into_segment(&*disk, dir, header);
            }
            let path = dir.join(segment_name(header.number));
            let file = disk.create(&path, size).map_err(CreateError::Write)?;
            NewSegment { header, path, file, size, stale: None }.initialise(&*disk, dir)
        };
        if matches!(shared.config.driver, Driver::Inline { .. }) {
            return self.store_next_segment(shared, create());
        }
        match std::thread::Builder::new().name("lane-prepare".to_owned()).spawn(create) {
            Ok(thread) => self.next.running = Some(thread),
            Err(error) => {
                tracing::warn!(%error, "cannot start the thread that prepares the next segment");
                if let Some(path) = spare_path {
                    unlink(&*shared.disk, &path);
                }
            }
        }
        Ok(())
    }

    /// Returns the prepared segment if it can follow the active one, and deletes it otherwise.
    pub(super) fn take_next_segment(&mut self, shared: &Shared) -> Result<Option<NewSegment>, Poison> {
        self.wait_for_next_segment(shared)?;
        let is_usable = self.next.ready.as_ref().is_some_and(|segment| {
            segment.header.number >= self.next.min_number
                && segment.header.first_group >= self.next_group
                && self.has_spare_segments(shared, 1)
        });
        if !is_usable {
            self.discard_next_segment(shared)?;
        }
        self.next.retry_at = Duration::ZERO;
        Ok(self.next.ready.take())
    }

    /// Gives the space of spare files and of a prepared segment back before it could count against any limit.
    pub(super) fn discard_next_segment_if_short(&mut self, shared: &Shared) -> Result<(), Poison> {
        self.delete_spares_if_short(shared);
        let is_started = self.next.running.is_some() || self.next.ready.is_some();
        if is_started && !self.has_spare_segments(shared, 1) {
            self.discard_next_segment(shared)?;
        }
        Ok(())
    }

    /// Deletes the prepared segment, if there is one.
    pub(super) fn discard_next_segment(&mut self, shared: &Shared) -> Result<(), Poison> {
        self.wait_for_next_segment(shared)?;
        if let Some(NewSegment { path, file, .. }) = self.next.ready.take() {
            drop(file);
            unlink(&*shared.disk, &path);
        }
        Ok(())
    }

    pub(super) fn has_spare_segments(&self, shared: &Shared, count: u64) -> bool {
        let needed = count.saturating_mul(shared.config.segment_bytes);
        !self.is_short_of_space()
            && shared.disk.space(&self.lane.dir).is_ok_and(|space| spare_bytes(shared, space) >= needed)
    }

    fn wait_for_next_segment(&mut self, shared: &Shared) -> Result<(), Poison> {
        let Some(thread) = self.next.running.take() else { return Ok(()) };
        let panicked = |_| Err(CreateError::Write(io::Error::other("the thread panicked")));
        self.store_next_segment(shared, thread.join().unwrap_or_else(panicked))
    }

    fn store_next_segment(
        &mut self,
        shared: &Shared,
        created: Result<NewSegment, CreateError>,
    ) -> Result<(), Poison> {
        match created {
            Ok(segment) => {
                Self::count_written(shared, BLOCK);
                self.next.ready = Some(segment);
            }
            Err(CreateError::Write(error)) => {
                tracing::warn!(%error, dir = %self.lane.dir.display(), "cannot prepare the next segment; will retry");
            }
            Err(CreateError::Sync(path, error)) => return Err(shared.poison("sync", &path, &error)),
        }
        Ok(())
    }
}
