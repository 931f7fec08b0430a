//! A record as a JSON object; `produce --json` takes it back.

use std::borrow::Cow;

use serde::Serialize;
use tidemill_cli_common::json::Text;
use tidemill_client::{ConsumedBatch, RecordRef};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Object<'a> {
    topic: &'a str,
    partition: u32,
    offset: i64,
    /// ms since 1970, null for none.
    timestamp: Option<i64>,
    append_time: i64,
    key: Option<Text<'a>>,
    value: Option<Text<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<Header<'a>>,
}

#[derive(Serialize)]
struct Header<'a> {
    key: Cow<'a, str>,
    value: Option<Text<'a>>,
}

/// Appends the object, without a line's end.
pub(super) fn write(out: &mut Vec<u8>, batch: &ConsumedBatch, record: &RecordRef<'_>) {
    let object = Object {
        topic: &batch.source.topic,
        partition: batch.source.partition,
        offset: record.offset,
        timestamp: (record.timestamp >= 0).then_some(record.timestamp),
        append_time: batch.append_time,
        key: record.key.map(Text),
        value: record.value.map(Text),
        headers: record
            .headers
            .iter()
            .map(|h| Header { key: String::from_utf8_lossy(&h.key), value: h.value.as_deref().map(Text) })
            .collect(),
    };
    let before = out.len();
    if serde_json::to_writer(&mut *out, &object).is_err() {
        // Strings and numbers into memory cannot fail; half an object must not be printed all the same.
        out.truncate(before);
    }
}
