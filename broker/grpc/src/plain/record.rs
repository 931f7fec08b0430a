//! The short form of writing: the body is one record or message, and the query and the headers have the rest.

use axum::body::Body;
use http::request::Parts;
use prost::Message;
use tidemill_broker_core::{RequestError, listener::SessionMemory};
use tidemill_proto::v1;

use super::{body::read, cloud_event, query::Query};

/// Encodes the request for `Messages.Publish`.
pub(super) async fn publish(
    memory: &SessionMemory,
    topic: &str,
    head: &Parts,
    body: &mut Body,
) -> Result<Vec<u8>, RequestError> {
    let query = Query::of(head, &["key", "header", "partition", "timestamp_ms", "idempotency_key"])?;
    let (value, _charge) = read(memory, body).await?;
    let record = v1::Record {
        key: query.bytes("key"),
        value: Some(value.into()),
        headers: headers(&query, head)?,
        timestamp_ms: query.number("timestamp_ms")?.unwrap_or_default(),
        ..v1::Record::default()
    };
    let request = v1::PublishRequest {
        topic: topic.to_owned(),
        records: vec![record],
        partition: query.number("partition")?,
        idempotency_key: query.text("idempotency_key")?.unwrap_or_default(),
        ..v1::PublishRequest::default()
    };
    Ok(request.encode_to_vec())
}

/// Encodes the request for `Queues.Send`.
pub(super) async fn send(
    memory: &SessionMemory,
    queue: &str,
    head: &Parts,
    body: &mut Body,
) -> Result<Vec<u8>, RequestError> {
    let query = Query::of(head, &["key", "header", "delay_ms", "ttl_ms", "priority", "dedup_id"])?;
    let (body, _charge) = read(memory, body).await?;
    let message = v1::OutgoingMessage {
        body: body.into(),
        key: query.bytes("key"),
        headers: headers(&query, head)?,
        delay_ms: query.number("delay_ms")?,
        ttl_ms: query.number("ttl_ms")?.unwrap_or_default(),
        priority: query.number("priority")?.unwrap_or_default(),
        dedup_id: query.text("dedup_id")?.unwrap_or_default(),
    };
    let request = v1::SendRequest { queue: queue.to_owned(), messages: vec![message], publisher: None };
    Ok(request.encode_to_vec())
}

fn headers(query: &Query, head: &Parts) -> Result<Vec<v1::Header>, RequestError> {
    let mut headers = query.headers()?;
    cloud_event::add_attributes(&head.headers, &mut headers);
    Ok(headers)
}
