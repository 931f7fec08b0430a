//! `tidemill produce`: records from standard input or a file.

mod delimited;
mod encoded;
pub(crate) mod encoding;
mod failure;
mod finish;
mod json;
pub(crate) mod lines;
mod object_value;
mod options;
mod parse;
mod parsed;
mod pump;
mod transactional;
mod verdict;

use std::{
    fs::File,
    io::{IsTerminal, Read},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::Args;
use tidemill_cli_common::{
    connect::{self, Signals, failed, interrupted},
    error::{CliError, unreadable},
    global::Global,
    output,
    progress::{Progress, bytes, count, per_second, span},
    values::{joined_pairs, key_value},
};
use tidemill_client::{Client, ClientError, HeaderRef, TransactionConfig};

use self::{parse::Form, pump::Pump, verdict::Stop};
use crate::{
    pace::Pace,
    schemas::{EncodeArgs, Encoder},
};

pub use options::{Codec, ProducerArgs};
pub(crate) use pump::warn_of_recreation;

/// `tidemill produce`.
#[derive(Clone, Debug, Args)]
pub struct ProduceArgs {
    /// Topic to write to.
    topic: String,
    /// File to read. [default: standard input]
    #[arg(long, short, value_name = "PATH")]
    file: Option<PathBuf>,
    /// End each record at TEXT instead of at a line feed. It may contain `\n`, `\r`, `\t` and `\0`. [default: a line feed]
    #[arg(long, value_name = "TEXT", value_parser = delimited::parse)]
    delimiter: Option<String>,
    /// Write the whole input as one record, and keep every byte.
    #[arg(long, conflicts_with_all = ["delimiter", "key_separator", "json"])]
    whole_file: bool,
    /// Key of every record that has none of its own. [default: none]
    #[arg(long, short, conflicts_with = "key_separator")]
    key: Option<String>,
    /// Split each line into key and value at the first TEXT (`\t` is a tab). Empty lines are skipped, and any other
    /// line without TEXT is an error. [default: records have no key]
    #[arg(long, value_name = "TEXT", value_parser = separator, conflicts_with = "json")]
    key_separator: Option<String>,
    /// Add a header to every record. Repeatable. [default: none]
    #[arg(long = "header", short = 'H', value_name = "KEY=VALUE", value_parser = key_value)]
    headers: Vec<(String, String)>,
    /// Write every record to this partition. [default: chosen by the key]
    #[arg(long, short)]
    partition: Option<u32>,
    /// With --json, choose each record's partition by its key, whatever its partition field says.
    #[arg(long, requires = "json")]
    ignore_partition: bool,
    /// Read each line as a JSON object with the optional fields key, value, headers, timestamp and partition.
    ///
    /// A key or value is a string, null, or {"base64": "..."} for binary data. Any other object as
    /// the value is stored as its JSON text. Headers are an object or an array of
    /// {"key", "value"}. The timestamp is in Unix milliseconds; null means none, and the default is now. The output
    /// of `consume -o json` is accepted; its topic, offset and appendTime are ignored.
    #[arg(long)]
    json: bool,
    /// Keep every byte of each line. Without this, byte order marks and the CR of CRLF are removed, and UTF-16 is
    /// converted to UTF-8.
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    #[command(flatten)]
    encode: EncodeArgs,
    #[command(flatten)]
    producer: ProducerArgs,
    /// Maximum records per second, or 0 for no limit.
    #[arg(long, default_value_t = 0, value_name = "N")]
    rate: u64,
    /// Print each record's partition and offset, in input order.
    #[arg(long)]
    print_offsets: bool,
    /// Write all input in one transaction: commit at the end of the input, and abort on an error, on a signal, or if a
    /// pipe ends in the middle of a record. A writer that fails between two records looks like one that has finished, so
    /// pass the output of such a program with --file. An earlier producer with the same ID is fenced. [default: no transaction]
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// With --transactional-id, how long the transaction may stay open, from 1s to the brokers' transaction-max-timeout-ms.
    #[arg(long, default_value = "1m", value_name = "DURATION", requires = "transactional_id", value_parser = crate::transactions::parse_timeout)]
    transaction_timeout: Duration,
}

fn separator(text: &str) -> Result<String, String> {
    match text {
        "" => Err("expected at least one character".to_owned()),
        r"\t" => Ok("\t".to_owned()),
        _ => Ok(text.to_owned()),
    }
}

impl ProduceArgs {
    fn form(&self) -> Form {
        match &self.key_separator {
            _ if self.json => Form::Json,
            Some(separator) => Form::Keyed(separator.clone().into_bytes()),
            None => Form::Plain,
        }
    }

    /// Whether a block of the input holds lines. Otherwise it is one record.
    fn has_lines(&self) -> bool {
        !self.whole_file && self.delimiter.is_none()
    }

    /// Whether the last record must have its end too. A transaction must not commit what a failed writer left in a pipe.
    /// A JSON object that is cut off does not parse anyway.
    fn needs_ends(&self) -> bool {
        let path = self.file.as_deref().unwrap_or(Path::new("/dev/stdin"));
        self.transactional_id.is_some() && !self.json && !path.is_file()
    }

    fn open(&self) -> Result<Box<dyn Read + Send>, CliError> {
        let Some(path) = &self.file else { return Ok(Box::new(std::io::stdin())) };
        let file = File::open(path).map_err(|e| unreadable(path, &e))?;
        // Only its first read would say so, when the topic was found already.
        if file.metadata().is_ok_and(|m| m.is_dir()) {
            return Err(CliError::usage(
                path.display().to_string(),
                "expected a file, but this is a directory",
            ));
        }
        Ok(Box::new(file))
    }
}

/// Runs it.
pub fn run(global: &Global, mut args: ProduceArgs) -> Result<(), CliError> {
    output::warn(joined_pairs("--header", &args.headers));
    args.raw |= args.whole_file && !args.encode.encode;
    let input = args.open()?;
    // With these separators, a carriage return is no sign of wrong line ends.
    let warn = !args.delimiter.as_ref().is_some_and(|delimiter| delimiter.contains(['\r', '\0']));
    let input = if args.raw { input } else { Box::new(encoding::Utf8Reader::new(input).warn(warn)) };
    connect::run_reporting(global, |client, signals| produce(global, args, client, signals, input))
}

/// A request for a producer id names no topic, so its denial cannot name the grant that this command needs.
fn open_failed(e: &ClientError, topic: &str) -> CliError {
    let mut error = failed(e);
    let needed = format!("lacks the grant write:topic:{}", topic.escape_debug());
    error.why = error.why.replacen("lacks a grant write:topic for any topic", &needed, 1);
    error
}

async fn produce(
    global: &Global,
    args: ProduceArgs,
    client: Client,
    signals: Signals,
    input: Box<dyn Read + Send>,
) -> Result<(), CliError> {
    let unsent = || interrupted(format!("produce to {}", args.topic), "nothing was sent");
    let encoder = tokio::select! {
        encoder = Box::pin(Encoder::open(&client, &args.encode, &args.topic)) => encoder?,
        () = signals.stop.cancelled() => return Err(unsent()),
    };
    let opened = async {
        let (producer, transaction) = match &args.transactional_id {
            Some(id) => {
                // First, so that a mistyped topic fences nobody.
                client.partitions(&args.topic).await?;
                let mut config = TransactionConfig::new(id);
                (config.timeout, config.producer) = (args.transaction_timeout, args.producer.config());
                let transaction = client.transactional_producer(config).await?;
                (transaction.producer().clone(), Some(transaction))
            }
            None => (client.producer(args.producer.config()).await?, None),
        };
        let topic = producer.topic(&args.topic).await?;
        Ok::<_, ClientError>((producer, transaction, topic))
    };
    let (producer, transaction, topic) = tokio::select! {
        opened = opened => opened.map_err(|e| open_failed(&e, &args.topic))?,
        () = signals.stop.cancelled() => return Err(unsent()),
    };
    let headers: Vec<HeaderRef<'_>> =
        args.headers.iter().map(|(key, value)| HeaderRef { key, value: Some(value.as_bytes()) }).collect();
    let begin = Instant::now();
    let mut pump = Pump::new(&producer, &topic, &args);
    pump.encoder = encoder.as_ref();
    pump.headers = &headers;
    let blocks = match (args.has_lines(), args.needs_ends()) {
        (true, true) => lines::start_terminated(input)?,
        (true, false) => lines::start(input)?,
        (false, needs_ends) => delimited::start(input, args.delimiter.clone(), args.raw, needs_ends)?,
    };
    pump.pace = (args.rate > 0).then(|| Pace::new(begin, args.rate));
    // A progress line would overwrite what the user is typing.
    let typed = args.file.is_none() && std::io::stdin().is_terminal();
    let progress = (!typed).then(|| {
        let producer = producer.clone();
        Progress::start(global, args.print_offsets, None, move || producer.counters().acked)
    });
    // Whatever ends it, also an output that takes no more: every record is decided first, and reported.
    let ended = pump.run(blocks, &signals.stop).await;
    if let Some(transaction) = transaction {
        let stop = ended.unwrap_or_else(|e| Stop::Output(e.why));
        transactional::end(transaction, &topic, &stop, pump.lines, &signals).await?;
        // The records are committed, so a failure to print their offsets must not suggest a retry.
        if let Err(e) = pump.settle().await {
            output::note(&format!("warning: the offsets could not be printed: {}", e.why));
        }
        drop(progress);
        if !global.quiet {
            let acked = producer.counters().acked;
            let (n, s, took) = (count(acked), if acked == 1 { "" } else { "s" }, span(begin.elapsed()));
            output::note(&format!(
                "{n} record{s} committed to {} in {took} ({} read)",
                args.topic,
                bytes(pump.bytes)
            ));
        }
        return Ok(());
    }
    finish::finish(&producer, &signals, args.producer.delivery_timeout, global.quiet).await;
    let settled = pump.settle().await;
    drop(progress);
    let why = match (ended, settled) {
        (Err(e), _) | (Ok(Stop::End | Stop::Interrupted), Err(e)) => Stop::Output(e.why),
        (Ok(why), _) => why,
    };
    let counts = producer.counters();
    if !global.quiet {
        let took = begin.elapsed();
        output::note(&format!(
            "{} of {} records acknowledged by {} in {} ({}/s, {} read)",
            count(counts.acked),
            count(counts.sent),
            args.topic,
            span(took),
            count(per_second(counts.acked, took)),
            bytes(pump.bytes),
        ));
    }
    let why = if matches!(why, Stop::End) && signals.stop.is_cancelled() { Stop::Interrupted } else { why };
    verdict::verdict(&args.topic, &why, pump.lines, counts, pump.first.as_ref().map(|first| &first.error))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ProduceArgs,
    }

    fn parse(words: &[&str]) -> Result<ProduceArgs, clap::Error> {
        Line::try_parse_from(["x"].iter().chain(words)).map(|l| l.args)
    }

    #[test]
    fn flags() {
        let args = parse(&["t", "--header", "a=b=c", "--header", "d=", "--key-separator", "::"]).unwrap();
        assert_eq!(args.headers, [("a".into(), "b=c".into()), ("d".into(), String::new())]);
        assert_eq!(args.form(), Form::Keyed(b"::".to_vec()));
        assert_eq!(parse(&["t", "--json"]).unwrap().form(), Form::Json);
        for bad in [&["t", "--header", "x"][..], &["t", "--header", "=x"], &["t", "--key-separator", ""], &[]]
        {
            assert!(parse(bad).is_err(), "{bad:?}");
        }
        assert!(parse(&["t", "--json", "--key-separator", ":"]).is_err());
    }
}
