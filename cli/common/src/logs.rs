//! Logging of a process: text on a terminal, JSON by flag, `TIDEMILL_LOG` as filter.

use std::path::Path;

use tidemill_runtime::{
    logs::{self, LogConfig, LogError},
    telemetry::{LogFormat, init_logs},
};

use crate::{
    error::CliError,
    global::{Color, Format, Global},
};

/// Variable with the log filter.
pub const LOG_ENV: &str = "TIDEMILL_LOG";

/// Starts the log of a command, with the filter `default` unless the variable says otherwise.
pub fn start(global: &Global, default: &str) -> Result<(), CliError> {
    init_logs(format(global), &filter(default)).map_err(invalid_filter)
}

/// As [`start`], for a server, which never waits for its logs. `audit_file` is the value of `--audit-log-file`.
pub fn start_server(
    global: &Global,
    default: &str,
    prints_audit_lines: bool,
    audit_file: Option<&Path>,
) -> Result<(), CliError> {
    let config =
        LogConfig { format: format(global), filter: &filter(default), prints_audit_lines, audit_file };
    logs::start(&config).map_err(|error| match error {
        LogError::AuditFile(error) => {
            let file = audit_file.unwrap_or(Path::new(""));
            CliError::usage("--audit-log-file", format!("cannot open {file:?}: {error}"))
                .help("name a file in a folder that exists and that this user may write to")
        }
        LogError::Start(why) => invalid_filter(why),
    })
}

fn filter(default: &str) -> String {
    std::env::var(LOG_ENV).unwrap_or_else(|_| default.to_owned())
}

fn format(global: &Global) -> LogFormat {
    match (global.log_format, global.color) {
        (Format::Json, _) => LogFormat::Json,
        (Format::Text, Color::Auto) => LogFormat::Text,
        (Format::Text, Color::Always) => LogFormat::Coloured,
        (Format::Text, Color::Never) => LogFormat::Plain,
    }
}

fn invalid_filter(why: String) -> CliError {
    CliError::usage("logging", why)
        .help("set TIDEMILL_LOG to a level or a list of filters, for example info,tidemill_bookie=debug")
}

/// What a server process says by itself: all but the chatter of the library under the metadata quorum, whose news the quorum tells in
/// its own words. That library's responders warn only that nobody waits for a response any more, as after a timeout.
pub const SERVER: &str = "info,openraft=warn,openraft::raft::responder=error";

/// What other commands log by default: errors, and the reasons why the client keeps waiting.
pub const CLIENT: &str = "error,tidemill_client::security=warn,tidemill_client::wait=warn";

/// The filter that `-v` asks for; `default` without it.
pub fn level<'a>(global: &Global, default: &'a str) -> &'a str {
    match global.verbose {
        0 => default,
        1 => SERVER,
        _ => {
            "info,openraft=warn,openraft::raft::responder=error,tidemill=debug,tidemill_broker=debug,tidemill_bookie=debug,tidemill_meta=debug,tidemill_ledger=debug,tidemill_partition_log=debug,tidemill_client=debug"
        }
    }
}
