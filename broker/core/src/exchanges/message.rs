//! Validates a published message, and gives it the reserved headers that all of its copies have.

use std::time::Duration;

use bytes::Bytes;
use tidemill_broker_base::{
    api::{
        Header, Record,
        exchanges::{PublishTarget, RoutedMessage},
    },
    error::{RequestError, quoted},
    limits,
};
use tidemill_broker_queues::{PRIORITY_HEADER, RESERVED_PREFIX, sends::once};
use tidemill_queue::{MAX_DELAY_MS, TTL_HEADER};
use tidemill_routing::{BCC_HEADER, CC_HEADER, EXCHANGE_HEADER, Envelope};
use tidemill_types::exchange::MAX_KEY_LEN;

/// Headers of a message, which leaves room for the reserved ones.
const MAX_HEADERS: usize = limits::MAX_HEADERS - 24;

pub(super) fn check_keys(field: &str, keys: &[String]) -> Result<(), RequestError> {
    RequestError::check_count(field, keys.len(), 0, limits::MAX_ROUTING_KEYS)?;
    keys.iter().try_for_each(|key| check_key(field, key.len()))
}

fn check_key(field: &str, len: usize) -> Result<(), RequestError> {
    if len <= MAX_KEY_LEN {
        return Ok(());
    }
    let (why, allowed) = (format!("a routing key has {len} bytes"), format!("at most {MAX_KEY_LEN}"));
    Err(RequestError::invalid_because(field, &why, &allowed))
}

pub(super) fn validate(message: &RoutedMessage) -> Result<(), RequestError> {
    let record = &message.record;
    check_key("key", record.key.as_ref().map_or(0, Bytes::len))?;
    check_keys("cc", &message.cc)?;
    check_keys("bcc", &message.bcc)?;
    if let PublishTarget::Queues(names) = &message.target {
        RequestError::check_count("queues", names.len(), 0, 1 + 2 * limits::MAX_ROUTING_KEYS)?;
    }
    RequestError::check_count("headers", record.headers.len(), 0, MAX_HEADERS)?;
    let matched = message.routing_headers.as_ref().map_or(0, Vec::len);
    RequestError::check_count("routing_headers", matched, 0, limits::MAX_HEADERS)?;
    if let Some(reserved) = record.headers.iter().find(|h| h.key.starts_with(RESERVED_PREFIX)) {
        let allowed = format!("names that do not begin with {RESERVED_PREFIX}");
        return Err(RequestError::invalid("headers", quoted(&reserved.key), &allowed));
    }
    message.deduplication.as_ref().map_or(Ok(()), once::check)?;
    if record.timestamp_ms < 0 {
        let allowed = "milliseconds since the Unix epoch, or 0 for the broker's time";
        return Err(RequestError::invalid("timestamp_ms", record.timestamp_ms, allowed));
    }
    match message.ttl.filter(|ttl| *ttl > Duration::from_millis(MAX_DELAY_MS)) {
        Some(ttl) => Err(RequestError::invalid(
            "ttl",
            format_args!("{} ms", ttl.as_millis()),
            &format!("0 to {MAX_DELAY_MS} ms"),
        )),
        None => Ok(()),
    }
}

/// Calls `route` with what exchanges see of the message.
pub(super) fn with_envelope<T>(message: &RoutedMessage, route: impl FnOnce(&Envelope<'_>) -> T) -> T {
    let further = message.cc.iter().chain(&message.bcc).map(String::as_bytes);
    let keys: Vec<&[u8]> =
        std::iter::once(message.record.key.as_deref().unwrap_or_default()).chain(further).collect();
    let headers = message.routing_headers.as_ref().unwrap_or(&message.record.headers);
    let headers: Vec<_> = headers.iter().map(|h| (h.key.as_str(), h.value.as_deref())).collect();
    route(&Envelope {
        keys: &keys,
        headers: &headers,
        body: message.record.value.as_deref().unwrap_or_default(),
    })
}

fn header(name: &str, value: String) -> Header {
    Header { key: name.to_owned(), value: Some(value.into()) }
}

fn keys_header(name: &str, keys: Vec<String>) -> Option<Header> {
    (!keys.is_empty()).then(|| header(name, serde_json::Value::from(keys).to_string()))
}

/// The record that every copy starts from, and the header with the keys that only a dead letter may use.
pub(super) fn into_record(message: RoutedMessage, now_ms: i64) -> (Record, Option<Header>) {
    let RoutedMessage { target, mut record, cc, bcc, priority, ttl, deduplication, .. } = message;
    let exchange = match target {
        PublishTarget::Exchange(name) => name,
        PublishTarget::Queues(_) => String::new(),
    };
    record.headers.push(header(EXCHANGE_HEADER, exchange));
    record.headers.extend(keys_header(CC_HEADER, cc));
    record.headers.extend((priority > 0).then(|| header(PRIORITY_HEADER, priority.to_string())));
    record.headers.extend(ttl.map(|ttl| header(TTL_HEADER, ttl.as_millis().to_string())));
    if let Some(deduplication) = deduplication {
        once::mark(&mut record, deduplication);
    }
    if record.timestamp_ms == 0 {
        record.timestamp_ms = now_ms;
    }
    (record, keys_header(BCC_HEADER, bcc))
}
