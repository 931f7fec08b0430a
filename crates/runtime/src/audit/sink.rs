//! Appends lines to a file that may be rotated, and keeps those that it cannot write yet.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, Seek, Write},
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The most bytes that wait for a file that cannot be written: about 20,000 lines.
pub(super) const MAX_PENDING_BYTES: usize = 8 << 20;

/// The file, and the lines that it lacks.
pub(super) struct Sink {
    path: PathBuf,
    output: Output,
    pending: VecDeque<Box<[u8]>>,
    pending_bytes: usize,
    /// Lines that did not fit into `pending`, since the start.
    pub(super) dropped: u64,
    /// The files that were written to since they were last synced.
    pub(super) unsynced: Vec<Arc<File>>,
}

struct Output {
    file: Arc<File>,
    /// Its device and inode.
    identity: (u64, u64),
    /// Whether it is neither a pipe nor a device.
    is_regular: bool,
    /// How much of the first pending line it has.
    written: usize,
    /// Whether it ends in a line that will never be completed.
    is_torn: bool,
}

impl Output {
    fn open(path: &Path) -> io::Result<Self> {
        // A pipe whose reader is missing or slow must not stop the process.
        let nonblocking = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
        let file =
            File::options().append(true).create(true).mode(0o640).custom_flags(nonblocking).open(path)?;
        let metadata = file.metadata()?;
        let (identity, is_regular) = ((metadata.dev(), metadata.ino()), metadata.is_file());
        Ok(Self {
            file: Arc::new(file),
            identity,
            is_regular,
            written: 0,
            is_torn: is_regular && is_torn(path),
        })
    }

    /// Writes what is left of `line`.
    fn write(&mut self, line: &[u8], path: &Path) -> io::Result<()> {
        let mut file = &*self.file;
        // The file was truncated, or another process has appended to it, so the rest would not follow the beginning.
        if self.written > 0 && self.is_regular && file.stream_position()? != file.metadata()?.len() {
            (self.written, self.is_torn) = (0, is_torn(path));
        }
        if self.is_torn {
            file.write_all(b"\n")?;
            self.is_torn = false;
        }
        while self.written < line.len() {
            match file.write(&line[self.written..]) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(bytes) => self.written += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.written = 0;
        Ok(())
    }
}

/// Whether the file's last line is incomplete. A file that may only be written counts as complete.
fn is_torn(path: &Path) -> bool {
    let last_byte = || {
        let (file, mut last) = (File::open(path).ok()?, [0]);
        file.read_exact_at(&mut last, file.metadata().ok()?.len().checked_sub(1)?).ok()?;
        Some(last[0])
    };
    last_byte().is_some_and(|byte| byte != b'\n')
}

impl Sink {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        let output = Output::open(&path)?;
        Ok(Self {
            path,
            output,
            pending: VecDeque::new(),
            pending_bytes: 0,
            dropped: 0,
            unsynced: Vec::new(),
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn pending_lines(&self) -> usize {
        self.pending.len()
    }

    /// Writes a line now if that is possible. Otherwise a later [`Self::write_pending`] does, or returns the error.
    pub(super) fn append(&mut self, line: &[u8]) {
        let has_room = |sink: &Self| sink.pending_bytes + line.len() <= MAX_PENDING_BYTES;
        if !has_room(self) {
            let _kept = self.write_pending();
        }
        if !has_room(self) {
            self.dropped += 1;
            return;
        }
        self.pending.push_back(line.into());
        self.pending_bytes += line.len();
        let _kept = self.write_pending();
    }

    /// Writes the pending lines in order, to the file that has the path now.
    pub(super) fn write_pending(&mut self) -> io::Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        self.follow_rotation()?;
        let file = &self.output.file;
        if self.output.is_regular && self.unsynced.last().is_none_or(|last| !Arc::ptr_eq(last, file)) {
            self.unsynced.push(file.clone());
        }
        while let Some(line) = self.pending.front() {
            self.output.write(line, &self.path)?;
            self.pending_bytes -= line.len();
            self.pending.pop_front();
        }
        Ok(())
    }

    /// Opens the path again if the file was renamed or deleted. Closing a deleted file frees its space.
    pub(super) fn follow_rotation(&mut self) -> io::Result<()> {
        if !fs::metadata(&self.path).is_ok_and(|now| (now.dev(), now.ino()) == self.output.identity) {
            self.output = Output::open(&self.path)?;
        }
        Ok(())
    }
}
