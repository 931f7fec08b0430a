//! Logging of a process: text on a terminal, JSON by flag, `TIDEMILL_LOG` as filter.

use std::path::Path;

use tidemill_runtime::{
    audit::AuditFile,
    telemetry::{LogFormat, init_logs},
};

use crate::{
    error::CliError,
    global::{Color, Format, Global},
};

/// Variable with the log filter.
pub const LOG_ENV: &str = "TIDEMILL_LOG";

/// Starts logging to stderr with `default` unless the variable says otherwise.
pub fn start(global: &Global, default: &str) -> Result<(), CliError> {
    let filter = std::env::var(LOG_ENV).unwrap_or_else(|_| default.to_owned());
    let format = match (global.log_format, global.color) {
        (Format::Json, _) => LogFormat::Json,
        (Format::Text, Color::Auto) => LogFormat::Text,
        (Format::Text, Color::Always) => LogFormat::Coloured,
        (Format::Text, Color::Never) => LogFormat::Plain,
    };
    init_logs(format, &filter).map_err(|e| {
        CliError::usage("logging", e)
            .help("set TIDEMILL_LOG to a level or a list of filters, for example info,tidemill_bookie=debug")
    })
}

/// Opens the file of `--audit-log-file`. Call it before [`start`].
pub fn open_audit_file(file: Option<&Path>) -> Result<(), CliError> {
    let Some(file) = file else { return Ok(()) };
    AuditFile::open(file).and_then(AuditFile::install).map_err(|e| {
        CliError::usage("--audit-log-file", format!("cannot open {file:?}: {e}"))
            .help("name a file in a folder that exists and that this user may write to")
    })
}

/// What a server process says by itself: all but the chatter of the library under the metadata quorum, whose news the quorum tells in
/// its own words.
pub const SERVER: &str = "info,openraft=warn";

/// What other commands log by default: errors, and the reasons why the client keeps waiting.
pub const CLIENT: &str = "error,tidemill_client::security=warn,tidemill_client::wait=warn";

/// The filter that `-v` asks for; `default` without it.
pub fn level<'a>(global: &Global, default: &'a str) -> &'a str {
    match global.verbose {
        0 => default,
        1 => SERVER,
        _ => {
            "info,openraft=warn,tidemill=debug,tidemill_broker=debug,tidemill_bookie=debug,tidemill_meta=debug,tidemill_ledger=debug,tidemill_partition_log=debug,tidemill_client=debug"
        }
    }
}
