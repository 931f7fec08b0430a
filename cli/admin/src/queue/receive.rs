//! `tidemill queue receive`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use tidemill_cli_common::{connect::failed, error::CliError, json::Text, output, table};
use tidemill_client::{Queues, Settlement, v1};
use tidemill_types::units::parse_duration;

use super::numbers::millis;

/// Characters of a body that the table shows.
const SHOWN: usize = 200;

/// `tidemill queue receive`.
#[derive(Debug, Args)]
pub struct ReceiveArgs {
    /// Queue name.
    pub(super) name: String,
    /// Maximum number of messages.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    max: u32,
    /// How long to wait for the first message, up to 5m.
    #[arg(long, default_value = "0s", value_name = "DURATION", value_parser = parse_duration)]
    wait: Duration,
    /// Duration of the leases. [default: the queue's lease duration]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    lease: Option<Duration>,
    /// Acknowledge the messages once they are printed. The table then has whole bodies.
    #[arg(long)]
    ack: bool,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Form,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Form {
    /// A table with the start of each body, or all of it with --ack.
    Table,
    /// One JSON object per line.
    Json,
    /// One body per line.
    Value,
    /// One receipt per line.
    Receipt,
}

pub(super) async fn run(queues: &Queues, args: ReceiveArgs) -> Result<(), CliError> {
    let request = v1::ReceiveRequest {
        queue: args.name.clone(),
        max_messages: args.max,
        wait_ms: millis(args.wait),
        lease_ms: args.lease.map(millis),
        ..v1::ReceiveRequest::default()
    };
    let received = queues.receive_with(request).await?;
    if !received.read_error.is_empty() {
        let why = tidemill_types::text::escape(&received.read_error);
        output::note(&format!("warning: the queue cannot read all of its messages: {why}"));
    }
    if received.messages.is_empty() {
        output::note(if received.paused {
            "no messages: the queue is paused"
        } else if received.in_flight_limit {
            "no messages: too many are in flight"
        } else {
            "no messages"
        });
        return Ok(());
    }
    // Messages that did not reach the reader are not acknowledged, so a closed pipe is an error here.
    output::try_write(&render(args.output, args.ack, &received.messages))
        .map_err(|e| CliError::internal("print the messages", e))?;
    if args.ack {
        let receipts = received.messages.into_iter().map(|m| m.receipt).collect();
        let refused = queues.settle_all(&args.name, receipts, Settlement::Acknowledge).await?;
        if let Some((_, error)) = refused.first() {
            return Err(failed(error));
        }
    }
    Ok(())
}

fn render(form: Form, is_whole: bool, messages: &[v1::QueueMessage]) -> Vec<u8> {
    let lines = |line: fn(&v1::QueueMessage) -> Vec<u8>| {
        messages.iter().flat_map(|message| line(message).into_iter().chain(*b"\n")).collect()
    };
    match form {
        Form::Table => table_of(messages, if is_whole { whole } else { start }).into_bytes(),
        Form::Json => lines(|m| json_of(m).to_string().into_bytes()),
        Form::Value => lines(|m| m.body.to_vec()),
        Form::Receipt => lines(|m| m.receipt.clone().into_bytes()),
    }
}

/// The part of a key, body or error that a table shows.
pub(super) fn start(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).chars().take(SHOWN).collect()
}

/// All of it, for a message that nobody can read again. A byte that is not UTF-8 becomes `\xNN`.
fn whole(bytes: &[u8]) -> String {
    bytes
        .utf8_chunks()
        .map(|chunk| chunk.valid().to_owned() + &chunk.invalid().escape_ascii().to_string())
        .collect()
}

fn table_of(messages: &[v1::QueueMessage], cell: fn(&[u8]) -> String) -> String {
    let row = |m: &v1::QueueMessage| {
        let error = m.dead_letter.as_ref().map(|d| if d.error.is_empty() { &d.reason } else { &d.error });
        let key = cell(m.key.as_deref().unwrap_or_default());
        let error = error.map(|text| cell(text.as_bytes()));
        [m.receipt.clone(), m.deliveries.to_string(), key, cell(&m.body)].into_iter().chain(error).collect()
    };
    let heads = ["RECEIPT", "DELIVERIES", "KEY", "BODY", "ERROR"];
    let columns = heads.len() - usize::from(messages.iter().all(|m| m.dead_letter.is_none()));
    table::columns(&heads[..columns], messages.iter().map(row).collect())
}

pub(super) fn json_of(m: &v1::QueueMessage) -> Value {
    let header = |h: &v1::Header| json!({ "key": h.key, "value": h.value.as_deref().map(Text) });
    json!({
        "id": m.id,
        "receipt": m.receipt,
        "key": m.key.as_deref().map(Text),
        "body": Text(&m.body),
        "headers": m.headers.iter().map(header).collect::<Vec<_>>(),
        "deliveries": m.deliveries,
        "priority": m.priority,
        "sentMs": m.sent_ms,
        "topic": m.topic,
        "partition": m.partition,
        "offset": m.offset,
        "deadLetter": m.dead_letter.as_ref().map(|d| json!({
            "queue": d.queue,
            "topic": d.topic,
            "partition": d.partition,
            "offset": d.offset,
            "deliveries": d.deliveries,
            "reason": d.reason,
            "error": d.error,
        })),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_has_the_whole_body_of_a_message_that_is_acknowledged() {
        let text = "a".repeat(100_000);
        let body = [text.as_bytes(), b"\xffz"].concat();
        let messages = [v1::QueueMessage { body: body.into(), ..v1::QueueMessage::default() }];
        let table = |ack| String::from_utf8(render(Form::Table, ack, &messages)).unwrap();
        assert!(table(true).ends_with(&format!(" {text}\\xffz\n")));
        assert!(table(false).ends_with(&format!(" {}\n", &text[..SHOWN])));
    }
}
