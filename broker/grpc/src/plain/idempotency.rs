//! The header `Idempotency-Key`, with which a client marks the attempts of one write.
//!
//! Senders of webhooks add it to every request, and cannot be told not to. So no request fails because of it: where it cannot
//! work, the write is stored without it, and the response says so.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use prost::Message;
use tidemill_broker_core::{
    Broker, RequestContext, RequestError,
    api::{Header, Record},
    fingerprint,
};
use tidemill_proto::v1;

use super::field::unquote;

const NAME: &str = "Idempotency-Key";
/// The response header of a write whose key had no effect.
pub(super) static IGNORED: (HeaderName, HeaderValue) =
    (HeaderName::from_static("tidemill-idempotency-key"), HeaderValue::from_static("ignored"));
/// The same limit as for the field `idempotency_key`.
const MAX_BYTES: usize = 128;

/// What the header has done to a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// It protects the request, or the request has no need of it.
    AsExpected,
    /// A retry would be stored again.
    Ignored,
}

/// Applies the header to the encoded `request` of the method `path`.
pub(super) async fn apply(
    broker: &Broker,
    ctx: &RequestContext,
    (path, headers): (&str, &HeaderMap),
    request: &mut Vec<u8>,
) -> Result<Effect, RequestError> {
    if !headers.contains_key(NAME) {
        return Ok(Effect::AsExpected);
    }
    let (key, sends) = (key_of(headers), broker.queues().sends());
    match path {
        "/tidemill.v1.Messages/Publish" => {
            let mut publish: v1::PublishRequest = decode(request)?;
            // A request that has its own key or a publisher is safe to repeat already.
            if !publish.idempotency_key.is_empty() || publish.publisher.is_some() {
                return Ok(Effect::AsExpected);
            }
            let is_transactional = publish.atomic || publish.transaction.is_some();
            if key.is_empty() || is_transactional || !sends.topic_deduplicates(ctx, &publish.topic).await? {
                return Ok(Effect::Ignored);
            }
            publish.idempotency_key = key;
            *request = publish.encode_to_vec();
            Ok(Effect::AsExpected)
        }
        "/tidemill.v1.Queues/Send" => {
            let mut send: v1::SendRequest = decode(request)?;
            if send.publisher.is_some() {
                return Ok(Effect::AsExpected);
            }
            if key.is_empty() || !sends.queue_deduplicates(ctx, &send.queue).await? {
                return Ok(Effect::Ignored);
            }
            add_dedup_ids(key, &mut send.messages);
            *request = send.encode_to_vec();
            Ok(Effect::AsExpected)
        }
        "/tidemill.v1.Messages/PublishBatch" | "/tidemill.v1.Exchanges/Publish" => Ok(Effect::Ignored),
        _ => Ok(Effect::AsExpected),
    }
}

fn decode<M: Message + Default>(request: &[u8]) -> Result<M, RequestError> {
    M::decode(request).map_err(|error| RequestError::internal("translate the request", &error.to_string()))
}

/// The header's values without their quotes. A key that the field `idempotency_key` cannot hold is replaced with its hash.
fn key_of(headers: &HeaderMap) -> String {
    let value = |value: &HeaderValue| {
        let given = value.as_bytes().trim_ascii();
        unquote(given).unwrap_or_else(|| given.to_vec())
    };
    let key = headers.get_all(NAME).iter().map(value).collect::<Vec<_>>().join(&b',');
    match str::from_utf8(&key) {
        Ok(text) if text.len() <= MAX_BYTES => text.to_owned(),
        _ => hash(Vec::new(), key.into()),
    }
}

/// A queue compares only deduplication ids. These depend on the messages too, so that other messages are never dropped.
fn add_dedup_ids(key: String, messages: &mut [v1::OutgoingMessage]) {
    let record = |message: &v1::OutgoingMessage| Record {
        key: message.key.clone(),
        value: Some(message.body.clone()),
        headers: message
            .headers
            .iter()
            .map(|h| Header { key: h.key.clone(), value: h.value.clone() })
            .collect(),
        timestamp_ms: 0,
    };
    let hash = hash(messages.iter().map(record).collect(), key.into());
    for (index, message) in messages.iter_mut().enumerate() {
        if message.dedup_id.is_empty() {
            message.dedup_id = format!("{hash}-{index}");
        }
    }
}

fn hash(mut records: Vec<Record>, key: Bytes) -> String {
    records.push(Record { value: Some(key), ..Record::default() });
    let hash = fingerprint(&records)[..16].iter().fold(0, |hash, byte| (hash << 8) | u128::from(*byte));
    format!("{hash:032x}")
}
