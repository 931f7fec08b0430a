//! Standard output carries data only; messages go to standard error. A closed pipe (`| head`) ends the command quietly.

mod reader;
mod stream;

use std::{
    io,
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;
use tidemill_types::text::escape;

pub use self::reader::Reader;
use self::stream::Stream;
use crate::error::{CliError, Exit};

static STDOUT: Mutex<Stream> = Mutex::new(Stream::new());
static STDERR: Mutex<Stream> = Mutex::new(Stream::new());
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Records that a signal arrived. From now on, a write to a pipe that is not being read fails instead of blocking.
pub fn interrupt() {
    INTERRUPTED.store(true, Ordering::Relaxed);
}

/// Writes lines for people to standard output, with control characters escaped. Line feeds are kept, so text from
/// clients must go through [`escape`] before it becomes part of a line.
pub fn print(text: &str) -> Result<(), CliError> {
    write(text.split('\n').map(escape).collect::<Vec<_>>().join("\n").as_bytes())
}

/// Writes records or a document for programs to standard output, unchanged.
pub fn write(bytes: &[u8]) -> Result<(), CliError> {
    try_write(bytes).map_err(|e| write_error(&e))
}

/// As [`write()`], for a command that continues when its reader is gone.
pub fn try_write(bytes: &[u8]) -> io::Result<()> {
    STDOUT.lock().write(io::stdout, bytes, &INTERRUPTED)
}

/// A closed pipe counts as success, as in other Unix tools.
fn write_error(error: &io::Error) -> CliError {
    match error.kind() {
        io::ErrorKind::BrokenPipe => CliError::quiet(Exit::Done),
        io::ErrorKind::Interrupted => CliError::quiet(Exit::Interrupted),
        _ => CliError::internal("standard output", error),
    }
}

/// Writes one line to standard error, with control characters escaped.
pub fn note(text: &str) {
    to_stderr(&escape(text));
}

/// Writes each text to standard error as a warning.
pub fn warn(warnings: impl IntoIterator<Item = String>) {
    for warning in warnings {
        note(&format!("warning: {warning}"));
    }
}

/// Reports the error that ends the command.
pub fn error(error: &CliError) {
    to_stderr(&error.to_string());
}

fn to_stderr(text: &str) {
    // A server must not wait for standard error.
    if tidemill_runtime::logs::print(text) {
        return;
    }
    // If standard error fails, there is nowhere left to report it.
    drop(STDERR.lock().write(io::stderr, format!("{text}\n").as_bytes(), &INTERRUPTED));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_pipe_ends_quietly_with_success() {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let error = Stream::new().write(|| writer, b"line\n", &AtomicBool::new(false)).unwrap_err();
        let error = write_error(&error);
        assert!(error.is_quiet() && error.exit == Exit::Done, "{error:?}");
    }
}
