//! The header `Idempotency-Key`, with which a client marks the attempts of one write.

use http::{HeaderMap, StatusCode};
use prost::Message;
use tidemill_broker_core::{
    RequestError,
    api::{Header, Record},
    fingerprint, quoted,
};
use tidemill_proto::v1;
use tidemill_types::ErrorCode;
use tonic::Status;

use super::{
    api::Method,
    call::{Call, Form},
    error::request_error,
    field::unquote,
};

const NAME: &str = "Idempotency-Key";
/// The same limit as for the field `idempotency_key`.
const MAX_BYTES: usize = 128;

/// The value of the header, without its quotes.
pub(super) struct IdempotencyKey(String);

impl IdempotencyKey {
    pub(super) fn of(headers: &HeaderMap) -> Result<Option<Self>, RequestError> {
        let mut values = headers.get_all(NAME).iter();
        let Some(given) = values.next().map(|value| value.as_bytes().trim_ascii()) else { return Ok(None) };
        if values.next().is_some() {
            return Err(RequestError::invalid_because(NAME, "the header is repeated", "one value"));
        }
        match String::from_utf8(unquote(given).unwrap_or_else(|| given.to_vec())) {
            Ok(key) if (1..=MAX_BYTES).contains(&key.len()) => Ok(Some(Self(key))),
            _ => {
                let allowed = format!("1 to {MAX_BYTES} bytes of UTF-8, with or without quotes");
                Err(RequestError::invalid(NAME, quoted(&String::from_utf8_lossy(given)), &allowed))
            }
        }
    }

    /// A request that has its own key or a publisher is safe to repeat already.
    pub(super) fn apply_to_publish(self, request: &mut v1::PublishRequest) {
        if request.idempotency_key.is_empty() && request.publisher.is_none() {
            request.idempotency_key = self.0;
        }
    }

    /// A queue compares only deduplication ids. These depend on the messages too, so that other messages are never dropped.
    pub(super) fn apply_to_send(self, request: &mut v1::SendRequest) {
        if request.publisher.is_some() {
            return;
        }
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
        let mut records: Vec<Record> = request.messages.iter().map(record).collect();
        records.push(Record { value: Some(self.0.into()), ..Record::default() });
        let hash = fingerprint(&records)[..16].iter().fold(0, |hash, byte| (hash << 8) | u128::from(*byte));
        for (index, message) in request.messages.iter_mut().enumerate() {
            if message.dedup_id.is_empty() {
                message.dedup_id = format!("{hash:032x}-{index}");
            }
        }
    }
}

/// Applies the header to the encoded request of a method that writes records. For other methods it has no meaning.
pub(super) fn apply(headers: &HeaderMap, method: &Method, request: Vec<u8>) -> Result<Vec<u8>, RequestError> {
    if !headers.contains_key(NAME) {
        return Ok(request);
    }
    let malformed =
        |error: prost::DecodeError| RequestError::internal("translate the request", &error.to_string());
    match (method.path.as_str(), IdempotencyKey::of(headers)) {
        ("/tidemill.v1.Messages/Publish", key) => {
            let mut publish = v1::PublishRequest::decode(bytes::Bytes::from(request)).map_err(malformed)?;
            if let Some(key) = key? {
                key.apply_to_publish(&mut publish);
            }
            Ok(publish.encode_to_vec())
        }
        ("/tidemill.v1.Queues/Send", key) => {
            let mut send = v1::SendRequest::decode(bytes::Bytes::from(request)).map_err(malformed)?;
            if let Some(key) = key? {
                key.apply_to_send(&mut send);
            }
            Ok(send.encode_to_vec())
        }
        ("/tidemill.v1.Exchanges/Publish", _) => Err(RequestError::invalid_because(
            NAME,
            "an exchange cannot recognise a repeated request",
            "no such header, or a request to a topic with dedup.window.ms or a queue with queue.dedup.window.ms",
        )),
        _ => Ok(request),
    }
}

/// The status for a key that the topic cannot honour. Connect's 501 would blame the server, and many clients would retry it.
pub(super) fn refusal_status(call: &Call, headers: &HeaderMap, status: &Status) -> Option<StatusCode> {
    let error = request_error(status);
    let is_about_key = error.code() == ErrorCode::Unsupported
        && error.violation().is_some_and(|(field, _)| field == "idempotency_key");
    (is_about_key && (matches!(call.form, Form::Publish) || headers.contains_key(NAME)))
        .then_some(StatusCode::BAD_REQUEST)
}
