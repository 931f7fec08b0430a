//! Parses JSON, converts field tables to and from it, and writes long JSON arrays.

use std::collections::HashSet;

use serde_json::{Map, Value as Json};
use tidemill_amqp_wire::{MAX_DEPTH, MAX_SHORT_STRING, Table, Value};

use super::error::{ApiError, Result};
use crate::text;

/// The longest array in a response.
const MAX_LIST_BYTES: usize = 32 << 20;

/// Parses the body of a request.
pub(super) fn parse(body: &[u8]) -> Result<Json> {
    let text = &tidemill_types::text::decode(body)
        .map_err(|error| ApiError::bad_request(format!("the request body is not text: {error}")))?;
    let document: Json = serde_json::from_str(text)
        .map_err(|error| ApiError::bad_request(format!("the request body is not JSON: {error}")))?;
    // The parser keeps only the last list, so the entries of the others would be lost without a report.
    let mut seen = HashSet::new();
    match top_level_keys(text).into_iter().find(|key| !seen.insert(*key) && document[*key].is_array()) {
        Some(key) => {
            Err(ApiError::bad_request(format!("the file repeats \"{key:.255}\": merge the lists into one")))
        }
        None => Ok(document),
    }
}

/// The keys of the outermost object in valid JSON, as they are written.
fn top_level_keys(text: &str) -> Vec<&str> {
    let (mut keys, mut depth, mut last_string) = (Vec::new(), 0_usize, "");
    let (mut string_start, mut is_escaped) = (None::<usize>, false);
    for (at, byte) in text.bytes().enumerate() {
        match (string_start, byte) {
            (Some(_), _) if is_escaped => is_escaped = false,
            (Some(_), b'\\') => is_escaped = true,
            (Some(start), b'"') => (last_string, string_start) = (&text[start..at], None),
            (None, b'"') => string_start = Some(at + 1),
            (None, b'{' | b'[') => depth += 1,
            (None, b'}' | b']') => depth -= 1,
            (None, b':') if depth == 1 => keys.push(last_string),
            _ => {}
        }
    }
    keys
}

/// A JSON array that is kept as text, which takes a fraction of the memory of its values.
#[derive(Debug, Default)]
pub(super) struct JsonList(String);

impl JsonList {
    pub(super) fn push(&mut self, item: &Json) {
        if !self.0.is_empty() {
            self.0.push(',');
        }
        self.0.push_str(&item.to_string());
    }

    /// As [`Self::push`], for a list whose length the request does not limit.
    pub(super) fn try_push(&mut self, item: &Json) -> Result<()> {
        self.push(item);
        if self.0.len() <= MAX_LIST_BYTES {
            return Ok(());
        }
        let reason =
            format!("the response would exceed {MAX_LIST_BYTES} bytes: request one virtual host or one page");
        Err(ApiError::bad_request(reason))
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.len()
    }

    pub(super) fn finish(mut self) -> String {
        self.0.insert(0, '[');
        self.0.push(']');
        self.0
    }
}

/// The text of an object with the fields of `head`, which is an object, and these lists.
pub(super) fn with_lists(head: &Json, lists: Vec<(&str, JsonList)>) -> String {
    let mut text = head.to_string();
    text.pop();
    for (name, list) in lists {
        let separator = if text.ends_with('{') { "" } else { "," };
        text.extend([separator, "\"", name, "\":[", list.0.as_str(), "]"]);
    }
    text.push('}');
    text
}

/// Adds the fields of one object to another.
pub(super) fn merge(object: &mut Json, fields: Json) {
    if let (Json::Object(object), Json::Object(fields)) = (object, fields) {
        object.extend(fields);
    }
}

pub(super) fn from_table(table: &Table) -> Json {
    Json::Object(table.0.iter().map(|(name, value)| (name.clone(), from_value(value))).collect())
}

fn from_value(value: &Value) -> Json {
    match (value, value.as_integer()) {
        (_, Some(n)) => n.into(),
        (Value::Bool(set), _) => (*set).into(),
        (Value::F32(n), _) => (*n).into(),
        (Value::F64(n), _) => (*n).into(),
        (Value::Timestamp(secs), _) => (*secs).into(),
        (Value::Array(items), _) => items.iter().map(from_value).collect(),
        (Value::Table(table), _) => from_table(table),
        _ => text::encode(value).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).into(),
    }
}

/// `None` if AMQP cannot carry it: a name is longer than 255 bytes, or it is nested too deeply.
pub(super) fn to_table(object: &Map<String, Json>) -> Option<Table> {
    table_at(object, 1)
}

fn table_at(object: &Map<String, Json>, depth: usize) -> Option<Table> {
    let entry = |(name, json): (&String, &Json)| {
        let value = value_at(json, depth).filter(|_| name.len() <= MAX_SHORT_STRING)?;
        Some((name.clone(), value))
    };
    object.iter().map(entry).collect::<Option<Vec<_>>>().map(Table)
}

/// `depth` is that of the table or array that contains it.
fn value_at(json: &Json, depth: usize) -> Option<Value> {
    match json {
        Json::Null => Some(Value::Void),
        Json::Bool(set) => Some(Value::Bool(*set)),
        Json::Number(n) => n.as_i64().map(Value::I64).or_else(|| n.as_f64().map(Value::F64)),
        Json::String(text) => Some(text.as_str().into()),
        Json::Array(_) | Json::Object(_) if depth >= MAX_DEPTH => None,
        Json::Array(items) => {
            items.iter().map(|item| value_at(item, depth + 1)).collect::<Option<Vec<_>>>().map(Value::Array)
        }
        Json::Object(object) => table_at(object, depth + 1).map(Value::Table),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn json_survives_a_table_unless_amqp_cannot_carry_it() {
        let convert = |json: &Json| to_table(json.as_object().unwrap()).as_ref().map(from_table);
        let all = json!({ "a": [1, 2.5, null], "b": { "c": true }, "d": "é" });
        assert_eq!(convert(&all), Some(all));
        let deep = (0..=MAX_DEPTH).fold(json!(1), |inner, _| json!({ "a": inner }));
        assert_eq!([convert(&deep), convert(&json!({ "x".repeat(256): 1 }))], [None, None]);
    }

    #[test]
    fn a_file_is_text_and_has_each_list_once() {
        let read = |text: &[u8]| parse(text).map_err(|error| error.reason);
        assert_eq!(read(b"\xef\xbb\xbf{\"a\": [1]}"), Ok(json!({ "a": [1] })));
        assert_eq!(read(b"\xff\xfe{\0}\0"), Ok(json!({})));
        assert!(read(b"{\"a\": \"\xe9\"}").unwrap_err().contains("is not valid UTF-8"));
        assert_eq!(
            read(br#"{"queues": [1], "queues": [2]}"#).unwrap_err(),
            r#"the file repeats "queues": merge the lists into one"#
        );
        assert_eq!(top_level_keys(r#"{"a": {"a": 1}, "b": "\":{\\", "c": [{"a": 2}]}"#), ["a", "b", "c"]);
    }

    #[test]
    fn lists_become_fields() {
        let mut list = JsonList::default();
        list.push(&json!(1));
        list.push(&json!("x"));
        assert_eq!(
            with_lists(&json!({}), vec![("a", list), ("b", JsonList::default())]),
            r#"{"a":[1,"x"],"b":[]}"#
        );
    }
}
