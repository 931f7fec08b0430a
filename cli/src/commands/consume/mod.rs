//! `tidemill consume`: records to standard output.

mod ends;
mod format;
pub(crate) mod from;
mod group;
mod idle;
pub(super) mod json;
mod last;
mod printer;
mod source;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use clap::{Args, ValueEnum};
use tidemill_client::{At, Client, ErrorCode, Event, Isolation, Start, TopicPartition};
use tokio_util::sync::CancellationToken;

pub(crate) use ends::refuse_recreated;
pub(crate) use printer::{gap_text, trouble};
pub(crate) use source::{Source, Step, offsets, partitions};

use self::{format::Format, from::From, idle::IdleArgs, printer::Printer};
use super::connect;
use crate::{
    args::Global,
    error::{CliError, Exit},
    output,
    progress::{Progress, count, per_second, span},
};

/// Longest wait for records before signals and time-outs are looked at again.
const WAIT: Duration = Duration::from_secs(1);

/// `tidemill consume`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ConsumeArgs {
    /// Topics to read.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Read only this partition of a single topic. [default: all partitions]
    #[arg(long, short)]
    partition: Option<u32>,
    /// Read as a member of this consumer group. Reading resumes at the committed offsets, and only the start
    /// position and printed records are committed. [default: no group]
    #[arg(long, short, conflicts_with = "partition")]
    group: Option<String>,
    /// With --group, reassign this member's partitions after this long without a heartbeat, 100ms to 1h. [default:
    /// the group's setting, or 45s]
    #[arg(long, value_name = "DURATION", requires = "group", value_parser = group::session)]
    session_timeout: Option<Duration>,
    /// Where to start: earliest, latest, an offset, or a time such as -1h, 2026-01-31, 2026-01-31T12:00:00Z or
    /// @UNIX_MS. With --group, this applies only to partitions without a committed offset.
    #[arg(long, default_value = "earliest", value_name = "POSITION", value_parser = from::parse, allow_hyphen_values = true)]
    from: From,
    /// Print the last N records of each partition, and exit. [default: start at --from]
    #[arg(long, value_name = "N", conflicts_with_all = ["from", "group"], value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    last: Option<u32>,
    /// With --last, keep waiting for new records.
    #[arg(long, short, conflicts_with = "until_end")]
    follow: bool,
    /// Exit at the current end of each partition.
    #[arg(long)]
    until_end: bool,
    /// Exit after this many records. [default: no limit]
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    max: Option<u64>,
    /// Which records of transactions to read.
    #[arg(long, value_enum, default_value = "read_committed")]
    isolation: IsolationArg,
    #[command(flatten)]
    idle: IdleArgs,
    /// Output format, one record per line: value, json, or a template with %t (topic), %p (partition), %o (offset),
    /// %k (key), %v (value), %h (headers), %T (timestamp in ms), %% and the escapes `\t`, `\r`, `\0`, `\\` and
    /// `\n`.
    #[arg(long, short, default_value = "value", value_name = "value|json|FORMAT", value_parser = format::parse)]
    output: Format,
}

/// `--isolation`.
#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationArg {
    /// Skip aborted records, and wait for open transactions.
    #[value(alias = "read-committed")]
    ReadCommitted,
    /// Read every acknowledged record.
    #[value(alias = "read-uncommitted")]
    ReadUncommitted,
}

/// Runs it.
pub(crate) fn run(global: &Global, args: ConsumeArgs) -> Result<(), CliError> {
    check(&args)?;
    connect::run_stoppable(global, |client, stop| consume(global, args, client, stop))
}

fn check(args: &ConsumeArgs) -> Result<(), CliError> {
    if args.partition.is_some() && args.topics.len() != 1 {
        let why = format!("it requires exactly one topic, but {} were given", args.topics.len());
        return Err(CliError::usage("--partition", why));
    }
    let mut names: Vec<_> = args.topics.iter().collect();
    names.sort();
    match names.windows(2).find(|w| w[0] == w[1]) {
        Some(twice) => Err(CliError::usage("consume", format!("topic {:?} is listed twice", twice[0]))),
        None => Ok(()),
    }
}

async fn consume(
    global: &Global,
    args: ConsumeArgs,
    client: Client,
    stop: CancellationToken,
) -> Result<(), CliError> {
    let client = client.with_isolation(match args.isolation {
        IsolationArg::ReadCommitted => Isolation::ReadCommitted,
        IsolationArg::ReadUncommitted => Isolation::ReadUncommitted,
    });
    let what = format!("consume {}", args.topics.join(", "));
    let begin = Instant::now();
    let done = Arc::new(AtomicU64::new(0));
    let progress = {
        let done = done.clone();
        Progress::start(global, true, args.max, move || done.load(Ordering::Relaxed))
    };
    let mut printer = Printer {
        form: args.output.clone(),
        left: args.max,
        printed: done.clone(),
        out: Vec::new(),
        held: 0,
        broken: None,
        lost: 0,
    };
    let result = match &args.group {
        // It has something to finish: what was printed is committed.
        Some(group) => group::read(&args, group, &client, &what, &mut printer, &stop).await,
        None => tokio::select! {
            result = read(&args, &client, &what, &mut printer, &stop) => result,
            () = stop.cancelled() => Err(interrupted()),
        },
    };
    let result = result.and(printer.write());
    drop(progress);
    let (n, took) = (done.load(Ordering::Relaxed), begin.elapsed());
    if !global.quiet && (n > 0 || result.is_ok()) {
        let records = if n == 1 { "record" } else { "records" };
        let rate = count(per_second(n, took));
        output::note(&format!("{} {records} in {} ({rate}/s)", count(n), span(took)));
    }
    result?;
    match printer.lost {
        0 => Ok(()),
        lost => Err(CliError::new(what, format!("{lost} offsets are lost"), ErrorCode::DataLoss)
            .help("the gaps are listed above; `tidemill partition describe` shows the ledgers")),
    }
}

/// A signal is how a reader without an end is ended: only the exit code tells it from success.
fn interrupted() -> CliError {
    CliError::quiet(Exit::Interrupted)
}

async fn read(
    args: &ConsumeArgs,
    client: &Client,
    what: &str,
    printer: &mut Printer,
    stop: &CancellationToken,
) -> Result<(), CliError> {
    let mut source = open(args, client).await?;
    let mut last = Instant::now();
    loop {
        if stop.is_cancelled() {
            return Err(interrupted());
        }
        let wait = args.idle.timeout.map_or(WAIT, |t| t.saturating_sub(last.elapsed()).min(WAIT));
        match source.next(wait).await? {
            Step::Done => return Ok(()),
            Step::Events(events) => {
                if !events.is_empty() {
                    last = Instant::now();
                }
                for event in events {
                    if printer.event(event)? {
                        return Ok(());
                    }
                }
                printer.write()?;
            }
        }
        if let Some(timeout) = args.idle.timeout
            && last.elapsed() >= timeout
        {
            let why = format!("no records arrived for {}", span(timeout));
            return Err(CliError::new(what, why, ErrorCode::DeadlineExceeded)
                .help("--timeout sets how long to wait; `tidemill partition describe` shows whether the partition has an owner"));
        }
    }
}

/// What is to be read.
async fn open(args: &ConsumeArgs, client: &Client) -> Result<Source, CliError> {
    let start = args.from.start;
    let Some(one) = args.partition else {
        if !args.until_end && args.last.is_none() {
            return Source::follow(client, &args.topics, start).await;
        }
        let mut all = Vec::new();
        for topic in &args.topics {
            all.extend(partitions(client, topic).await?);
        }
        return match args.last {
            Some(count) => last::open(client, all, count, args.follow).await,
            None => Source::until_end(client, all, start).await,
        };
    };
    let topic = &args.topics[0];
    let all = partitions(client, topic).await?;
    let count = all.len();
    let Some(found) = all.into_iter().find(|p| p.partition == one) else {
        let why = format!("topic {topic:?} has partitions 0 to {}", count.saturating_sub(1));
        return Err(CliError::new(format!("invalid partition {one}"), why, ErrorCode::UnknownPartition));
    };
    if let Some(count) = args.last {
        last::open(client, vec![found], count, args.follow).await
    } else if args.until_end {
        if let Start::Offset(offset) = start {
            inside(client, &found, offset).await?;
        }
        Source::until_end(client, vec![found], start).await
    } else {
        Source::one(client, topic, one, start)
    }
}

/// An offset behind the end of the one partition that was named is an error, with an end as without: nobody would ever read there.
async fn inside(client: &Client, partition: &TopicPartition, offset: i64) -> Result<(), CliError> {
    let one = std::slice::from_ref(partition);
    let log_end = offsets(client, one, At::Latest).await?[0].unwrap_or(0);
    if offset <= log_end {
        return Ok(());
    }
    let log_start = offsets(client, one, At::Earliest).await?[0].unwrap_or(0);
    trouble(Event::OutOfRange { source: partition.clone(), offset, log_start, log_end })
}

/// `earliest`, `latest`, an offset or `@TIMESTAMP`, for other commands.
pub(crate) fn parse_start(text: &str) -> Result<tidemill_client::Start, String> {
    from::parse(text).map(|f| f.start)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ConsumeArgs,
    }

    fn parse(words: &[&str]) -> ConsumeArgs {
        Line::try_parse_from(["x"].iter().chain(words)).map(|l| l.args).unwrap()
    }

    #[test]
    fn one_partition_of_one_topic() {
        assert!(check(&parse(&["a", "--partition", "1"])).is_ok());
        assert_eq!(check(&parse(&["a", "b", "--partition", "1"])).unwrap_err().exit, Exit::Usage);
        assert_eq!(check(&parse(&["a", "a"])).unwrap_err().exit, Exit::Usage);
        assert!(Line::try_parse_from(["x"]).is_err());
        assert!(Line::try_parse_from(["x", "a", "--max", "0"]).is_err());
    }

    #[test]
    fn a_session_belongs_to_a_member_and_has_bounds() {
        let of = |time| Line::try_parse_from(["x", "a", "--group", "g", "--session-timeout", time]);
        assert_eq!(of("10s").unwrap().args.session_timeout, Some(Duration::from_secs(10)));
        assert!(of("100ms").is_ok() && of("1h").is_ok());
        for wrong in ["99ms", "61m", "10"] {
            assert!(of(wrong).is_err(), "{wrong}");
        }
        assert!(Line::try_parse_from(["x", "a", "--session-timeout", "10s"]).is_err());
    }
}
