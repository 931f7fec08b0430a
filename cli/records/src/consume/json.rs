//! A record as a JSON object; `produce --json` takes it back.

use std::borrow::Cow;

use serde::Serialize;
use tidemill_cli_common::json::Text;
use tidemill_client::{ConsumedBatch, RecordRef};

use crate::schemas::Decoded;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Object<'a> {
    topic: &'a str,
    partition: u32,
    offset: i64,
    /// ms since 1970, null for none.
    timestamp: Option<i64>,
    append_time: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Raw<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Raw<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<Header<'a>>,
}

/// A key or value that is not decoded.
#[derive(Serialize)]
struct Raw<'a>(Option<Text<'a>>);

#[derive(Serialize)]
struct Header<'a> {
    key: Cow<'a, str>,
    value: Option<Text<'a>>,
}

/// Appends the object, without a line's end.
pub(super) fn write(out: &mut Vec<u8>, batch: &ConsumedBatch, record: &RecordRef<'_>) {
    write_decoded(out, batch, record, &[Decoded::Plain, Decoded::Plain]);
}

/// A decoded key or value is inserted as text, which keeps its numbers and the order of its fields.
pub(super) fn write_decoded(
    out: &mut Vec<u8>,
    batch: &ConsumedBatch,
    record: &RecordRef<'_>,
    [key, value]: &[Decoded; 2],
) {
    let object = Object {
        topic: &batch.source.topic,
        partition: batch.source.partition,
        offset: record.offset,
        timestamp: (record.timestamp >= 0).then_some(record.timestamp),
        append_time: batch.append_time,
        key: key.json().is_none().then_some(Raw(record.key.map(Text))),
        value: value.json().is_none().then_some(Raw(record.value.map(Text))),
        headers: record
            .headers
            .iter()
            .map(|h| Header { key: String::from_utf8_lossy(&h.key), value: h.value.as_deref().map(Text) })
            .collect(),
    };
    let before = out.len();
    if serde_json::to_writer(&mut *out, &object).is_err() {
        // Strings and numbers into memory cannot fail; half an object must not be printed all the same.
        return out.truncate(before);
    }
    for (name, part) in [("key", key), ("value", value)] {
        let end = match part {
            Decoded::Plain => continue,
            Decoded::Json { text, id } => format!(r#","{name}":{text},"{name}SchemaId":{id}}}"#),
            Decoded::Failed(why) => format!(r#","{name}Error":{}}}"#, serde_json::json!(why)),
        };
        out.pop();
        out.extend_from_slice(end.as_bytes());
    }
}
