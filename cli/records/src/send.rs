//! `tidemill queue send`.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use clap::Args;
use tidemill_cli_common::{
    connect::{self, failed},
    error::{CliError, unreadable},
    global::Global,
    output,
    progress::plural,
    stored_name::VirtualHost,
    values::{self, joined_pairs, key_value},
};
use tidemill_client::{ClientError, Queues, v1};
use tidemill_types::{ErrorCode, Subcode, units::parse_millis};

use crate::produce::{
    encoding::{self, Utf8Reader},
    lines::{self, InputError},
};

/// Messages in one request.
const BATCH: usize = 1_000;

/// `tidemill queue send`.
#[derive(Debug, Args)]
pub struct SendArgs {
    /// Queue name.
    name: String,
    /// Message bodies. Without any, each line of the input is one message, and empty lines are skipped.
    #[arg(conflicts_with = "file")]
    body: Vec<String>,
    /// File to read. [default: standard input]
    #[arg(long, value_name = "PATH")]
    file: Option<PathBuf>,
    /// Key of every message. In a FIFO queue, it is the message group and is required. [default: none]
    #[arg(long, visible_alias = "group", conflicts_with = "key_separator")]
    key: Option<String>,
    /// Split each message into key and body at the first TEXT. [default: none]
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// Add a header to every message. Repeatable. [default: none]
    #[arg(long = "header", value_name = "KEY=VALUE", value_parser = key_value)]
    headers: Vec<(String, String)>,
    /// How long the messages stay invisible. [default: the queue's delay]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    delay: Option<u64>,
    /// Age at which the messages expire. [default: the queue's time to live]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    ttl: Option<u64>,
    /// Priority, 0 to 9, or up to the queue's --max-priority. Higher priorities are delivered first.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=255))]
    priority: u32,
    /// Deduplication id of a single message. [default: none]
    #[arg(long, value_name = "ID")]
    dedup_id: Option<String>,
    /// Keep every byte of each line. Without this, byte order marks and the CR of CRLF are removed, and UTF-16 is
    /// converted to UTF-8.
    #[arg(long)]
    raw: bool,
    /// Print each message's id, in input order.
    #[arg(long)]
    print_ids: bool,
}

struct Sender<'a> {
    args: &'a SendArgs,
    queues: Queues,
    stored: usize,
    duplicates: usize,
}

/// The file, or standard input. Unless it is `raw`, it is converted to UTF-8.
pub(crate) fn open_input(file: Option<&Path>, raw: bool) -> Result<Box<dyn Read + Send>, CliError> {
    let input: Box<dyn Read + Send> = match file {
        Some(path) => Box::new(File::open(path).map_err(|e| unreadable(path, &e))?),
        None => Box::new(std::io::stdin()),
    };
    Ok(if raw { input } else { Box::new(Utf8Reader::new(input)) })
}

pub(crate) fn input_failed(error: InputError) -> CliError {
    match error {
        InputError::LongLine => {
            let why = format!("a line is longer than {} bytes", lines::MAX_LINE_BYTES);
            CliError::new("read the input", why, ErrorCode::MessageTooLarge)
        }
        InputError::Read(e) => CliError::usage("read the input", e.to_string()),
    }
}

/// The key and the body, which the first `--key-separator` divides.
pub(crate) fn split_key<'a>(text: &'a [u8], separator: &str) -> Result<(&'a [u8], &'a [u8]), CliError> {
    let bytes = if separator == r"\t" { b"\t" } else { separator.as_bytes() };
    let at = text.windows(bytes.len()).position(|window| window == bytes).ok_or_else(|| {
        let start: String = String::from_utf8_lossy(text).chars().take(40).collect();
        CliError::usage("--key-separator", format!("{start:?} does not contain {separator:?}"))
    })?;
    Ok((&text[..at], &text[at + bytes.len()..]))
}

/// Runs `tidemill queue send`.
pub fn run(global: &Global, host: &VirtualHost, mut args: SendArgs) -> Result<(), CliError> {
    if args.ttl == Some(0) {
        return Err(CliError::usage("--ttl", "expected a duration of at least 1ms"));
    }
    output::warn(joined_pairs("--header", &args.headers));
    let input = open_input(args.file.as_deref(), args.raw)?;
    connect::run(global, |client| async move {
        args.name = host.queue(&client, &args.name).await;
        let mut sender = Sender { args: &args, queues: client.queues(), stored: 0, duplicates: 0 };
        let result = if args.body.is_empty() {
            sender.send_lines(input).await
        } else {
            sender.send("message", (1..).zip(args.body.iter().map(String::as_bytes)).collect()).await
        };
        // One invalid message rejects the valid ones of its request too. After other errors, the outcome may be unknown.
        let is_rejected = result.as_ref().is_err_and(|e| e.why.contains(Subcode::SCHEMA_VIOLATION.wire()));
        if !global.quiet && (result.is_ok() || is_rejected || sender.stored > 0) {
            let duplicates = match sender.duplicates {
                0 => String::new(),
                n => format!(", and {n} dropped as duplicates"),
            };
            let stored = plural(sender.stored as u64, "message");
            output::note(&format!("queue {}: {stored} stored{duplicates}", args.name));
        }
        result
    })
}

impl Sender<'_> {
    async fn send_lines(&mut self, input: Box<dyn Read + Send>) -> Result<(), CliError> {
        // A wrong name is reported before anybody types.
        self.queues.describe(&self.args.name).await.map_err(|e| connect::lookup_failed(&e, "write:queue"))?;
        let (mut blocks, mut number) = (lines::start(input)?, 0);
        while let Some(block) = blocks.recv().await {
            let block = block.map_err(input_failed)?;
            let bodies =
                lines::split(&block).map(|line| if self.args.raw { line } else { encoding::trim(line) });
            let numbered = bodies.map(|line| {
                number += 1;
                (number, line)
            });
            self.send("line", numbered.filter(|(_, line)| !self.skips(line)).collect()).await?;
        }
        Ok(())
    }

    /// Whether the line is blank. Without a key separator, spaces are a message.
    fn skips(&self, line: &[u8]) -> bool {
        line.is_empty() || line.trim_ascii().is_empty() && self.message(line).is_err()
    }

    /// Sends numbered bodies. `unit` is what errors call them.
    async fn send(&mut self, unit: &str, bodies: Vec<(usize, &[u8])>) -> Result<(), CliError> {
        if self.args.dedup_id.is_some() && self.stored + self.duplicates + bodies.len() > 1 {
            return Err(CliError::usage(
                "--dedup-id",
                "it identifies one message, but the input has several",
            ));
        }
        let at = |number: usize, error: CliError| CliError {
            why: format!("{unit} {number}: {}", error.why),
            ..error
        };
        let messages = bodies.iter().map(|(number, body)| self.message(body).map_err(|e| at(*number, e)));
        let messages = messages.collect::<Result<Vec<_>, _>>()?;
        for (batch, bodies) in messages.chunks(BATCH).zip(bodies.chunks(BATCH)) {
            let results = self.queues.send(&self.args.name, batch.to_vec()).await.map_err(|e| {
                // The broker names a message by its index in the request.
                let error = failed(&e);
                let named =
                    bodies.iter().enumerate().find(|(i, _)| error.why.contains(&format!("messages[{i}]")));
                match named {
                    Some((_, (number, _))) => at(*number, error),
                    None => error,
                }
            })?;
            let (mut ids, mut first_error) = (String::new(), None::<(usize, ClientError)>);
            for (result, (number, _)) in results.into_iter().zip(bodies) {
                match result {
                    Ok(sent) => {
                        *(if sent.duplicate { &mut self.duplicates } else { &mut self.stored }) += 1;
                        ids.push_str(&sent.id);
                    }
                    Err(error) => drop(first_error.get_or_insert((*number, error))),
                }
                ids.push('\n');
            }
            if self.args.print_ids {
                output::print(&ids)?;
            }
            if let Some((number, error)) = first_error {
                return Err(at(number, failed(&error)));
            }
        }
        Ok(())
    }

    fn message(&self, text: &[u8]) -> Result<v1::OutgoingMessage, CliError> {
        let args = self.args;
        let (key, body) = match &args.key_separator {
            None => (args.key.as_deref().map(str::as_bytes), text),
            Some(separator) => split_key(text, separator).map(|(key, body)| (Some(key), body))?,
        };
        Ok(v1::OutgoingMessage {
            body: Bytes::copy_from_slice(body),
            key: key.map(Bytes::copy_from_slice),
            headers: values::headers(&args.headers),
            delay_ms: args.delay,
            ttl_ms: args.ttl.unwrap_or(0),
            priority: args.priority,
            dedup_id: args.dedup_id.clone().unwrap_or_default(),
        })
    }
}
