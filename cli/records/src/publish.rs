//! `tidemill exchange publish`.

use std::{io::Read, path::PathBuf};

use bytes::Bytes;
use clap::Args;
use tidemill_cli_common::{
    connect::{self, failed},
    error::CliError,
    global::Global,
    output,
    progress::{plural, was_or_were},
    stored_name::VirtualHost,
    values::{self, joined_pairs, key_value},
};
use tidemill_client::{Exchanges, Routed, v1};
use tidemill_types::{ErrorCode, units::parse_millis};

use crate::{
    produce::{encoding, lines},
    send::{input_failed, open_input, split_key},
};

/// Messages in one request.
const BATCH: usize = 1_000;
/// A request takes no further message after about this many bytes.
const BATCH_BYTES: usize = 1 << 20;

/// `tidemill exchange publish`.
#[derive(Debug, Args)]
pub struct PublishArgs {
    /// Exchange name.
    name: String,
    /// Message bodies. Without any, each line of the input is one message, and empty lines are skipped.
    #[arg(conflicts_with = "file")]
    body: Vec<String>,
    /// File to read. [default: standard input]
    #[arg(long, value_name = "PATH")]
    file: Option<PathBuf>,
    /// Routing key of every message. [default: empty]
    #[arg(long, conflicts_with = "key_separator")]
    key: Option<String>,
    /// Split each message into routing key and body at the first TEXT. [default: none]
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// Add a header to every message. Repeatable. [default: none]
    #[arg(long = "header", value_name = "KEY=VALUE", value_parser = key_value)]
    headers: Vec<(String, String)>,
    /// Age at which the messages expire in queues. [default: each queue's time to live]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    ttl: Option<u64>,
    /// Priority, 0 to 255. Queues deliver higher priorities first, up to their own maximum.
    #[arg(long, default_value_t = 0)]
    priority: u8,
    /// Stop early if a message reaches no queue or topic. Without this, the others are published before the command fails.
    #[arg(long)]
    mandatory: bool,
    /// Keep every byte of each line. Without this, byte order marks and the CR of CRLF are removed, and UTF-16 is
    /// converted to UTF-8.
    #[arg(long)]
    raw: bool,
}

struct Publisher<'a> {
    args: &'a PublishArgs,
    exchanges: Exchanges,
    /// What errors call a message: `message` or `line`.
    unit: &'static str,
    stored: usize,
    unroutable: usize,
}

/// Runs `tidemill exchange publish`.
pub fn run(global: &Global, host: &VirtualHost, mut args: PublishArgs) -> Result<(), CliError> {
    if args.ttl == Some(0) {
        return Err(CliError::usage("--ttl", "expected a duration of at least 1ms"));
    }
    output::warn(joined_pairs("--header", &args.headers));
    args.name = host.exchange(&args.name);
    let input = open_input(args.file.as_deref(), args.raw)?;
    connect::run(global, |client| async move {
        let unit = if args.body.is_empty() { "line" } else { "message" };
        let mut publisher =
            Publisher { args: &args, exchanges: client.exchanges(), unit, stored: 0, unroutable: 0 };
        let result = if args.body.is_empty() {
            publisher.publish_lines(input).await
        } else {
            publisher.publish((1..).zip(args.body.iter().map(String::as_bytes)).collect()).await
        };
        let Publisher { stored, unroutable, .. } = publisher;
        if !global.quiet && (result.is_ok() || stored > 0) {
            output::note(&format!("exchange {}: {} stored", args.name, plural(stored as u64, "message")));
        }
        if unroutable == 0 {
            return result;
        }
        let (messages, were) = (plural(unroutable as u64, "message"), was_or_were(unroutable as u64));
        let why = format!("{messages} reached no queue or topic, and {were} not stored");
        if result.is_err() {
            output::note(&format!("warning: {why}"));
        }
        result.and(Err(publisher.unroutable_error(&why)))
    })
}

impl Publisher<'_> {
    async fn publish_lines(&mut self, input: Box<dyn Read + Send>) -> Result<(), CliError> {
        // A wrong name is reported before anybody types.
        self.exchanges.describe(&self.args.name).await?;
        let (mut blocks, mut number) = (lines::start(input)?, 0);
        while let Some(block) = blocks.recv().await {
            let block = block.map_err(input_failed)?;
            let mut bodies = Vec::new();
            for line in lines::split(&block) {
                number += 1;
                let line = if self.args.raw { line } else { encoding::trim(line) };
                if !line.is_empty() {
                    bodies.push((number, line));
                }
            }
            self.publish(bodies).await?;
        }
        Ok(())
    }

    /// Publishes numbered bodies, and stops after the first request in which one fails.
    async fn publish(&mut self, bodies: Vec<(usize, &[u8])>) -> Result<(), CliError> {
        let headers: usize = self.args.headers.iter().map(|(key, value)| 8 + key.len() + value.len()).sum();
        let (mut numbers, mut messages, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (number, body) in bodies {
            let message = self.message(body).map_err(|e| self.at(number, e))?;
            bytes += headers + message.routing_key.len() + message.body.len();
            numbers.push(number);
            messages.push(message);
            if messages.len() >= BATCH || bytes >= BATCH_BYTES {
                self.request(&std::mem::take(&mut numbers), std::mem::take(&mut messages)).await?;
                bytes = 0;
            }
        }
        if messages.is_empty() { Ok(()) } else { self.request(&numbers, messages).await }
    }

    async fn request(&mut self, numbers: &[usize], messages: Vec<v1::RoutedMessage>) -> Result<(), CliError> {
        let results = self.exchanges.publish(&self.args.name, messages).await.map_err(|e| {
            // The broker names a message by its index in the request.
            let named =
                numbers.iter().enumerate().find(|(i, _)| e.message.contains(&format!("messages[{i}]")));
            named.map_or_else(|| failed(&e), |(_, &number)| self.at(number, failed(&e)))
        })?;
        let mut first_error = None;
        for (result, &number) in results.into_iter().zip(numbers) {
            let error = match result {
                Ok(Routed::Stored) => {
                    self.stored += 1;
                    None
                }
                Ok(_) => {
                    self.unroutable += 1;
                    self.args.mandatory.then(|| self.unroutable_error("it reached no queue or topic"))
                }
                Err(e) => Some(failed(&e)),
            };
            first_error = first_error.or_else(|| error.map(|error| self.at(number, error)));
        }
        first_error.map_or(Ok(()), Err)
    }

    fn unroutable_error(&self, why: &str) -> CliError {
        let name = &self.args.name;
        CliError::new(format!("publish to exchange {name}"), why, ErrorCode::UnknownQueue)
            .help(format!("`tidemill exchange route {name} KEY -o wide` shows how a key is routed"))
    }

    fn at(&self, number: usize, error: CliError) -> CliError {
        CliError { why: format!("{} {number}: {}", self.unit, error.why), ..error }
    }

    fn message(&self, text: &[u8]) -> Result<v1::RoutedMessage, CliError> {
        let args = self.args;
        let (key, body) = match &args.key_separator {
            Some(separator) => split_key(text, separator)?,
            None => (args.key.as_deref().unwrap_or_default().as_bytes(), text),
        };
        let key = std::str::from_utf8(key).map_err(|_| CliError::usage("routing key", "expected UTF-8"))?;
        Ok(v1::RoutedMessage {
            body: Bytes::copy_from_slice(body),
            routing_key: key.to_owned(),
            headers: values::headers(&args.headers),
            ttl_ms: args.ttl.unwrap_or(0),
            priority: args.priority.into(),
            ..v1::RoutedMessage::default()
        })
    }
}
