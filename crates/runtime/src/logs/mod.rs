//! Writes the log lines of a server. No thread that serves data waits for a log, a file or a terminal.
//!
//! ```text
//! log lines, messages ──────┐
//!                           ├─> bounded queue ─> thread ─> standard error
//! audit lines ──────────────┤
//!                           └─> bounded queue ─> thread ─> the audit file
//! ```

mod destination;
mod file;
mod line;
mod metrics;
mod stream;
#[cfg(test)]
pub(crate) mod tests;

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    io,
    panic::PanicHookInfo,
    path::Path,
    sync::OnceLock,
    time::{Duration, Instant},
};

use futures::future::BoxFuture;

pub use self::line::Line;
pub(crate) use self::{destination::Priority, line::MAX_FIELD_BYTES, line::printable};
use self::{
    destination::{Destination, Output},
    file::{LogFile, Syncer},
    metrics::DestinationMetrics,
    stream::Stream,
};
use crate::telemetry::{self, LogFormat, Metrics};

static PROCESS: OnceLock<Logs> = OnceLock::new();

/// How long a process that exits waits for each destination.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// What a server logs, and where.
#[derive(Clone, Copy, Debug)]
pub struct LogConfig<'a> {
    /// The format of standard error. The audit file always has JSON.
    pub format: LogFormat,
    /// Selects the ordinary lines, in the syntax of `tracing`'s env filter. It does not apply to audit lines.
    pub filter: &'a str,
    /// Whether standard error gets the audit lines.
    pub prints_audit_lines: bool,
    /// The file to which audit lines are appended.
    pub audit_file: Option<&'a Path>,
}

/// Why logging cannot start.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The audit file cannot be opened.
    #[error("{0}")]
    AuditFile(io::Error),
    /// The filter is invalid, a thread cannot be started, or logging has started already.
    #[error("{0}")]
    Start(String),
}

/// The destinations of a process.
pub(crate) struct Logs {
    format: LogFormat,
    prints_audit_lines: bool,
    stderr: Destination,
    audit_file: Option<(Destination, Syncer)>,
}

impl Logs {
    fn open(config: &LogConfig<'_>, stderr: impl Output) -> Result<Self, LogError> {
        let no_thread = |error: io::Error| LogError::Start(format!("cannot start a thread: {error}"));
        let mut audit_file = None;
        if let Some(path) = config.audit_file {
            let file = LogFile::open(path).map_err(LogError::AuditFile)?;
            let syncer = file.start_syncing().map_err(no_thread)?;
            let destination = Destination::start("the audit file", LogFormat::Json, file);
            audit_file = Some((destination.map_err(no_thread)?, syncer));
        }
        let stderr = Destination::start("standard error", config.format, stderr).map_err(no_thread)?;
        Ok(Self { format: config.format, prints_audit_lines: config.prints_audit_lines, stderr, audit_file })
    }

    fn current() -> Option<&'static Self> {
        #[cfg(test)]
        if let Some(logs) = tests::OF_THREAD.get() {
            return Some(logs);
        }
        PROCESS.get()
    }

    fn audit_file(&self) -> Option<&Destination> {
        self.audit_file.as_ref().map(|(destination, _)| destination)
    }
}

/// Starts the logs of a server. Call [`flush`] before the process exits.
///
/// # Errors
/// See [`LogError`].
pub fn start(config: &LogConfig<'_>) -> Result<(), LogError> {
    let logs = Logs::open(config, Stream::new(io::stderr()))?;
    let stderr = logs.stderr.clone();
    telemetry::init_tracing(config.format, config.filter, move || stderr.clone()).map_err(LogError::Start)?;
    PROCESS.set(logs).map_err(|_| LogError::Start("logging has started already".to_owned()))?;
    // The default hook writes to standard error itself, so a full pipe would keep a broken process alive.
    std::panic::set_hook(Box::new(report_panic));
    Ok(())
}

fn report_panic(panic: &PanicHookInfo<'_>) {
    let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
    let mut text = format!("thread '{}' {panic}", thread.name().unwrap_or("<unnamed>"));
    if backtrace.status() == BacktraceStatus::Captured {
        text = format!("{text}\nstack backtrace:\n{backtrace}");
    }
    if print(&text) {
        flush();
    }
}

/// Queues a message for standard error, after the lines before it. Returns `false` in a process that has not called [`start`].
#[must_use]
pub fn print(text: &str) -> bool {
    let Some(logs) = Logs::current() else { return false };
    logs.stderr.push(format!("{text}\n").as_bytes(), Priority::Change);
    true
}

/// Queues an audit line for every destination that takes it.
pub(crate) fn audit(line: &Line, priority: Priority) {
    let Some(logs) = Logs::current() else { return };
    if logs.prints_audit_lines {
        logs.stderr.push(line.render(logs.format).as_bytes(), priority);
    }
    if let Some(file) = logs.audit_file() {
        file.push(line.render(LogFormat::Json).as_bytes(), priority);
    }
}

/// Resolves when the audit lines so far have been written, but waits for no destination that is more than a second behind.
pub(crate) fn audit_written() -> BoxFuture<'static, ()> {
    let mut waits = Vec::new();
    if let Some(logs) = Logs::current() {
        waits.extend(logs.audit_file().map(Destination::written));
        waits.extend(logs.prints_audit_lines.then(|| logs.stderr.written()));
    }
    // Each has its deadline already, so the times do not add up.
    Box::pin(async move {
        for written in waits {
            written.await;
        }
    })
}

/// Writes what is queued and syncs the audit file. It blocks for at most a second for each destination.
pub fn flush() {
    let Some(logs) = Logs::current() else { return };
    if let Some((file, syncer)) = &logs.audit_file {
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        let missing = file.flush(deadline);
        if missing > 0 {
            let line = Line::error("the process exits before it could write all lines to the audit file");
            logs.stderr
                .push(line.number("missing", missing).render(logs.format).as_bytes(), Priority::Change);
        }
        syncer.sync(deadline);
    }
    // There is nowhere to report what standard error lacks.
    logs.stderr.flush(Instant::now() + FLUSH_TIMEOUT);
}

/// Whether a destination of this process has been behind for some seconds, or has lost lines in the last minutes.
#[must_use]
pub fn is_behind() -> bool {
    Logs::current()
        .is_some_and(|logs| logs.stderr.is_behind() || logs.audit_file().is_some_and(Destination::is_behind))
}

/// Registers the metrics of each destination.
pub fn register(metrics: &Metrics) {
    let Some(logs) = Logs::current() else { return };
    for (prefix, destination) in [("log", Some(&logs.stderr)), ("audit_file", logs.audit_file())] {
        if let Some(destination) = destination {
            let collector = Box::new(DestinationMetrics(destination.clone()));
            metrics.register(prefix, &[], |registry| registry.register_collector(collector));
        }
    }
}
