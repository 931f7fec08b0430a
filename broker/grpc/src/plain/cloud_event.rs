//! Maps a CloudEvent from its HTTP binding to its Kafka binding. The body is the value in both, so only the headers change.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header::CONTENT_TYPE};
use percent_encoding::percent_decode;
use tidemill_proto::v1;

use super::field::unquote;

/// The start of the media types of structured and batched mode.
const MEDIA_TYPE: &[u8] = b"application/cloudevents";

/// Adds the attributes of the request's event, if it has one, to a record's headers. Those that the record has already stay.
pub(super) fn add_attributes(request: &HeaderMap, record: &mut Vec<v1::Header>) {
    let mut added = Vec::new();
    for (name, value) in request {
        if let Some(attribute) = name.as_str().strip_prefix("ce-") {
            added.push(v1::Header { key: format!("ce_{attribute}"), value: Some(decode(value)) });
        }
    }
    if let Some(media_type) = request.get(CONTENT_TYPE).map(HeaderValue::as_bytes) {
        let is_structured =
            media_type.get(..MEDIA_TYPE.len()).is_some_and(|s| s.eq_ignore_ascii_case(MEDIA_TYPE));
        if is_structured || !added.is_empty() {
            added.push(v1::Header {
                key: CONTENT_TYPE.to_string(),
                value: Some(Bytes::copy_from_slice(media_type)),
            });
        }
    }
    added.retain(|header| record.iter().all(|own| own.key != header.key));
    // A retry may list them in another order, and must still have the same record.
    added.sort_by(|a, b| a.key.cmp(&b.key));
    record.extend(added);
}

/// Several SDKs encode nothing, so a percent sign that starts no escape, and quotes within a value, are kept.
/// So is a whole value that does not decode to UTF-8.
fn decode(value: &HeaderValue) -> Bytes {
    let given = value.as_bytes().trim_ascii();
    let decoded: Vec<u8> = percent_decode(unquote(given).as_deref().unwrap_or(given)).collect();
    if str::from_utf8(&decoded).is_ok() { decoded.into() } else { Bytes::copy_from_slice(given) }
}
