//! Room that is kept for what must get through on a full disk: fences, LACs, collections, recovery adds.
//!
//! The reserve is a preallocated file beside the segments. When no ordinary segment can be made any more, the next of those
//! operations turns it into one; plain adds never do. What is left of the disk then becomes the next reserve, so that also the
//! tenth restart of a full bookie can write its fences, and a collection can free the disk again.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use tidemill_runtime::io::{File, OpenMode, TEMP_SUFFIX};

use super::{core::Core, headroom::small_segment_bytes};
use crate::{format::BLOCK, shared::Shared};

/// Name of the file in a lane folder.
pub(super) const NAME: &str = "reserve";
/// A smaller one is not worth a file, bytes: header, some groups, index and footer.
pub(crate) const LEAST: u64 = 64 << 10;

/// A reserve of at most this many bytes only gives blocks to control files, and never becomes a segment.
const STUB: u64 = LEAST / 2;

/// Whom a new segment is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// Plain adds: they leave the headroom and the reserve alone.
    Plain,
    /// Essential adds: they may use the headroom.
    Essential,
    /// What must get through.
    Urgent,
}

fn full(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, what.to_owned())
}

/// Bytes that stay free beside segments and reserve: cookies and control files are replaced by a second copy.
pub(crate) fn margin(shared: &Shared) -> u64 {
    (shared.config.segment_bytes / 16).min(1 << 20)
}

impl Core {
    fn reserve_path(&self) -> PathBuf {
        self.lane.dir.join(NAME)
    }

    fn set_reserve(&mut self, bytes: u64) {
        (self.reserve, self.largest_reserve) = (bytes, self.largest_reserve.max(bytes));
        self.lane.reserve_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Takes over the reserve of an earlier boot, or makes one before any segment takes the room.
    pub(crate) fn find_reserve(&mut self, shared: &Shared) {
        let len = shared.disk.open(&self.reserve_path(), OpenMode::Read).and_then(|f| f.len());
        self.set_reserve(len.unwrap_or(0));
        self.keep_reserve(shared);
    }

    /// Makes the reserve as large as it shall be, or as there is room for.
    pub(super) fn keep_reserve(&mut self, shared: &Shared) {
        if self.reserve > 0 && self.is_short_of_space() {
            // It may have given up blocks for a control file.
            if let Ok(len) = shared.disk.open(&self.reserve_path(), OpenMode::Read).and_then(|f| f.len()) {
                self.set_reserve(len);
            }
        }
        let want = self.wanted_reserve(shared);
        if self.reserve >= want {
            return;
        }
        let Ok(space) = shared.disk.space(&self.lane.dir) else { return };
        let size = want.min(space.free.saturating_sub(margin(shared)) / BLOCK * BLOCK);
        if size < LEAST || size <= self.reserve {
            return;
        }
        let path = self.reserve_path();
        let mut temp = path.as_os_str().to_owned();
        temp.push(TEMP_SUFFIX);
        let temp = PathBuf::from(temp);
        match replace(shared, &self.lane.dir, &temp, &path, size) {
            Ok(()) => self.set_reserve(size),
            Err(error) => {
                tracing::warn!(%error, size, path = %path.display(), "cannot create the reserve file");
            }
        }
    }

    /// A file for a new segment: its bytes, and the lowest need that may use it.
    pub(super) fn segment_file(
        &mut self,
        shared: &Shared,
        path: &Path,
        size: u64,
        need: Need,
    ) -> io::Result<(Arc<dyn File>, u64, Need)> {
        let create = |size, open_to| shared.disk.create(path, size).map(|file| (file, size, open_to));
        let made = match self.ordinary_segment_bytes(shared, size) {
            Some(size) if need == Need::Plain || !self.is_short_of_space() => create(size, Need::Plain),
            _ if need != Need::Plain && self.room_for_segment(shared, need) => {
                let total = shared.disk.space(&self.lane.dir).map_or(u64::MAX, |space| space.total);
                create(small_segment_bytes(shared, total), Need::Essential)
            }
            _ => Err(full("no room for another segment")),
        };
        match made {
            Ok(made) => Ok(made),
            Err(_) if need == Need::Urgent && self.reserve > STUB => self.take_reserve(shared, path),
            Err(e) => Err(e),
        }
    }

    fn take_reserve(&mut self, shared: &Shared, path: &Path) -> io::Result<(Arc<dyn File>, u64, Need)> {
        let from = self.reserve_path();
        self.set_reserve(0);
        shared.disk.rename(&from, path)?;
        let file = shared.disk.open(path, OpenMode::ReadWrite)?;
        let mut size = file.len()?;
        // A small reserve is needed whole for fences, unless it cannot even be listed.
        let enough = if size >= 4 * LEAST { margin(shared) + LEAST } else { 2 * BLOCK };
        if size >= LEAST && shared.disk.space(&self.lane.dir).is_ok_and(|space| space.free < enough) {
            // A small part stays a reserve, so that the control file can list this segment and later unlist dead ones.
            let kept = (size / 32 / BLOCK * BLOCK).max(STUB);
            size -= kept;
            file.set_len(size)?;
            file.sync_data()?;
            // The caller syncs the directory for the new segment.
            match allocate(shared, &from, kept) {
                Ok(()) => self.set_reserve(kept),
                Err(error) => {
                    tracing::warn!(%error, path = %from.display(), "cannot create the reserve file");
                }
            }
        }
        tracing::warn!(size, path = %path.display(), "the disk is full; using the reserved space for a new segment");
        Ok((file, size, Need::Urgent))
    }

    /// Deletes the reserve, so that a copy can have its space. It is created again from what the copy frees.
    pub(super) fn give_up_reserve(&mut self, shared: &Shared) -> io::Result<()> {
        if self.reserve > 0 {
            shared.disk.remove(&self.reserve_path())?;
            self.set_reserve(0);
        }
        Ok(())
    }

    /// Bytes that fences, collections and recovery adds can still get.
    pub(super) fn urgent_room(&self) -> u64 {
        self.open_bytes() + if self.reserve > STUB { self.reserve } else { 0 }
    }

    /// Bytes that recovery adds can get without a new ordinary segment. They leave a quarter of the reserve. A group goes into one
    /// segment, so the rest of the active one is lost if the group needs the reserve.
    pub(super) fn recovery_room(&self, shared: &Shared) -> u64 {
        let kept = self.whole_reserve(shared) / 4;
        let (open, all) = (self.open_bytes(), self.urgent_room());
        open.min(all.saturating_sub(kept)).max((all - open).saturating_sub(kept))
    }

    /// Bytes that are left in the active segment.
    pub(super) fn open_bytes(&self) -> u64 {
        self.active.as_ref().filter(|a| !a.must_seal).map_or(0, |a| {
            a.segment.len.load(Ordering::Relaxed).saturating_sub(a.data_end + self.index_bytes(a.rows, 0))
        })
    }
}

/// Stops the engine if a sync has failed (R17).
fn check_sync(shared: &Shared, path: &Path, synced: io::Result<()>) -> io::Result<()> {
    synced.inspect_err(|error| drop(shared.poison("sync", path, error)))
}

/// Creates a file that keeps its blocks after a power loss. Otherwise another program could take them before the next start.
fn allocate(shared: &Shared, path: &Path, size: u64) -> io::Result<()> {
    check_sync(shared, path, shared.disk.create(path, size)?.sync_data())
}

fn replace(shared: &Shared, dir: &Path, temp: &Path, path: &Path, size: u64) -> io::Result<()> {
    let disk = &shared.disk;
    match disk.remove(temp) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }
    allocate(shared, temp, size)?;
    disk.rename(temp, path)?;
    check_sync(shared, dir, disk.sync_dir(dir))
}
