//! The settings of a queue as the fields of a ConsumerGroup.

use serde_json::{Map, Value, json};
use tidemill_crd::{group::GroupMode, plan::GroupWish};
use tidemill_queue::Row;
use tidemill_types::{
    setting::{Setting, Values},
    units::{Unit, format_millis},
};

/// The value of `spec.mode`, or `None` if the group is not a queue.
pub(super) fn mode(group: &GroupWish) -> Option<&'static str> {
    match group.mode {
        GroupMode::Stream => None,
        GroupMode::Queue => Some("Queue"),
        GroupMode::FifoQueue => Some("FifoQueue"),
    }
}

/// The fields of the spec that declare this queue.
pub(super) fn spec(group: &GroupWish) -> Map<String, Value> {
    let mut spec = json!({ "mode": mode(group) });
    for (key, text) in &group.settings {
        let Some(Row { setting: setting @ Setting { field: Some(field), .. }, .. }) = Row::find(key) else {
            continue;
        };
        let path = field.split('.').chain(setting.prefix().and_then(|prefix| key.strip_prefix(prefix)));
        *path.fold(&mut spec, |object, name| &mut object[name]) = field_value(setting, text);
    }
    spec.as_object().cloned().unwrap_or_default()
}

fn field_value(setting: &Setting, text: &str) -> Value {
    match (setting.values, setting.unit()) {
        (_, Some(Unit::Millis)) => text.parse().map_or_else(|_| json!(text), |ms| json!(format_millis(ms))),
        (Values::Boolean | Values::Number(..), None) => {
            serde_json::from_str(text).unwrap_or_else(|_| json!(text))
        }
        (Values::List, _) => json!(text.split(',').collect::<Vec<_>>()),
        _ => json!(
            setting.spellings.iter().find(|(value, _)| *value == text).map_or(text, |(_, spelled)| spelled)
        ),
    }
}
