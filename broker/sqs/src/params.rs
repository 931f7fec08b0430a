//! Typed access to the parameters of a request, with errors that name the parameter.

use std::ops::RangeInclusive;

use serde_json::{Map, Value};
use tidemill_broker_core::quoted;

use crate::{
    error::{Result, SqsError},
    limits,
};

/// The parameters of a request or of one of its parts, in the shape of the JSON protocol. Reading one removes it.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Params(pub(crate) Map<String, Value>);

impl Params {
    fn take(&mut self, name: &str) -> Option<Value> {
        self.0.remove(name).filter(|value| !value.is_null())
    }

    pub(crate) fn string(&mut self, name: &str) -> Result<Option<String>> {
        self.take(name).map(|value| string(name, value)).transpose()
    }

    /// A string that must be present and not empty.
    pub(crate) fn required(&mut self, name: &str) -> Result<String> {
        self.string(name)?.filter(|text| !text.is_empty()).ok_or_else(|| SqsError::missing(name))
    }

    /// A group id, deduplication id or receive attempt id.
    pub(crate) fn token(&mut self, name: &str) -> Result<Option<String>> {
        match self.string(name)? {
            Some(text) if !is_token(&text) => {
                let reason = "Must be 1 to 128 letters, digits and punctuation characters";
                Err(SqsError::invalid(name, quoted(&text), reason))
            }
            token => Ok(token),
        }
    }

    /// A whole number, which the Query protocol sends as text.
    pub(crate) fn number(&mut self, name: &str, range: RangeInclusive<u32>) -> Result<Option<u32>> {
        let text = match self.take(name) {
            None => return Ok(None),
            Some(Value::Number(number)) => number.to_string(),
            Some(Value::String(text)) => text,
            Some(_) => return Err(wrong_type(name, "an integer")),
        };
        text.parse().ok().filter(|number| range.contains(number)).map(Some).ok_or_else(|| {
            let reason = format!("Must be an integer between {} and {}", range.start(), range.end());
            SqsError::invalid(name, quoted(&text), reason)
        })
    }

    pub(crate) fn strings(&mut self, name: &str) -> Result<Vec<String>> {
        self.list(name)?.into_iter().map(|value| string(name, value)).collect()
    }

    pub(crate) fn structures(&mut self, name: &str) -> Result<Vec<Self>> {
        self.list(name)?.into_iter().map(|value| structure(name, value)).collect()
    }

    pub(crate) fn string_map(&mut self, name: &str) -> Result<Vec<(String, String)>> {
        self.map(name)?.into_iter().map(|(key, value)| Ok((key, string(name, value)?))).collect()
    }

    pub(crate) fn structure_map(&mut self, name: &str) -> Result<Vec<(String, Self)>> {
        self.map(name)?.into_iter().map(|(key, value)| Ok((key, structure(name, value)?))).collect()
    }

    fn list(&mut self, name: &str) -> Result<Vec<Value>> {
        match self.take(name) {
            None => Ok(Vec::new()),
            Some(Value::Array(items)) => Ok(items),
            Some(_) => Err(wrong_type(name, "a list")),
        }
    }

    fn map(&mut self, name: &str) -> Result<Map<String, Value>> {
        match self.take(name) {
            None => Ok(Map::new()),
            Some(Value::Object(map)) => Ok(map),
            // PHP encodes an empty map as an empty list.
            Some(Value::Array(items)) if items.is_empty() => Ok(Map::new()),
            Some(_) => Err(wrong_type(name, "a map")),
        }
    }
}

pub(crate) fn is_token(text: &str) -> bool {
    (1..=limits::MAX_TOKEN).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic())
}

/// SDKs of dynamic languages pass numbers and booleans on where the API has strings.
fn string(name: &str, value: Value) -> Result<String> {
    match value {
        Value::String(text) => Ok(text),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(wrong_type(name, "a string")),
    }
}

fn structure(name: &str, value: Value) -> Result<Params> {
    match value {
        Value::Object(map) => Ok(Params(map)),
        _ => Err(wrong_type(name, "a structure")),
    }
}

fn wrong_type(name: &str, expected: &str) -> SqsError {
    SqsError::invalid(name, "of this type", format_args!("Expected {expected}"))
}

#[cfg(test)]
impl Params {
    pub(crate) fn of(value: Value) -> Self {
        structure("test", value).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn numbers_are_whole_and_in_range() {
        let read = |value: Value| Params::of(json!({ "N": value })).number("N", 1..=10);
        assert_eq!(
            [read(json!(1)), read(json!("10")), read(Value::Null)],
            [Ok(Some(1)), Ok(Some(10)), Ok(None)]
        );
        for bad in [json!(0), json!(11), json!(-1), json!(1.5), json!("x"), json!([1]), json!(1e30)] {
            assert!(read(bad).unwrap_err().message.contains("parameter N"));
        }
    }
}
