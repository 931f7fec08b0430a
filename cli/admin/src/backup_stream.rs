//! Metadata backups on standard output and standard input, for pods that have no writable volume.

use std::{
    io::{self, IsTerminal},
    path::Path,
};

use tidemill_cli_common::{
    error::{CliError, Exit},
    output,
};
use tidemill_metadata::State;
use tidemill_types::ErrorCode;

use crate::own_thread;

const WRITE: &str = "write the backup to standard output";
const READ: &str = "read the backup from standard input";

pub(super) fn is_stdout(file: &Path) -> bool {
    file.as_os_str() == "-" || file == Path::new("/dev/stdout")
}

/// Fails if standard output is a terminal, which would show the secret keys and alter the bytes.
pub(super) fn check_stdout() -> Result<(), CliError> {
    if io::stdout().is_terminal() {
        return Err(CliError::usage(WRITE, "it is a terminal, and a backup is binary")
            .help("redirect it to a file or a pipe, and run kubectl exec without -t"));
    }
    Ok(())
}

/// Unlike for other output, a closed pipe is an error, because it leaves an incomplete backup.
pub(super) fn write(bytes: &[u8]) -> Result<(), CliError> {
    output::try_write(bytes).map_err(|e| {
        let error = CliError::internal(WRITE, format!("{e}; the backup is incomplete"));
        if e.kind() == io::ErrorKind::Interrupted { error.exit(Exit::Interrupted) } else { error }
    })
}

pub(super) async fn read() -> Result<State, CliError> {
    if io::stdin().is_terminal() {
        return Err(CliError::usage(READ, "it is a terminal, and a backup is binary")
            .help("redirect it from a file or a pipe, and run kubectl exec with -i and without -t"));
    }
    let state = own_thread::run(|| State::read_from(io::stdin().lock())).await;
    let state = state.map_err(|e| CliError::internal(READ, e))?;
    state.map_err(|e| CliError::new(READ, e.to_string(), ErrorCode::Corrupt))
}
