//! `tidemill consume`: records to standard output.

mod args;
mod format;
mod group;
mod idle;
mod json;
mod last;
mod printer;
mod stop;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use tidemill_cli_common::{
    connect,
    error::CliError,
    global::Global,
    output,
    partitions::{offsets, partition, partitions},
    progress::{Progress, count, per_second, span},
    values::joined_pairs,
};
use tidemill_client::{At, Client, Event, Isolation, RecordFilter, Start, TopicPartition};
use tokio_util::sync::CancellationToken;

pub use self::args::ConsumeArgs;
use self::{
    args::IsolationArg,
    printer::Printer,
    stop::{WAIT, interrupted},
};
use crate::{
    events::{Missed, trouble},
    schemas::Decoder,
    source::{Source, Step},
};

/// Runs it.
pub fn run(global: &Global, args: ConsumeArgs) -> Result<(), CliError> {
    check(&args)?;
    output::warn(joined_pairs("--filter-header", &args.filter_header));
    connect::run_stoppable(global, |client, stop| consume(global, args, client, stop))
}

fn check(args: &ConsumeArgs) -> Result<(), CliError> {
    args.filter()?;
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
    for topic in args.topics.iter().filter(|_| args.wait_for_creation) {
        stop.run_until_cancelled(client.wait_for_topic(topic)).await.ok_or_else(interrupted)??;
    }
    let decoder = tokio::select! {
        decoder = Box::pin(Decoder::open(&client, &args.decode, &args.topics)) => decoder?,
        () = stop.cancelled() => return Err(interrupted()),
    };
    let begin = Instant::now();
    let done = Arc::new(AtomicU64::new(0));
    let progress = Progress::counting(global, true, args.max, done.clone());
    let mut printer = Printer {
        form: args.output.clone(),
        left: args.max,
        printed: done.clone(),
        out: Vec::new(),
        held: 0,
        broken: None,
        missed: Missed::default(),
        begun: (args.group.is_none() && args.from == Start::Earliest).then(BTreeSet::new),
        decoder,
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
    printer.missed.finish(&what, result)
}

async fn read(
    args: &ConsumeArgs,
    client: &Client,
    what: &str,
    printer: &mut Printer,
    stop: &CancellationToken,
) -> Result<(), CliError> {
    let filter = args.filter()?;
    let mut source = open(args, client, &filter).await?;
    let mut last = Instant::now();
    loop {
        if stop.is_cancelled() {
            return Err(interrupted());
        }
        let wait = args.idle.timeout.map_or(WAIT, |t| t.saturating_sub(last.elapsed()).min(WAIT));
        match source.next(wait).await? {
            Step::Done => return Ok(()),
            Step::Events(events) => {
                if events.iter().any(idle::is_progress) {
                    last = Instant::now();
                }
                printer.polled();
                for mut event in events {
                    if let Event::Batch(batch) = &mut event {
                        batch.records.keep_matching(&filter);
                    }
                    if printer.print(event).await? {
                        return Ok(());
                    }
                }
                printer.write()?;
            }
        }
        if let Some(timeout) = args.idle.timeout
            && last.elapsed() >= timeout
        {
            let help = "--timeout sets how long to wait; `tidemill admin partition describe` shows whether the partition has an owner";
            return Err(idle::timed_out(what, timeout, source.last_error(), help));
        }
    }
}

/// What is to be read.
async fn open(args: &ConsumeArgs, client: &Client, filter: &RecordFilter) -> Result<Source, CliError> {
    let start = args.from;
    let Some(one) = args.partition else {
        if !args.until_end && args.last.is_none() {
            return Source::follow(client, &args.topics, start).await;
        }
        let mut all = Vec::new();
        for topic in &args.topics {
            all.extend(partitions(client, topic).await?);
        }
        let source = match args.last {
            Some(count) => last::open(client, all, count, args.follow, filter).await?,
            None => Source::until_end(client, all, start).await?,
        };
        return Ok(source.in_key_order());
    };
    let topic = &args.topics[0];
    let found = partition(topic, &partitions(client, topic).await?, one)?;
    if let Some(count) = args.last {
        last::open(client, vec![found], count, args.follow, filter).await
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::Parser;
    use tidemill_cli_common::error::Exit;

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

    #[test]
    fn the_filter_flags_are_validated() {
        let flags = ["a", "--filter-key", "*.eu", "--filter-header", "x=1", "--filter-header", "y=2"];
        let only_x = |name: &str, value: &[u8]| name == "x" && value == b"1";
        let (eu, us) = (Some(&b"a.eu"[..]), Some(&b"a.us"[..]));
        assert!(!parse(&flags).filter().unwrap().matches(eu, only_x));
        let any = parse(&[&flags[..], &["--filter-any-header"]].concat()).filter().unwrap();
        assert!(any.matches(eu, only_x) && !any.matches(us, only_x));
        assert_eq!(check(&parse(&["a", "--filter-key", "orders*"])).unwrap_err().exit, Exit::Usage);
        assert!(Line::try_parse_from(["x", "a", "--filter-any-header"]).is_err());
    }
}
