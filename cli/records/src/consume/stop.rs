//! How a reader notices a signal and ends.

use std::time::Duration;

use tidemill_cli_common::error::{CliError, Exit};

/// Longest wait for records before signals and time-outs are looked at again.
pub(super) const WAIT: Duration = Duration::from_secs(1);

/// A signal is how a reader without an end is ended: only the exit code tells it from success.
pub(super) fn interrupted() -> CliError {
    CliError::quiet(Exit::Interrupted)
}
