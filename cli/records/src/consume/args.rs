//! The flags of `tidemill consume`.

use std::{ops::RangeInclusive, time::Duration};

use clap::{Args, ValueEnum};
use tidemill_cli_common::{error::CliError, from, values::key_value};
use tidemill_client::{RecordFilter, Start};

use super::{
    format::{self, Format},
    idle::IdleArgs,
};
use crate::schemas::DecodeArgs;

/// `tidemill consume`.
#[derive(Clone, Debug, Args)]
pub struct ConsumeArgs {
    /// Topics to read.
    #[arg(required = true, value_name = "TOPIC", value_delimiter = ',')]
    pub(super) topics: Vec<String>,
    /// Read only this partition of a single topic. [default: all partitions]
    #[arg(long, short)]
    pub(super) partition: Option<u32>,
    /// Read as a member of this consumer group. Reading resumes at the committed offsets, and only the start
    /// position and printed records are committed. After a closed pipe nothing further is, so use --max instead of
    /// `head`. [default: no group]
    #[arg(long, short, conflicts_with = "partition")]
    pub(super) group: Option<String>,
    /// With --group, reassign this member's partitions after this long without a heartbeat, 100ms to 1h. [default:
    /// the group's setting, or 45s]
    #[arg(long, value_name = "DURATION", requires = "group", value_parser = session)]
    pub(super) session_timeout: Option<Duration>,
    /// Where to start: earliest, latest, an offset, or a time such as -1h, 2026-01-31, 2026-01-31T12:00:00Z or
    /// @UNIX_MS. With --group, this applies only to partitions without a committed offset.
    #[arg(long, default_value = "earliest", value_name = "POSITION", value_parser = from::parse, allow_hyphen_values = true)]
    pub(super) from: Start,
    /// Print the last N records of each partition, and exit. [default: start at --from]
    #[arg(long, value_name = "N", conflicts_with_all = ["from", "group"], value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(super) last: Option<u32>,
    /// With --last, keep waiting for new records.
    #[arg(long, short, conflicts_with = "until_end")]
    pub(super) follow: bool,
    /// Exit at the current end of each partition.
    #[arg(long)]
    pub(super) until_end: bool,
    /// Exit after this many records. [default: no limit]
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) max: Option<u64>,
    /// Wait for topics that do not exist yet, instead of failing.
    #[arg(long)]
    pub(super) wait_for_creation: bool,
    /// Which records of transactions to read.
    #[arg(long, value_enum, default_value = "read_committed")]
    pub(super) isolation: IsolationArg,
    /// Print only records whose key matches a pattern, such as orders.*.eu. `*` is one word, `#` any number of words.
    /// Comma-separated or repeated. With --group, skipped records are committed too. [default: all records]
    #[arg(long, value_name = "PATTERN")]
    filter_key: Vec<String>,
    /// Print only records with this header value. Repeatable. [default: all records]
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    pub(super) filter_header: Vec<(String, String)>,
    /// Require one of the headers of --filter-header instead of all.
    #[arg(long, requires = "filter_header")]
    filter_any_header: bool,
    /// Print only records whose key, value or headers contain this text. [default: all records]
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    contains: Option<String>,
    #[command(flatten)]
    pub(super) idle: IdleArgs,
    #[command(flatten)]
    pub(super) decode: DecodeArgs,
    /// Output format, one record per line: value, json, or a template with %t (topic), %p (partition), %o (offset),
    /// %k (key), %v (value), %h (headers), %T (timestamp in ms), %% and the escapes `\t`, `\r`, `\0`, `\\` and
    /// `\n`. raw prints each value's bytes without a line end.
    #[arg(long, short, default_value = "value", value_name = "value|json|raw|FORMAT", value_parser = format::parse)]
    pub(super) output: Format,
}

impl ConsumeArgs {
    /// The filter of `--contains` and the `--filter-*` flags.
    pub(super) fn filter(&self) -> Result<RecordFilter, CliError> {
        let mut filter = RecordFilter::default();
        for pattern in &self.filter_key {
            filter.add_keys(pattern).map_err(|e| CliError::usage("--filter-key", format!("expected {e}")))?;
        }
        for (name, value) in &self.filter_header {
            filter
                .add_header(name, value)
                .map_err(|e| CliError::usage("--filter-header", format!("expected {e}")))?;
        }
        filter.set_any_header(self.filter_any_header);
        let text = self.contains.as_deref().unwrap_or_default();
        filter.set_text(text).map_err(|e| CliError::usage("--contains", format!("expected {e}")))?;
        Ok(filter)
    }
}

/// `--isolation`.
#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "snake_case")]
pub(super) enum IsolationArg {
    /// Skip aborted records, and wait for open transactions.
    ReadCommitted,
    /// Read every acknowledged record.
    ReadUncommitted,
}

/// Shortest and longest session: the client library's.
const SESSION: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_hours(1);

/// The value of `--session-timeout`.
fn session(text: &str) -> Result<Duration, String> {
    let time = tidemill_types::units::parse_duration(text).map_err(|e| e.to_string())?;
    if SESSION.contains(&time) { Ok(time) } else { Err("expected 100ms to 1h".to_owned()) }
}
