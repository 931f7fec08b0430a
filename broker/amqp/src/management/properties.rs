//! Converts the properties of a message to and from JSON.

use bytes::Bytes;
use serde_json::{Map, Value, json};
use tidemill_amqp_wire::{FRAME_MAX, Properties, Value as Field};

use super::{
    error::{ApiError, Result},
    input::Fields,
    json::from_table,
};

/// A consumer gets all properties in one frame, and the others take less than 4 KiB.
const MAX_HEADER_BYTES: usize = FRAME_MAX as usize - (4 << 10);

fn texts(properties: &mut Properties) -> [(&'static str, &mut Option<Bytes>); 10] {
    [
        ("content_type", &mut properties.content_type),
        ("content_encoding", &mut properties.content_encoding),
        ("correlation_id", &mut properties.correlation_id),
        ("reply_to", &mut properties.reply_to),
        ("expiration", &mut properties.expiration),
        ("message_id", &mut properties.message_id),
        ("type", &mut properties.kind),
        ("user_id", &mut properties.user_id),
        ("app_id", &mut properties.app_id),
        ("cluster_id", &mut properties.cluster_id),
    ]
}

/// As in RabbitMQ, unknown names are ignored.
pub(super) fn parse(object: &Value) -> Result<Properties> {
    if !(object.is_object() || object.is_null() || *object == json!([])) {
        return Err(ApiError::invalid("properties", "an object"));
    }
    let fields = Fields::of(object);
    let byte = |name| fields.number(name, u8::MAX.into()).map(|n| n.and_then(|n| u8::try_from(n).ok()));
    let mut properties = Properties {
        delivery_mode: byte("delivery_mode")?,
        priority: byte("priority")?,
        timestamp: fields.number("timestamp", u64::MAX)?,
        headers: (!object["headers"].is_null()).then(|| fields.table("headers")).transpose()?,
        ..Properties::default()
    };
    if properties.headers.clone().is_some_and(|table| Field::Table(table).encode().len() > MAX_HEADER_BYTES) {
        return Err(ApiError::invalid("headers", &format!("at most {MAX_HEADER_BYTES} bytes")));
    }
    for (name, value) in texts(&mut properties) {
        *value = fields.optional_text(name)?.map(|text| text.to_owned().into());
    }
    Ok(properties)
}

pub(super) fn render(mut properties: Properties) -> Value {
    let others = [
        ("delivery_mode", properties.delivery_mode.map(Value::from)),
        ("priority", properties.priority.map(Value::from)),
        ("timestamp", properties.timestamp.map(Value::from)),
        ("headers", properties.headers.as_ref().map(from_table)),
    ];
    let texts = texts(&mut properties)
        .map(|(name, value)| (name, value.as_deref().map(|bytes| String::from_utf8_lossy(bytes).into())));
    let object: Map<_, _> =
        others.into_iter().chain(texts).filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
    // RabbitMQ writes no properties as an empty list.
    if object.is_empty() { json!([]) } else { object.into() }
}
