//! Adds the JSON form to keys and values that have a schema. A failure never hides a record.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use tidemill_broker_core::{
    Deadline, RequestError,
    api::{Header, Record, schema_records::Decoded, schemas::RegistryError},
    quoted,
};
use tidemill_types::{
    ErrorCode, StatusClass,
    schema_framing::{Frame, KEY_HEADER, SchemaTag, VALUE_HEADER},
    topic_schema::Part,
};

use super::{SHOWN_KEY, SHOWN_VALUE, parts, whole::encode};
use crate::api::{Call, subjects::type_name};

/// The largest key or value that a list decodes, in bytes.
const MAX_LISTED: usize = 128 << 10;
/// Enough bytes for a schema's id and the indexes of a message.
const MAX_PREFIX: usize = 1 << 10;
/// How long a response waits for its records to be decoded.
const DECODE_TIME: Duration = Duration::from_secs(4);

/// A record in a list.
pub(in crate::api) struct Row {
    pub(in crate::api) json: Value,
    /// What decoding needs. It is a copy, because a slice would keep the whole batch in memory.
    record: Record,
    /// For the key and the value, whether `record` has only the start, which still shows whether a schema applies.
    is_cut: [bool; 2],
}

impl Row {
    pub(in crate::api) fn new(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> Self {
        let copy = |data: &[u8]| {
            Bytes::copy_from_slice(if data.len() > MAX_LISTED { &data[..MAX_PREFIX] } else { data })
        };
        let header = |name: &str| {
            let last = headers.iter().rfind(|header| header.key == name)?;
            Some(Header { key: last.key.clone(), value: last.value.as_deref().map(copy) })
        };
        Self {
            json: parts(key, value, headers),
            record: Record {
                key: key.map(copy),
                value: value.map(copy),
                headers: [KEY_HEADER, VALUE_HEADER].into_iter().filter_map(header).collect(),
                timestamp_ms: 0,
            },
            is_cut: [key, value].map(|data| data.is_some_and(|data| data.len() > MAX_LISTED)),
        }
    }
}

fn tag_of(headers: &[Header], part: Part, data: &[u8]) -> Option<SchemaTag> {
    let name = if part == Part::Key { KEY_HEADER } else { VALUE_HEADER };
    let header = headers.iter().find(|header| header.key == name).and_then(|header| header.value.as_deref());
    Frame::read(header, data).ok().map(|frame| frame.tag)
}

fn with_defaults(call: &Call<'_>) -> bool {
    call.text("defaults") == "true"
}

fn shown(decoded: &Decoded, part: Part) -> Value {
    let (text, limit) = (&decoded.json, if part == Part::Key { SHOWN_KEY } else { SHOWN_VALUE });
    json!({
        // It stays a string, because a browser would round 64-bit numbers.
        "text": &text[..text.floor_char_boundary(limit)],
        "size": text.len(),
        "cut": text.len() > limit,
        "id": decoded.id.0,
        "subject": *decoded.version.subject,
        "version": decoded.version.number,
        "type": type_name(decoded.schema_type),
    })
}

/// Adds `decoded` or `undecodable` to each key and value that has a schema. Each row comes with the name of its topic.
pub(in crate::api) async fn decode_rows(call: &Call<'_>, rows: Vec<(&str, Row)>) -> Vec<Value> {
    let (deadline, mut done) = (Deadline::within(DECODE_TIME), Vec::new());
    // Each denial is a line in the audit log, so a page asks only once for a schema.
    let mut denials: Vec<(_, Value)> = Vec::new();
    for (topic, Row { mut json, record, is_cut }) in rows {
        for (part, is_cut) in Part::BOTH.into_iter().zip(is_cut) {
            let Some(data) = (if part == Part::Key { &record.key } else { &record.value }) else { continue };
            let schema = (topic, part, tag_of(&record.headers, part, data));
            if let Some((_, reason)) = denials.iter().find(|(denied, _)| *denied == schema) {
                json[part.name()]["undecodable"] = reason.clone();
                continue;
            }
            let decoding = call.broker.schemas().decode(&call.ctx, topic, part, &record, with_defaults(call));
            let (field, value) = match deadline.bound(decoding).await {
                Ok(Ok(None)) => continue,
                Ok(Err(RegistryError::Request(error)))
                    if error.code().class() == StatusClass::PermissionDenied =>
                {
                    denials.push((schema, json!(error.details().message)));
                    ("undecodable", json!(error.details().message))
                }
                _ if is_cut => ("undecodable", json!("it is too large for a list; choose Whole record")),
                Ok(Ok(Some(decoded))) => ("decoded", shown(&decoded, part)),
                Ok(Err(error)) => ("undecodable", json!(RequestError::from(error).details().message)),
                Err(_) => ("undecodable", json!("decoding this page took too long; choose Whole record")),
            };
            json[part.name()][field] = value;
        }
        done.push(json);
    }
    done
}

/// The response with a whole record. With `decode`, it has only a value: the JSON form of that part.
pub(in crate::api) async fn whole_record(
    call: &Call<'_>,
    topic: &str,
    record: &Record,
) -> Result<Bytes, RequestError> {
    let part = match call.text("decode") {
        "" => return encode(record.key.as_deref(), record.value.as_deref(), &record.headers),
        "key" => Part::Key,
        "value" => Part::Value,
        other => return Err(RequestError::invalid("decode", quoted(other), "key or value")),
    };
    let decoded = call.broker.schemas().decode(&call.ctx, topic, part, record, with_defaults(call)).await?;
    let decoded =
        decoded.ok_or_else(|| RequestError::new(ErrorCode::WrongState, "no schema applies to it"))?;
    encode(None, Some(decoded.json.as_bytes()), &[])
}
