//! The audit file of the process.

use std::{
    io,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};

use super::{TARGET, sink::Sink};
use crate::telemetry::Metrics;

static PROCESS: OnceLock<AuditFile> = OnceLock::new();

/// How often the file is synced, and how soon lines that could not be written are tried again.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// A file that gets every audit line as JSON. Clones share it.
#[derive(Clone)]
pub struct AuditFile(Arc<Shared>);

struct Shared {
    sink: Mutex<Sink>,
    /// Whether the last flush failed. Flushes take turns on this lock.
    is_failing: Mutex<bool>,
    pending: Gauge,
    dropped: Counter,
    /// The dropped lines that the file has been told about.
    reported: Counter,
}

impl AuditFile {
    /// Opens the file for appending, and creates it if necessary.
    ///
    /// # Errors
    /// It cannot be opened.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(Arc::new(Shared {
            sink: Mutex::new(Sink::open(path)?),
            is_failing: Mutex::new(false),
            pending: Gauge::default(),
            dropped: Counter::default(),
            reported: Counter::default(),
        })))
    }

    /// Makes this the file of the process. Call it before logging starts.
    ///
    /// # Errors
    /// The process already has one, or cannot start a thread.
    pub fn install(self) -> io::Result<()> {
        PROCESS.set(self.clone()).map_err(|_| io::Error::other("the process already has an audit file"))?;
        // It is a thread because it blocks on the disk, and because it outlives the roles and their runtime.
        let flushing = std::thread::Builder::new().name("audit file".to_owned()).spawn(move || {
            loop {
                std::thread::sleep(FLUSH_INTERVAL);
                self.flush();
            }
        });
        flushing.map(drop)
    }

    /// The file that was installed.
    #[must_use]
    pub fn of_process() -> Option<&'static Self> {
        PROCESS.get()
    }

    /// Registers the metrics of the lines that the file lacks.
    pub fn register(&self, metrics: &Metrics) {
        metrics.register("audit_file", &[], |r| {
            r.register(
                "pending_lines",
                "Audit lines that wait to be written to the file",
                self.0.pending.clone(),
            );
            r.register("dropped_lines", "Audit lines that are missing from the file", self.0.dropped.clone());
        });
    }

    /// Writes the pending lines and syncs the file. It logs when that starts to fail, and when it works again.
    pub fn flush(&self) {
        let mut was_failing = self.0.is_failing.lock();
        // Nothing is logged under the sink's lock, because an audit line needs it.
        let mut sink = self.0.sink.lock();
        let written = sink.follow_rotation().and_then(|()| sink.write_pending());
        let (file, unsynced) = (sink.path().to_owned(), std::mem::take(&mut sink.unsynced));
        self.0.pending.set(i64::try_from(sink.pending_lines()).unwrap_or(i64::MAX));
        self.0.dropped.inc_by(sink.dropped - self.0.dropped.get());
        drop(sink);
        let result = written.and(unsynced.iter().try_for_each(|file| file.sync_data()));
        match (&result, std::mem::replace(&mut *was_failing, result.is_err())) {
            (Err(error), false) => tracing::error!(
                ?file,
                %error,
                "cannot write the audit file; its lines wait in memory, and changes are still logged to standard error"
            ),
            (Ok(()), true) => tracing::warn!(?file, "the audit file is being written again"),
            _ => {}
        }
        let missing = self.0.dropped.get() - self.0.reported.get();
        if result.is_ok() && missing > 0 {
            self.0.reported.inc_by(missing);
            tracing::warn!(target: TARGET, missing, "lines are missing from the audit file");
        }
    }

    /// Flushes the file before the process exits, and logs how many lines it will never get.
    pub fn close(&self) {
        self.flush();
        let missing =
            self.0.sink.lock().pending_lines() as u64 + self.0.dropped.get() - self.0.reported.get();
        if missing > 0 {
            tracing::error!(missing, "the process exits before it could write all lines to the audit file");
        }
    }
}

/// Each write must be one whole line. It never fails, because [`AuditFile::flush`] reports the file's errors.
impl io::Write for AuditFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.sink.lock().append(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
