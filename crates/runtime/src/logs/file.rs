//! Appends lines to a file that may be rotated, and syncs it.

use std::{
    fs::{self, File},
    io::{self, Seek, Write},
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::{destination::Output, stream::Stream};

const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The audit file.
pub(super) struct LogFile {
    path: PathBuf,
    open: Open,
    is_failing: bool,
    /// The files that were written to since they were last synced.
    unsynced: Arc<Mutex<Vec<Arc<File>>>>,
}

struct Open {
    stream: Stream<Arc<File>>,
    /// Its device and inode.
    identity: (u64, u64),
    /// Whether it is neither a pipe nor a device.
    is_regular: bool,
    /// Whether it ends in a line that will never be completed.
    is_torn: bool,
}

impl Open {
    fn new(path: &Path) -> io::Result<Self> {
        // Opening a pipe would otherwise wait for its reader.
        let nonblocking = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
        let file =
            File::options().append(true).create(true).mode(0o640).custom_flags(nonblocking).open(path)?;
        let metadata = file.metadata()?;
        let (identity, is_regular) = ((metadata.dev(), metadata.ino()), metadata.is_file());
        let is_torn = is_regular && is_torn(path);
        Ok(Self { stream: Stream::new(Arc::new(file)), identity, is_regular, is_torn })
    }

    /// Writes what is left of `line`.
    fn write(&mut self, line: &[u8], path: &Path) -> io::Result<()> {
        let mut file = &*self.stream.writer;
        // The file was truncated, or another process has appended to it, so the rest would not follow the beginning.
        if self.stream.written > 0 && self.is_regular && file.stream_position()? != file.metadata()?.len() {
            (self.stream.written, self.is_torn) = (0, is_torn(path));
        }
        if self.is_torn {
            file.write_all(b"\n")?;
            self.is_torn = false;
        }
        self.stream.write(line)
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

impl LogFile {
    /// Opens the file for appending, and creates it if necessary.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        Ok(Self { open: Open::new(&path)?, path, is_failing: false, unsynced: Arc::default() })
    }

    /// Starts the thread that syncs the file. It is not the one that writes, so that a slow sync delays no line.
    pub(super) fn start_syncing(&self) -> io::Result<Syncer> {
        let (requests, pending) = mpsc::channel::<mpsc::Sender<()>>();
        let (unsynced, path) = (self.unsynced.clone(), self.path.clone());
        std::thread::Builder::new().name("tidemill-sync".to_owned()).spawn(move || {
            let mut is_failing = false;
            loop {
                // Dropping a request tells its sender that the sync has ended.
                let request = pending.recv_timeout(SYNC_INTERVAL);
                if matches!(request, Err(mpsc::RecvTimeoutError::Disconnected)) {
                    return;
                }
                let files = std::mem::take(&mut *unsynced.lock());
                for file in files {
                    let result = file.sync_data();
                    if let (Err(error), false) = (&result, is_failing) {
                        tracing::error!(file = ?path, %error, "cannot sync the audit file");
                    }
                    is_failing = result.is_err();
                }
            }
        })?;
        Ok(Syncer(requests))
    }

    /// Opens the path again if the file was renamed or deleted. Closing a deleted file frees its space.
    fn follow_rotation(&mut self) -> io::Result<()> {
        if !fs::metadata(&self.path).is_ok_and(|now| (now.dev(), now.ino()) == self.open.identity) {
            self.open = Open::new(&self.path)?;
        }
        Ok(())
    }

    /// Logs when the file starts to fail, and when it works again. A full pipe is no failure.
    fn report(&mut self, result: &io::Result<()>) {
        let file = &self.path;
        match (result, self.is_failing) {
            (Err(error), _) if error.kind() == io::ErrorKind::WouldBlock => return,
            (Err(error), false) => {
                tracing::error!(?file, %error, "cannot write the audit file; its lines wait in memory");
            }
            (Ok(()), true) => tracing::warn!(?file, "the audit file is being written again"),
            (Err(_), true) | (Ok(()), false) => {}
        }
        self.is_failing = result.is_err();
    }
}

impl Output for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        let result = self.follow_rotation().and_then(|()| self.open.write(line, &self.path));
        if result.is_ok() && self.open.is_regular {
            let (file, mut unsynced) = (&self.open.stream.writer, self.unsynced.lock());
            if unsynced.last().is_none_or(|last| !Arc::ptr_eq(last, file)) {
                unsynced.push(file.clone());
            }
        }
        self.report(&result);
        result
    }

    fn idle(&mut self) {
        let result = self.follow_rotation();
        self.report(&result);
    }
}

/// The thread that syncs a [`LogFile`] every second.
pub(super) struct Syncer(mpsc::Sender<mpsc::Sender<()>>);

impl Syncer {
    /// Syncs now, and blocks until that has ended or `deadline` has passed. The thread logs a failure.
    pub(super) fn sync(&self, deadline: Instant) {
        let (request, ended) = mpsc::channel();
        if self.0.send(request).is_ok() {
            let _ended = ended.recv_timeout(deadline.saturating_duration_since(Instant::now()));
        }
    }
}
