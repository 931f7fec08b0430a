//! Reads the fields of a spec that the tables of settings name.

use serde_json::Value;
use tidemill_types::{setting::Setting, units::Unit};

use super::{Duration, ParseError, Quantity};

/// The keys of `setting` that `spec` sets, each with its value as a broker expects it.
pub(crate) fn values_of(setting: &Setting, spec: &Value) -> Vec<(String, Result<String, ParseError>)> {
    let Some(path) = setting.field else { return Vec::new() };
    let field = path.split('.').fold(spec, |object, name| &object[name]);
    let pair = |key: String, value: &Value| Some((key, text(setting, value)?));
    match (setting.prefix(), field) {
        (Some(prefix), Value::Object(named)) => {
            named.iter().filter_map(|(name, value)| pair(format!("{prefix}{name}"), value)).collect()
        }
        _ => pair(setting.key.to_owned(), field).into_iter().collect(),
    }
}

fn text(setting: &Setting, value: &Value) -> Option<Result<String, ParseError>> {
    Some(match (value, setting.unit()) {
        (Value::Null | Value::Object(_), _) => return None,
        (Value::Array(items), _) if items.is_empty() => return None,
        (Value::Array(items), _) => Ok(items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",")),
        (Value::Bool(_) | Value::Number(_), _) => Ok(value.to_string()),
        (Value::String(text), _) if text == "Unlimited" && setting.values.allows_unlimited() => {
            Ok("-1".to_owned())
        }
        (Value::String(text), Some(Unit::Millis)) => Duration::new(text).millis().map(|ms| ms.to_string()),
        (Value::String(text), Some(Unit::Bytes)) => {
            Quantity::new(text).bytes().map(|bytes| bytes.to_string())
        }
        (Value::String(text), None) => {
            let spelled = setting.spellings.iter().find(|(_, spelling)| spelling == text);
            Ok(spelled.map_or_else(|| text.clone(), |(value, _)| (*value).to_owned()))
        }
    })
}
