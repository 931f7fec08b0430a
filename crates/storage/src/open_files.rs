//! Bounds the open segment files, so that the number of segments is not limited by file descriptors.
//!
//! A segment that is being written keeps its handle, because a sync must use the handle that was written to (R17). All other
//! segments share a cache of handles and are reopened when needed.

use std::{
    io,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tidemill_runtime::io::{Disk, File, OpenMode};

/// The cache of handles that all lanes of an engine share.
#[derive(Debug)]
pub(crate) struct OpenFiles {
    disk: Arc<dyn Disk>,
    cache: Cache<u64, Arc<dyn File>>,
    next_key: AtomicU64,
}

impl OpenFiles {
    pub(crate) fn new(disk: Arc<dyn Disk>, capacity: usize) -> Arc<Self> {
        Arc::new(Self { disk, cache: Cache::new(capacity), next_key: AtomicU64::new(0) })
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Wraps a file that is open for writing. It stays open until [`SegmentFile::unpin`].
    pub(crate) fn adopt(self: &Arc<Self>, path: PathBuf, file: Arc<dyn File>) -> SegmentFile {
        let key = self.next_key.fetch_add(1, Ordering::Relaxed);
        SegmentFile { files: Arc::clone(self), key, path, pinned: Mutex::new(Some(file)) }
    }
}

/// A segment's file, which may be closed between two reads. Writing pins it.
#[derive(Debug)]
pub(crate) struct SegmentFile {
    files: Arc<OpenFiles>,
    key: u64,
    path: PathBuf,
    pinned: Mutex<Option<Arc<dyn File>>>,
}

impl SegmentFile {
    /// Lets the cache close the file. Everything written must have been synced.
    pub(crate) fn unpin(&self) {
        let file = self.pinned.lock().take();
        if let Some(file) = file {
            self.files.cache.insert(self.key, file);
        }
    }

    /// Keeps the file open until it is unpinned or dropped, so that it stays readable after it is unlinked.
    pub(crate) fn pin(&self) -> io::Result<Arc<dyn File>> {
        let mut pinned = self.pinned.lock();
        if let Some(file) = &*pinned {
            return Ok(Arc::clone(file));
        }
        let file = self.files.disk.open(&self.path, OpenMode::ReadWrite)?;
        Ok(Arc::clone(pinned.insert(file)))
    }

    fn readable(&self) -> io::Result<Arc<dyn File>> {
        // The lock is held while opening, so the file cannot be pinned and unlinked in between.
        let pinned = self.pinned.lock();
        if let Some(file) = pinned.clone().or_else(|| self.files.cache.get(&self.key)) {
            return Ok(file);
        }
        let file = self.files.disk.open(&self.path, OpenMode::Read)?;
        self.files.cache.insert(self.key, Arc::clone(&file));
        Ok(file)
    }
}

impl Drop for SegmentFile {
    /// The file system frees an unlinked file only when its last handle is closed.
    fn drop(&mut self) {
        self.files.cache.remove(&self.key);
    }
}

impl File for SegmentFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.readable()?.read_at(buf, offset)
    }

    fn read_bulk(&self, pieces: &[Range<u64>]) -> Option<Vec<Bytes>> {
        self.readable().ok()?.read_bulk(pieces)
    }

    fn will_need(&self, offset: u64, len: u64) {
        // This is only a hint. The read that follows reports the error.
        if let Ok(file) = self.readable() {
            file.will_need(offset, len);
        }
    }

    fn len(&self) -> io::Result<u64> {
        self.readable()?.len()
    }

    fn next_data(&self, from: u64) -> io::Result<Option<Range<u64>>> {
        self.readable()?.next_data(from)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.pin()?.write_at(bytes, offset)
    }

    fn write_parts_at(&self, parts: &[&[u8]], offset: u64) -> io::Result<()> {
        self.pin()?.write_parts_at(parts, offset)
    }

    fn write_blocks_at(&self, parts: &[&[u8]], offset: u64) -> io::Result<()> {
        self.pin()?.write_blocks_at(parts, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.pin()?.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.pin()?.sync_data()
    }
}
