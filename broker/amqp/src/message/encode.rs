//! Turns a published message into a record and its routing.

use std::time::Duration;

use bytes::Bytes;
use tidemill_amqp_wire::{Content, Exception, Properties, Table, Value, methods::BasicPublish};
use tidemill_broker_core::api::{
    Header, Record,
    exchanges::{PublishTarget, RoutedMessage},
};

use super::{
    APP_ID, BCC, CC, CLUSTER_ID, CONTENT_ENCODING, CONTENT_TYPE, CORRELATION_ID, DELIVERY_MODE,
    EMPTY_HEADERS, EXPIRATION, KIND, MESSAGE_ID, PRIORITY, REPLY_TO, TIMESTAMP, USER_ID,
};
use crate::{
    VirtualHost,
    arguments::finite_ms,
    exceptions::precondition_failed,
    text::{self, TYPE},
};

/// Room for the usual properties and the core's own headers, so that the list does not grow.
const USUAL_HEADERS: usize = 4;

/// The record shares the body with `content`.
pub(crate) fn encode(
    vhost: &VirtualHost,
    method: &BasicPublish,
    content: &Content,
) -> Result<RoutedMessage, Exception> {
    let properties = &content.properties;
    let table = properties.headers.as_ref();
    let (cc, bcc) = (routing_keys(table, CC)?, routing_keys(table, BCC)?);
    let target = if method.exchange.is_empty() {
        let further = cc.iter().chain(&bcc).map(String::as_str);
        let names = str::from_utf8(&method.routing_key).ok().into_iter().chain(further);
        PublishTarget::Queues(names.filter(|name| !name.is_empty()).map(|name| vhost.queue(name)).collect())
    } else {
        PublishTarget::Exchange(vhost.exchange(&method.exchange))
    };
    let mut headers = Vec::with_capacity(USUAL_HEADERS + table.map_or(0, |table| table.0.len()));
    add_properties(properties, &mut headers);
    if let Some(table) = table {
        add_table(table, !cc.is_empty(), &mut headers);
    }
    let (key, value) = (Some(method.routing_key.clone()), Some(content.body.clone()));
    Ok(RoutedMessage {
        target,
        record: Record { key, value, headers, timestamp_ms: 0 },
        cc,
        bcc,
        priority: properties.priority.unwrap_or(0),
        ttl: time_to_live(properties)?,
        routing_headers: None,
        hook: None,
        deduplication: None,
    })
}

/// As in RabbitMQ, items that are not strings are ignored.
fn routing_keys(table: Option<&Table>, name: &str) -> Result<Vec<String>, Exception> {
    match table.and_then(|table| table.get(name)) {
        None => Ok(Vec::new()),
        Some(Value::Array(keys)) => Ok(keys.iter().filter_map(Value::as_str).map(str::to_owned).collect()),
        Some(_) => Err(precondition_failed(format!("invalid header '{name}': expected an array of strings"))),
    }
}

fn time_to_live(properties: &Properties) -> Result<Option<Duration>, Exception> {
    let Some(expiration) = &properties.expiration else { return Ok(None) };
    let ms = text::parse::<u64>(expiration).ok_or_else(|| {
        let found = String::from_utf8_lossy(expiration);
        precondition_failed(format!("invalid expiration '{found}': expected a whole number of milliseconds"))
    })?;
    Ok(finite_ms(ms).map(Duration::from_millis))
}

fn add_properties(properties: &Properties, headers: &mut Vec<Header>) {
    let mut add =
        |name: &str, value: Bytes| headers.push(Header { key: name.to_owned(), value: Some(value) });
    for (name, value) in [
        (CONTENT_TYPE, &properties.content_type),
        (CONTENT_ENCODING, &properties.content_encoding),
        (CORRELATION_ID, &properties.correlation_id),
        (REPLY_TO, &properties.reply_to),
        (EXPIRATION, &properties.expiration),
        (MESSAGE_ID, &properties.message_id),
        (KIND, &properties.kind),
        (USER_ID, &properties.user_id),
        (APP_ID, &properties.app_id),
        (CLUSTER_ID, &properties.cluster_id),
    ] {
        if let Some(value) = value {
            add(name, value.clone());
        }
    }
    for (name, number) in [
        (DELIVERY_MODE, properties.delivery_mode.map(u64::from)),
        (PRIORITY, properties.priority.map(u64::from)),
        (TIMESTAMP, properties.timestamp),
    ] {
        if let Some(number) = number {
            add(name, number.to_string().into());
        }
    }
}

/// With `has_cc`, the core stores that header, because a dead letter can lose it.
fn add_table(table: &Table, has_cc: bool, headers: &mut Vec<Header>) {
    let before = headers.len();
    for (name, value) in &table.0 {
        if name == BCC || (has_cc && name == CC) {
            continue;
        }
        if let Some(type_name) = text::type_of(value) {
            headers.push(Header { key: [TYPE, name.as_str()].concat(), value: Some(type_name.into()) });
        }
        headers.push(Header { key: text::stored_name(name).into_owned(), value: text::encode(value) });
    }
    if headers.len() == before {
        headers.push(Header { key: EMPTY_HEADERS.to_owned(), value: Some(Bytes::new()) });
    }
}
