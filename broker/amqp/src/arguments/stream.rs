//! The arguments of streams and of their consumers.

use std::{num::NonZeroU16, time::Duration};

use tidemill_amqp_wire::{
    Exception, ReplyCode, Value,
    methods::{BasicConsume, QueueDeclare},
};
use tidemill_broker_core::api::{StreamConsumerSpec, StreamRetention, StreamStart};
use tidemill_types::{Offset, Settings, policy::max_age_ms};

use super::Arguments;
use crate::{VirtualHost, exceptions::precondition_failed};

/// The argument with a consumer's start, and the header with a delivery's offset.
pub(crate) const STREAM_OFFSET: &str = "x-stream-offset";
/// The only argument that a later declaration may change.
pub(crate) const FILTER_SIZE: &str = "x-stream-filter-size-bytes";
const MAX_AGE: &str = "x-max-age";
const MAX_BYTES: &str = "x-max-length-bytes";
const SEGMENT_BYTES: &str = "x-stream-max-segment-size-bytes";
const INTERVAL: &str = "a positive number with the unit Y, M, D, h, m or s, such as 7D";

/// Each with its lowest and highest value.
const INTEGERS: [(&str, i64, i64); 4] = [
    (MAX_BYTES, 0, i64::MAX),
    (SEGMENT_BYTES, 0, i64::MAX),
    (FILTER_SIZE, 16, 255),
    ("x-initial-cluster-size", 1, i64::MAX),
];
const TEXTS: [&str; 2] = [MAX_AGE, "x-queue-leader-locator"];

/// The arguments of other types of queue that RabbitMQ refuses for a stream.
const REFUSED: [&str; 16] = [
    "x-message-ttl",
    "x-expires",
    "x-dead-letter-exchange",
    "x-dead-letter-routing-key",
    "x-dead-letter-strategy",
    "x-max-length",
    "x-overflow",
    "x-max-priority",
    "x-single-active-consumer",
    "x-delivery-limit",
    "x-queue-mode",
    "x-queue-version",
    "x-queue-master-locator",
    "x-quorum-initial-group-size",
    "x-max-in-memory-length",
    "x-max-in-memory-bytes",
];

fn refuse(arguments: Arguments<'_>, names: &[&str]) -> Result<(), Exception> {
    let Some(name) = names.iter().find(|name| arguments.table.get(name).is_some()) else { return Ok(()) };
    let label = arguments.label;
    Err(precondition_failed(format!("invalid arg '{name}' for {label} of queue type rabbit_stream_queue")))
}

/// Validates the declaration of a stream, and returns its known arguments as text.
pub(crate) fn stream_arguments(vhost: &VirtualHost, method: &QueueDeclare) -> Result<Settings, Exception> {
    if method.queue.is_empty() {
        return Err(precondition_failed("Cannot declare a server-named queue for type rabbit_stream_queue"));
    }
    let label = &vhost.label("queue", &method.queue);
    let properties = [
        (method.auto_delete, "auto-delete"),
        (method.exclusive, "exclusive-owner"),
        (!method.durable, "non-durable"),
    ];
    if let Some((_, property)) = properties.into_iter().find(|(is_set, _)| *is_set) {
        return Err(precondition_failed(format!("invalid property '{property}' for {label}")));
    }
    let arguments = Arguments { table: &method.arguments, label };
    refuse(arguments, &REFUSED)?;
    if method.arguments.get(MAX_AGE).is_some_and(|age| age.as_str().and_then(max_age_ms).is_none()) {
        return Err(arguments.invalid(MAX_AGE, INTERVAL));
    }
    let mut known: Settings = [("x-queue-type", "stream")].into_iter().collect();
    for (name, min, max) in INTEGERS {
        known.set(name, arguments.integer(name, &(min..=max))?.map(|n| n.to_string()));
    }
    for name in TEXTS {
        known.set(name, arguments.text(name)?.map(str::to_owned));
    }
    Ok(known)
}

/// The value of an argument that [`stream_arguments`] has turned into text.
pub(super) fn stream_value(name: &str, text: &str) -> Option<Value> {
    if INTEGERS.iter().any(|(known, ..)| *known == name) {
        return text.parse().ok().map(Value::I64);
    }
    TEXTS.contains(&name).then(|| text.into())
}

/// What the result of [`stream_arguments`] asks to keep.
pub(crate) fn stream_retention(arguments: &Settings) -> StreamRetention {
    StreamRetention {
        max_age_ms: arguments.get(MAX_AGE).and_then(max_age_ms),
        max_bytes: arguments.parse(MAX_BYTES),
        segment_bytes: arguments.parse(SEGMENT_BYTES),
    }
}

fn start(value: &Value) -> Option<StreamStart> {
    if let Value::Timestamp(seconds) = value {
        return Some(StreamStart::Time(i64::try_from(seconds.saturating_mul(1_000)).unwrap_or(i64::MAX)));
    }
    match value.as_str() {
        Some("first") => Some(StreamStart::First),
        Some("last") => Some(StreamStart::Last),
        Some("next") => Some(StreamStart::Next),
        Some(text) => max_age_ms(text).map(|ms| StreamStart::Ago(Duration::from_millis(ms))),
        None => value.as_integer().map(|offset| StreamStart::Offset(Offset(offset))),
    }
}

/// What `basic.consume` of a stream asks the core for, with the channel's prefetch.
pub(crate) fn stream_consumer_spec(
    vhost: &VirtualHost,
    method: &BasicConsume,
    prefetch: u16,
) -> Result<StreamConsumerSpec, Exception> {
    let label = &vhost.label("queue", &method.queue);
    let arguments = Arguments { table: &method.arguments, label };
    refuse(arguments, &["x-priority"])?;
    let prefetch = NonZeroU16::new(prefetch).ok_or_else(|| {
        precondition_failed(format!("consumer prefetch count is not set for stream {label}"))
    })?;
    if method.no_ack {
        let text = format!("automatic acknowledgement not supported by stream {label}");
        return Err(Exception::new(ReplyCode::NotImplemented, text));
    }
    let invalid = || {
        arguments
            .invalid(STREAM_OFFSET, &format!("first, last, next, an integer, a timestamp, or {INTERVAL}"))
    };
    let start =
        method.arguments.get(STREAM_OFFSET).map_or(Some(StreamStart::Next), start).ok_or_else(invalid)?;
    Ok(StreamConsumerSpec { stream: vhost.queue(&method.queue), start, prefetch })
}
