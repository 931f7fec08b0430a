//! A topic's records: what a list shows of them, and sending a test record.

mod browse;
pub(super) mod decode;
mod lane;
mod scan;
pub(super) mod whole;

use bytes::Bytes;
use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    api::{Header, OffsetSpec, Record, TopicInfo},
    quoted,
};
use tidemill_types::{
    ErrorCode,
    units::parse_time,
    user::{Permission, ResourceKind},
};

pub(super) use self::browse::browse;
use super::{Call, Reply, topics};

/// The part of a value that is shown, in bytes.
const SHOWN_VALUE: usize = 16 << 10;
/// The part of a key or a header that is shown, in bytes.
const SHOWN_KEY: usize = 256;
const SHOWN_HEADERS: usize = 32;

/// The start of `bytes` as `{text}`, or as `{hex}` if it is binary, with the full `size`.
pub(super) fn content(bytes: &[u8], limit: usize) -> Value {
    let is_text = |text: &&str| !text.chars().any(|c| c.is_control() && !matches!(c, '\n' | '\r' | '\t'));
    let (size, cut) = (bytes.len(), bytes.len() > limit);
    match std::str::from_utf8(bytes).ok().filter(is_text) {
        Some(text) => json!({ "text": &text[..text.floor_char_boundary(limit)], "size": size, "cut": cut }),
        None => {
            let hex: Vec<String> = bytes.iter().take(limit).map(|byte| format!("{byte:02x}")).collect();
            json!({ "hex": hex.join(" "), "size": size, "cut": cut })
        }
    }
}

/// The parts that records and queue messages have in common.
fn parts(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> Value {
    let header = |h: &Header| {
        json!([content(h.key.as_bytes(), SHOWN_KEY), h.value.as_ref().map(|v| content(v, SHOWN_KEY))])
    };
    json!({
        "key": key.map(|key| content(key, SHOWN_KEY)),
        "value": value.map(|value| content(value, SHOWN_VALUE)),
        "headers": headers.iter().take(SHOWN_HEADERS).map(header).collect::<Vec<_>>(),
        "headerCount": headers.len(),
    })
}

/// A position as people type it, or `None` for a plain offset.
pub(super) fn position(field: &str, text: &str, now: i64) -> Result<Option<OffsetSpec>, RequestError> {
    Ok(Some(match text.trim() {
        "earliest" => OffsetSpec::Earliest,
        "latest" | "" => OffsetSpec::Latest,
        text if text.starts_with(['+', '-']) && text.parse::<i64>().is_ok() => {
            let allowed = "an offset without a sign, or a time with a unit, such as -1h";
            return Err(RequestError::invalid(field, quoted(text), allowed));
        }
        text if text.parse::<u64>().is_ok() => return Ok(None),
        text if text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M") => {
            let allowed = "m for minutes, or months, because M could mean either";
            return Err(RequestError::invalid(field, quoted(text), allowed));
        }
        text => OffsetSpec::Timestamp(parse_time(text.trim_start_matches('@'), now).map_err(|_| {
            RequestError::invalid(
                field,
                quoted(text),
                "earliest, latest, an offset, or a time such as -1h or 2026-01-31T12:00:00Z",
            )
        })?),
    }))
}

/// The topic `name`, if the caller may read it and it has the id `topicId`, where that is given.
fn readable_topic(call: &Call<'_>) -> Result<TopicInfo, RequestError> {
    call.ctx.require(Permission::Read, ResourceKind::Topic, call.text("name"))?;
    let topic = topics::find(call)?;
    if call.number::<u64>("topicId")?.is_some_and(|id| id != topic.topic.id.0) {
        return Err(recreated(call));
    }
    Ok(topic)
}

fn recreated(call: &Call<'_>) -> RequestError {
    let name = quoted(call.text("name"));
    RequestError::new(
        ErrorCode::UnknownTopic,
        format!("topic {name} was deleted and created again; choose Browse to read the new one"),
    )
}

pub(super) async fn publish(call: &Call<'_>) -> Reply {
    let bytes = |name| Bytes::copy_from_slice(call.text(name).as_bytes());
    let key = Some(bytes("key")).filter(|key| !key.is_empty());
    let record = Record { key, value: Some(bytes("value")), headers: Vec::new(), timestamp_ms: 0 };
    let published = call.broker.messages().publish(&call.ctx, call.text("name"), vec![record]).await?.pop();
    let published = published.ok_or_else(|| RequestError::internal("publish", "the record has no result"))?;
    Ok(json!({ "partition": published.partition, "offset": published.offset?.map(|offset| offset.0) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_is_hex_and_text_is_cut_between_characters() {
        assert_eq!(content(b"a\0\xff", 2), json!({ "hex": "61 00", "size": 3, "cut": true }));
        assert_eq!(content("aé".as_bytes(), 2), json!({ "text": "a", "size": 3, "cut": true }));
        assert_eq!(content(b"a\n", 2), json!({ "text": "a\n", "size": 2, "cut": false }));
    }

    #[test]
    fn a_position_is_a_word_an_offset_or_a_time() {
        assert_eq!(position("from", " 12 ", 1_800_000_000_000).unwrap(), None);
        assert_eq!(
            position("from", "2026-01-31", 1_800_000_000_000).unwrap(),
            Some(OffsetSpec::Timestamp(1_769_817_600_000))
        );
        assert!(position("from", "soon", 1_800_000_000_000).unwrap_err().to_string().contains("an offset"));
    }

    #[test]
    fn a_position_with_two_readings_is_refused() {
        for (text, advice) in [("+1", "without a sign"), ("-1", "without a sign"), ("-30M", "m for minutes")]
        {
            assert!(
                position("from", text, 1_800_000_000_000).unwrap_err().to_string().contains(advice),
                "{text}"
            );
        }
        for text in ["-30m", "-6months"] {
            assert!(
                matches!(position("from", text, 1_800_000_000_000), Ok(Some(OffsetSpec::Timestamp(_)))),
                "{text}"
            );
        }
    }
}
