//! A disk that tells the watchdog about each of its operations.

use std::{io, ops::Range, path::Path, sync::Arc};

use bytes::Bytes;

use super::{DiskWatchdog, Operation};
use crate::io::{DirItem, Disk, File, Lock, OpenMode, Space};

const READ: &str = "read";
const WRITE: &str = "write";
const SYNC: &str = "sync";

#[derive(Debug)]
pub(super) struct WatchedDisk {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) watchdog: DiskWatchdog,
}

impl WatchedDisk {
    fn file(&self, file: Arc<dyn File>, path: &Path) -> Arc<dyn File> {
        Arc::new(WatchedFile { file, path: path.into(), watchdog: self.watchdog.clone() })
    }
}

impl Disk for WatchedDisk {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let _running = self.watchdog.begin(WRITE, path);
        self.disk.create_dir(path)
    }

    fn create(&self, path: &Path, preallocate: u64) -> io::Result<Arc<dyn File>> {
        let _running = self.watchdog.begin(WRITE, path);
        Ok(self.file(self.disk.create(path, preallocate)?, path))
    }

    fn create_private(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let _running = self.watchdog.begin(WRITE, path);
        Ok(self.file(self.disk.create_private(path)?, path))
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let _running = self.watchdog.begin(READ, path);
        Ok(self.file(self.disk.open(path, mode)?, path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirItem>> {
        let _running = self.watchdog.begin(READ, dir);
        self.disk.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let _running = self.watchdog.begin(WRITE, to);
        self.disk.rename(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let _running = self.watchdog.begin(SYNC, dir);
        self.disk.sync_dir(dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let _running = self.watchdog.begin(WRITE, path);
        self.disk.remove(path)
    }

    fn space(&self, dir: &Path) -> io::Result<Space> {
        let _running = self.watchdog.begin(READ, dir);
        self.disk.space(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let lock = self.disk.lock(path)?;
        self.watchdog.state.lock().lock_files.push(path.to_path_buf());
        Ok(lock)
    }
}

#[derive(Debug)]
struct WatchedFile {
    file: Arc<dyn File>,
    path: Arc<Path>,
    watchdog: DiskWatchdog,
}

impl WatchedFile {
    fn begin(&self, kind: &'static str) -> Operation<'_> {
        self.watchdog.begin_shared(kind, self.path.clone())
    }
}

impl File for WatchedFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let _running = self.begin(READ);
        self.file.read_at(buf, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let _running = self.begin(WRITE);
        self.file.write_at(bytes, offset)
    }

    fn write_parts_at(&self, parts: &[&[u8]], offset: u64) -> io::Result<()> {
        let _running = self.begin(WRITE);
        self.file.write_parts_at(parts, offset)
    }

    fn write_blocks_at(&self, parts: &[&[u8]], offset: u64) -> io::Result<()> {
        let _running = self.begin(WRITE);
        self.file.write_blocks_at(parts, offset)
    }

    fn read_bulk(&self, pieces: &[Range<u64>]) -> Option<Vec<Bytes>> {
        let _running = self.begin(READ);
        self.file.read_bulk(pieces)
    }

    fn will_need(&self, offset: u64, len: u64) {
        // The hint blocks when the device's queue is full.
        let _running = self.begin(READ);
        self.file.will_need(offset, len);
    }

    fn sync_data(&self) -> io::Result<()> {
        let _running = self.begin(SYNC);
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        let _running = self.begin(READ);
        self.file.len()
    }

    fn next_data(&self, from: u64) -> io::Result<Option<Range<u64>>> {
        let _running = self.begin(READ);
        self.file.next_data(from)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let _running = self.begin(WRITE);
        self.file.set_len(len)
    }
}
